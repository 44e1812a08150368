//! Runs a member, from binding its ports to its exit.
//!
//! `cofferd` and the tests in `crate::tests` start a member with the same function, [`start`]. They differ only in the [`Host`] that they
//! pass in.
//!
//! Invariants:
//! - Every reason to end is returned as a value to this module: except for panics and the `kill_switch`, nothing else ends the process.
//! - The first failure of the log, of a database or of Raft ends the member, so a member never continues with a part of its storage.
//! - Each step of a shutdown has a deadline. The process then ends, whatever still hangs.
//! - The customer key is monitored from the moment that the key has unsealed the member, in every state.

mod host;
mod jobs;
mod kill_switch;
mod serve;
mod start;

use std::time::Duration;

use coffer_replica::help::hint;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

pub(crate) use self::host::Host;
#[cfg(test)]
pub(crate) use self::host::Process;
pub(crate) use self::start::start;
use crate::boot::BootError;
use crate::config::Config;
use crate::exit::Exit;
use crate::process::Signals;

/// The task that answers the calls of clients and peers.
type Server = JoinHandle<Result<(), tonic::transport::Error>>;

/// Becomes `true` when the member is asked to stop.
pub(crate) type StopRequest = watch::Receiver<bool>;

/// How long a stopping member waits for the last lines of its audit log to be written.
const AUDIT_CLOSE: Duration = Duration::from_millis(500);

/// How a member has ended, and what its process must do next.
pub(crate) struct Ended {
    /// The reason, which becomes the exit status.
    pub(crate) exit: Exit,
    /// The deadline by which the process ends, even if a thread still reads or writes.
    pub(crate) by: Instant,
    /// Whether the program is started again in the place of this process.
    pub(crate) restart: bool,
}

impl Ended {
    /// The end of a member that has not begun to close its storage, and so has the whole `stop.close_timeout` left.
    fn now(exit: Exit, config: &Config) -> Self {
        Self { exit, by: Instant::now() + config.stop.close_timeout.0, restart: false }
    }
}

/// Runs the member of this process until the member ends by itself or a signal stops it.
pub(crate) async fn run(config: &Config) -> Ended {
    let mut signals = match Signals::catch() {
        Ok(signals) => signals,
        Err(error) => {
            tracing::error!(%error, "can't handle signals");
            return Ended::now(Exit::Internal, config);
        }
    };
    let (stop, stop_request) = watch::channel(false);
    let member = run_on_this_machine(config, stop_request);
    tokio::pin!(member);
    tokio::select! {
        ended = &mut member => return ended,
        signal = signals.next() => tracing::info!(signal, "stopping; a second signal ends the process immediately"),
    }
    stop.send_replace(true);
    tokio::select! {
        // A member that was asked to stop does not start again, even if it was about to restart.
        ended = member => Ended { restart: false, ..ended },
        signal = signals.next() => {
            tracing::warn!(signal, "exiting immediately");
            Ended { exit: Exit::Killed, by: Instant::now(), restart: false }
        }
    }
}

async fn run_on_this_machine(config: &Config, stop: StopRequest) -> Ended {
    match async { start(config, Host::of_this_machine(config)?).await }.await {
        Ok(member) => member.run(stop).await,
        Err(error) => {
            log_failed_start(&error);
            Ended::now(error.exit(), config)
        }
    }
}

fn log_failed_start(error: &BootError) {
    tracing::error!(%error, help = hint(error.help_code()), "this member can't start");
}

/// Returns when the member is asked to stop.
async fn stop_requested(stop: &mut StopRequest) {
    // The sender lives as long as this future.
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Waits for the server to finish its running calls, and cancels the calls that are left at `until`.
async fn drain(mut server: Server, until: Instant) {
    if timeout_at(until, &mut server).await.is_err() {
        tracing::info!("cancelling unfinished calls");
        server.abort();
    }
}
