//! What `cofferd` does with its arguments.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;
use std::{env, io};

use coffer_replica::help::hint;
use tokio::time::Instant;

use crate::args::{Args, Command, MemberArgs, RunArgs};
use crate::config::{Config, ConfigError};
use crate::exit::Exit;
use crate::init_config::InitConfigError;
use crate::runtime_stacks::RuntimeStacks;
use crate::{init_config, lifecycle, logging, manual, process, restore, test_pause};

/// Threads for async tasks: network and Raft; blocking work has its own threads. At least two, so that a computing task
/// never delays heartbeats.
const MIN_WORKERS: usize = 2;

/// For the deepest documents and expressions, also without the optimiser. Only what is used takes memory.
pub(crate) const STACK_BYTES: usize = 8 << 20;

/// What reads, writes or closes at a second signal gets this long.
const KILLED_GRACE: Duration = Duration::from_secs(1);

/// Runs `cofferd`. Errors of the configuration are printed, everything later is logged.
pub fn program(args: Args) -> Exit {
    match args.command {
        Some(Command::Init(args)) => list_files(init_config::init(&args)),
        Some(Command::InitConfig(args)) => list_files(init_config::init_config(&args)),
        Some(Command::Restore(args)) => restore::restore(&args),
        Some(Command::Recover(args)) => restore::recover(&args),
        Some(Command::Backup(command)) => restore::backup(&command),
        Some(Command::Completions { shell }) => print(&manual::completions(shell)),
        Some(Command::ManPages { directory }) => match manual::write_pages(&directory) {
            Ok(()) => Exit::Stopped,
            Err(error) => refuse(&format!("cannot write manual pages to {}: {error}", directory.display())),
        },
        None => run(&args.run),
    }
}

fn list_files(created: Result<Vec<PathBuf>, InitConfigError>) -> Exit {
    match created {
        Ok(files) => {
            let text = files.iter().map(|file| format!("{}\n", file.display())).collect::<String>();
            print(&text)
        }
        Err(error) => refuse(&error.to_string()),
    }
}

fn run(args: &RunArgs) -> Exit {
    // Step 1 of the boot: arguments. Step 2: configuration.
    let config = match load(&args.member) {
        Ok(config) => config,
        Err(error) => return refuse(&error.to_string()),
    };
    if args.dump_config {
        return print(&config.to_toml());
    }
    if args.check {
        return match config.access_settings() {
            Ok(_) => print("the configuration is valid\n"),
            Err(error) => refuse(&error.to_string()),
        };
    }
    // Step 3: logs, what a panic does, what the system allows.
    if let Err(error) = logging::start(&config.log) {
        // If this fails, the error can't be reported.
        let _ = writeln!(io::stderr(), "cofferd: can't start threads: {error}");
        return Exit::Internal;
    }
    process::abort_on_panic();
    process::set_limits();
    #[cfg(feature = "chaos")]
    if let Err(error) = start_chaos() {
        return refuse(&error);
    }
    let mut builder = runtime_builder();
    let stacks = RuntimeStacks::of(&mut builder);
    let runtime = match builder.build() {
        Ok(runtime) => runtime,
        Err(error) => {
            tracing::error!(%error, "can't start threads");
            return Exit::Internal;
        }
    };
    let lifecycle::Ended { exit, by, restart } = runtime.block_on(async {
        tokio::select! {
            ended = lifecycle::run(&config) => ended,
            never = stacks.wipe_after_closes() => match never {},
        }
    });
    process::end_after(by.saturating_duration_since(Instant::now()), exit, restart);
    match exit {
        Exit::Killed => runtime.shutdown_timeout(KILLED_GRACE),
        // Lets blocking operations finish before the process ends, with a time limit: a disk that hangs must not keep a
        // member alive.
        _ => runtime.shutdown_timeout(by.saturating_duration_since(Instant::now())),
    }
    if restart {
        tracing::info!("the process restarts");
        let error = process::restart();
        tracing::error!(%error, "can't restart this program: restart it manually");
        return Exit::Internal;
    }
    test_pause::before_exit();
    tracing::info!(status = exit.code(), reason = %exit, "the process exits");
    exit
}

/// The settings of the runtime that one member runs on.
pub(crate) fn runtime_builder() -> tokio::runtime::Builder {
    let workers = std::thread::available_parallelism().map_or(MIN_WORKERS, |n| n.get().max(MIN_WORKERS));
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(workers).thread_stack_size(STACK_BYTES).enable_all();
    builder
}

/// Before anything is read or written.
#[cfg(feature = "chaos")]
fn start_chaos() -> Result<(), String> {
    tracing::warn!("this is a chaos build for fault injection: don't use it for real data");
    if let Some(bug) = coffer_testkit::planted::check()? {
        tracing::warn!(bug, "a deliberate bug is enabled");
    }
    coffer_testkit::chaos::start().map_err(|error| format!("can't serve the chaos socket: {error}"))
}

pub(crate) fn load(args: &MemberArgs) -> Result<Config, ConfigError> {
    let environment = env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let mut settings = args.set.clone();
    if let Some(dir) = &args.data_dir {
        settings.push(("storage.data_dir".to_owned(), dir.to_string_lossy().into_owned()));
    }
    Config::load(args.config.as_deref(), environment, &settings)
}

fn print(text: &str) -> Exit {
    match io::stdout().write_all(text.as_bytes()) {
        Ok(()) => Exit::Stopped,
        Err(_) => Exit::Internal,
    }
}

/// Prints an error for the user.
fn refuse(message: &str) -> Exit {
    // If this fails, the error can't be reported.
    let help = hint(Exit::Config.help_code());
    let _ = writeln!(io::stderr(), "cofferd: {message}\n({help})");
    Exit::Config
}
