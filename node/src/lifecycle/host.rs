//! What a member takes from the machine and the process that it runs in.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use coffer_access::AccessSettings;
use coffer_disk::{Disk, machine_disk};
use coffer_replica::PausePoints;
use coffer_storage::Clock;

use crate::boot::BootError;
use crate::config::Config;
use crate::exit::Exit;
use crate::process;

/// Everything that differs between a member in `cofferd` and a member in a test.
pub(crate) struct Host {
    /// The machine's wall clock. The member compares it with those of its peers, and uses the time that a majority agrees on.
    pub(crate) clock: Clock,
    /// The disk of the Raft log and the databases. The keystore, the audit logs and the state files are always on the machine's disk.
    pub(crate) disk: Arc<dyn Disk>,
    /// The certificates, and the rules for logins.
    pub(crate) access: AccessSettings,
    /// The places at which a test can stop the member. Empty in shipped programs.
    pub(crate) pause_points: PausePoints,
    /// The process that the member may end or replace.
    pub(crate) process: Arc<dyn Process>,
}

impl Host {
    /// The host of `cofferd`: the system's clock and disk, and this process. Blocks while it reads the certificates.
    ///
    /// # Errors
    /// A certificate file that `config` names can't be used.
    pub(super) fn of_this_machine(config: &Config) -> Result<Self, BootError> {
        Ok(Self {
            clock: Clock::system(),
            disk: machine_disk(),
            access: config.access_settings()?,
            pause_points: PausePoints::default(),
            process: Arc::new(ThisProcess),
        })
    }
}

/// The last resorts of a member that can't stop in order. Members in a test share a process, so they must not really use either.
pub(crate) trait Process: Send + Sync {
    /// Wipes all keys and ends the process with `exit` if the process still runs shortly after `time`. `restarts` says that the member means to start again.
    fn end_after(&self, time: Duration, exit: Exit, restarts: bool);

    /// Wipes all keys and replaces the process by a new one at once, without closing anything. Returns only if the process goes on, with
    /// the reason.
    fn restart(&self) -> io::Error;
}

struct ThisProcess;

impl Process for ThisProcess {
    fn end_after(&self, time: Duration, exit: Exit, restarts: bool) {
        process::end_after(time, exit, restarts);
    }

    fn restart(&self) -> io::Error {
        process::restart_at_once()
    }
}
