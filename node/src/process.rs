//! The daemon's use of the operating system: limits, signals, panics, ending and restarting itself.

use std::io::Write as _;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;
use std::{env, io, panic, thread};

use rustix::process::{DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::exit::Exit;
use crate::{logging, test_pause};

/// Files that a member with a few hundred databases keeps open.
const WANTED_FILES: u64 = 16_384;

/// Raises the number of open files to what is allowed, and switches core dumps off: a core holds what the member had in
/// memory, keys and documents included.
pub fn set_limits() {
    let files = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: files.maximum, maximum: files.maximum };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        tracing::warn!(%error, "can't raise the limit of open files");
    }
    if let Some(limit) = getrlimit(Resource::Nofile).current
        && limit < WANTED_FILES
    {
        tracing::warn!(
            limit,
            "the limit of open files is low: with many databases, raise `ulimit -n` to {WANTED_FILES}"
        );
    }
    let none = Rlimit { current: Some(0), maximum: getrlimit(Resource::Core).maximum };
    if let Err(error) = setrlimit(Resource::Core, none) {
        tracing::warn!(%error, "can't disable core dumps");
    }
    // The limit alone isn't enough: it is ignored if the system pipes core dumps into a program, as most distributions
    // do (core(5)). This also prevents other processes of the same user from attaching and reading the memory.
    if test_pause::is_set() {
        return;
    }
    if let Err(error) = set_dumpable_behavior(DumpableBehavior::NotDumpable) {
        tracing::warn!(%error, "the process stays dumpable: a core dump can contain its memory");
    }
}

/// Limits connections to three quarters of the open files, so that they leave some to storage.
pub(crate) fn possible_connections(configured: usize) -> usize {
    let connections = connections_within(open_files(), configured);
    if connections < configured {
        tracing::info!(connections, "the limit of open files allows fewer than listen.max_connections");
    }
    connections
}

/// The descriptors that all databases share: half of those that connections leave. The other half is for the log, peers, key
/// services and temporary files.
pub(crate) fn database_descriptors(configured_connections: usize) -> usize {
    let files = open_files();
    (files - connections_within(files, configured_connections)) / 2
}

fn open_files() -> usize {
    getrlimit(Resource::Nofile).current.and_then(|files| usize::try_from(files).ok()).unwrap_or(usize::MAX)
}

fn connections_within(files: usize, configured: usize) -> usize {
    configured.min(files - files / 4)
}

/// What an orderly end may take beyond its time, for the audit log and the last destructors.
const END_GRACE: Duration = Duration::from_secs(3);

/// How long the last lines of the log may take in an orderly exit.
const LAST_LINES: Duration = Duration::from_secs(1);

/// How long the last lines of the log may take in a process that can't stop in order.
const LAST_LINES_IN_HASTE: Duration = Duration::from_millis(200);

/// Ends the process without the C++ destructors of `exit`: RocksDB's waits for its background threads, which can hang on the disk.
pub fn end(exit: Exit) -> ! {
    drop(io::stdout().flush());
    logging::flush(LAST_LINES);
    exit_now(exit)
}

#[expect(unsafe_code, reason = "the standard library has no `_exit`")]
fn exit_now(exit: Exit) -> ! {
    // SAFETY: it has no preconditions.
    unsafe { libc::_exit(exit.code().into()) }
}

/// Wipes all keys and ends the process shortly after `time`, unless the process has ended by then: any lock or destructor can wait for a
/// disk that hangs.
#[expect(clippy::disallowed_methods, reason = "a deadline that must not depend on the runtime")]
pub(crate) fn end_after(time: Duration, exit: Exit, restarts: bool) {
    // A member that hangs instead of restarting must be started by its supervisor.
    let exit = if restarts { Exit::Storage } else { exit };
    let watchdog = thread::Builder::new().name("watchdog".to_owned()).spawn(move || {
        thread::sleep(time + END_GRACE);
        if !test_pause::has_begun() {
            end_unfinished(exit)
        }
    });
    if let Err(error) = watchdog {
        tracing::warn!(%error, "can't limit the time until the exit");
        if exit == Exit::Revoked {
            end_unfinished(exit)
        }
    }
}

/// Ends a process whose threads still hold keys.
fn end_unfinished(exit: Exit) -> ! {
    tracing::warn!(status = exit.code(), reason = %exit, "the process exits, although the shutdown has not finished");
    wipe_keys_for_good();
    test_pause::before_exit();
    logging::flush(LAST_LINES_IN_HASTE);
    exit_now(exit)
}

