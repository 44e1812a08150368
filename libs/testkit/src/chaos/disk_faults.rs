//! The active faults of the disk.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

/// Active faults, which can be combined.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DiskFaults {
    /// Writes and creations fail without a warning, as under a quota; reads, syncs and deletions work.
    pub full: bool,
    /// Creations fail as on a full disk, while existing files can grow.
    pub no_inodes: bool,
    /// The disk is small: it reports its free space, and writes fail once there is none.
    pub capacity: Option<Capacity>,
    /// Reading fails with EIO.
    pub read: Option<Failing>,
    /// Writing, creating and renaming fail with EIO. A write may be partial.
    pub write: Option<Failing>,
    /// Syncing fails with EIO; the data is lost at the next power loss.
    pub sync: Option<Failing>,
    /// Writes may be short.
    pub short_writes: bool,
    /// Syncs take this much longer.
    pub slow_sync: Duration,
    /// Operations block until this fault is removed, and then go on without an error.
    pub hung: bool,
}

/// A directory that behaves as a disk of its own.
#[derive(Clone, Debug, PartialEq)]
pub struct Capacity {
    /// The size of that disk.
    pub bytes: u64,
    /// The directory.
    pub dir: PathBuf,
}

impl Capacity {
    pub(super) fn free(&self) -> u64 {
        self.bytes.saturating_sub(bytes_below(&self.dir))
    }
}

/// Files that vanish meanwhile count as empty.
fn bytes_below(dir: &Path) -> u64 {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(meta) if meta.is_dir() => bytes_below(&entry.path()),
        Ok(meta) => meta.size(),
        Err(_) => 0,
    };
    entries.map(size).sum()
}

/// How often, and for which files, an operation fails.
#[derive(Clone, Debug, PartialEq)]
pub struct Failing {
    /// The probability in percent.
    pub percent: u8,
    /// Only files whose path contains this.
    pub path_contains: String,
}

/// What an operation does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Read,
    Write,
    /// Creates a file, a directory or a hard link.
    Make,
    Rename,
    /// Removes a name, or truncates a file.
    Remove,
    Sync,
}

impl DiskFaults {
    /// The error of the operation; `rng` returns a number below 100.
    pub(super) fn strike(
        &self,
        operation: Operation,
        path: &Path,
        rng: impl FnOnce() -> u64,
    ) -> io::Result<()> {
        let is_full = || self.full || self.capacity.as_ref().is_some_and(|capacity| capacity.free() == 0);
        let needs_space = matches!(operation, Operation::Write | Operation::Make);
        if needs_space && is_full() || operation == Operation::Make && self.no_inodes {
            return Err(rustix::io::Errno::NOSPC.into());
        }
        let failing = match operation {
            Operation::Read => &self.read,
            Operation::Write | Operation::Make | Operation::Rename => &self.write,
            Operation::Sync => &self.sync,
            Operation::Remove => &None,
        };
        let strikes = failing.as_ref().is_some_and(|failing| {
            path.to_string_lossy().contains(&failing.path_contains) && rng() < u64::from(failing.percent)
        });
        if strikes { Err(rustix::io::Errno::IO.into()) } else { Ok(()) }
    }
}
