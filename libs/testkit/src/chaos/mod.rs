//! Disk faults in a real process: full, failing, slow or hung disks, and power losses. Only in a chaos build.
//!
//! ```text
//! coffer_disk::machine_disk() ─▶ ChaosDisk ─▶ the operating system
//!                                 ▲  └─▶ Journal: what a power loss would take ─▶ SIDE/journal, SIDE/<inode>
//!                tests ─▶ socket ─┘   disk …, power-loss SEED, status: see [`ChaosCommand`]
//! ```
//!
//! A power loss blocks all threads, reverts unsynced changes of the real files, partially and torn as on a real disk,
//! and kills the process with SIGKILL. For this, the journal records unsynced lengths, ranges, overwritten bytes
//! and names. Files that it may need again get a second name in a separate directory.
//!
//! Invariants:
//! - Without the variable [`SOCKET_VARIABLE`], this module does nothing.
//! - Synced data survives a power loss.
//! - The journal survives its process: unsynced changes of a killed process can still be lost later.
//! - There is one disk per process, except in tests of this module.
//!
//! What a power loss does not take: files that are written around this seam (`LOCK` of the data directory, configuration).
//! What it leaves of names and contents: see [`crate::power_loss`].

mod command;
mod content;
mod control;
mod disk;
mod disk_calls;
mod disk_faults;
mod event;
mod file;
mod journal;
mod recorder;
mod rollback;
#[cfg(test)]
mod tests;

#[cfg(feature = "chaos")]
use std::{env, io, path::PathBuf, sync::Arc};

pub use self::command::{ChaosCommand, CommandError};
pub use self::control::serve;
pub use self::disk::ChaosDisk;
pub use self::disk_faults::{Capacity, DiskFaults, Failing};
pub use self::rollback::PowerLoss;

/// The variable with the path of the control socket; the journal's directory is next to it.
pub const SOCKET_VARIABLE: &str = "COFFER_CHAOS_SOCKET";

/// The environment variable that makes the process kill itself at the change with this number: see
/// [`ChaosDisk::kill_at`].
pub const KILL_VARIABLE: &str = "COFFER_CHAOS_KILL_AT";

/// Installs the disk if the variable is set, and starts serving commands. Call it once, before any write.
///
/// # Errors
/// If the directory next to the socket, or the socket, can't be created.
#[cfg(feature = "chaos")]
pub fn start() -> io::Result<()> {
    let Some(socket) = env::var_os(SOCKET_VARIABLE).map(PathBuf::from) else { return Ok(()) };
    let disk = ChaosDisk::with_journal(&socket.with_extension("held"))?;
    if let Ok(number) = env::var(KILL_VARIABLE) {
        disk.kill_at(number.parse().map_err(io::Error::other)?);
    }
    serve(&socket, disk.clone())?;
    coffer_disk::replace_machine_disk(Arc::new(disk));
    Ok(())
}