/// Wipes all keys, and replaces this process as [`restart`] does. A process that can't be replaced ends.
pub(crate) fn restart_at_once() -> ! {
    wipe_keys_for_good();
    let error = restart();
    tracing::error!(%error, "can't restart this program: restart it manually");
    end(Exit::Storage)
}

/// Wipes all keys of the process. A thread that reaches for a key afterwards stands still until the process ends, so the caller must end
/// the process without using or dropping a key.
#[expect(unsafe_code, reason = "the standard library can't handle SIGSEGV")]
fn wipe_keys_for_good() {
    extern "C" fn stand_still(_signal: libc::c_int) {
        loop {
            // SAFETY: `pause` has no preconditions, and may be called in a signal handler (signal-safety(7)).
            unsafe { libc::pause() };
        }
    }
    // SAFETY: the handler never returns, so no thread continues after its access to a key. Both callers use no key any more.
    let wiped = unsafe {
        libc::signal(libc::SIGSEGV, stand_still as extern "C" fn(libc::c_int) as libc::sighandler_t);
        coffer_keyring::secret::wipe_all_keys()
    };
    if let Err(error) = wiped {
        tracing::warn!(%error, "can't wipe all keys: the rest stays in memory until the process has ended");
    }
}

/// The file of the running program, even if another one has replaced it: a restart is no upgrade (proc(5)).
const OWN_PROGRAM: &str = "/proc/self/exe";

/// Replaces this process with a new one of the same program: same file, arguments, environment and process id, so that
/// neither a supervisor nor a terminal notices. All its files and sockets are closed (close-on-exec). Returns only on
/// failure, with the reason.
pub(crate) fn restart() -> io::Error {
    let mut arguments = env::args_os();
    let mut command = Command::new(OWN_PROGRAM);
    if let Some(name) = arguments.next() {
        command.arg0(name);
    }
    logging::flush(LAST_LINES_IN_HASTE);
    command.args(arguments).exec()
}

/// If one task died and the others continued, the member would serve from an undefined state. So a panic in any thread
/// logs its location and ends the process with SIGABRT. The message is logged only if it is a literal of the program: a
/// formatted one could contain document content.
pub fn abort_on_panic() {
    panic::set_hook(Box::new(|info| {
        let place = info.location().map(ToString::to_string).unwrap_or_default();
        let message = info.payload().downcast_ref::<&'static str>().copied().unwrap_or("(not shown)");
        if coffer_storage::panic_is_contained() {
            return tracing::error!(place, message, "a panic: this is a bug of cofferd; one write fails");
        }
        tracing::error!(place, message, "a panic: this is a bug of cofferd; the process ends");
        logging::flush(LAST_LINES);
        std::process::abort();
    }));
}

/// How long this machine has been suspended since it booted. `Instant` doesn't count that time.
#[expect(unsafe_code, reason = "the standard library can't read `CLOCK_BOOTTIME`")]
pub(crate) fn suspended_time() -> Duration {
    let read = |clock| {
        let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
        // SAFETY: `time` is valid for the write. If the call fails, `time` stays zero.
        unsafe { libc::clock_gettime(clock, &raw mut time) };
        Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32)
    };
    read(libc::CLOCK_BOOTTIME).saturating_sub(read(libc::CLOCK_MONOTONIC))
}

/// Each SIGHUP from now on.
///
/// # Errors
/// What the system says.
pub(crate) fn hangups() -> io::Result<impl futures::Stream<Item = ()> + Unpin> {
    let mut hangup = signal(SignalKind::hangup())?;
    Ok(futures::stream::poll_fn(move |cx| hangup.poll_recv(cx)))
}

/// The two signals that stop a member.
pub struct Signals {
    term: Signal,
    interrupt: Signal,
    _file_size: Signal,
}

impl Signals {
    /// Catches them from now on.
    ///
    /// # Errors
    /// What the system says.
    pub fn catch() -> io::Result<Self> {
        Ok(Self {
            term: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            _file_size: signal(SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw()))?,
        })
    }

    /// Waits for the next one; returns its name.
    pub async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.term.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}

#[cfg(test)]
mod tests {
    use rustix::process::dumpable_behavior;

    use super::*;

    #[test]
    fn neither_a_file_nor_a_pipe_gets_a_core() {
        set_limits();
        assert_eq!(getrlimit(Resource::Core).current, Some(0));
        assert_eq!(dumpable_behavior().unwrap(), DumpableBehavior::NotDumpable);
    }
}
