//! A file that holds disk space for the member's next start.
//!
//! The reserve protects a member from its own clients, but another program can take all of it. A start needs some space for
//! the keystore and the log, and so does the drop that frees more. Deleting the ballast provides it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use coffer_storage::{DiskSpace, Room};
use rustix::fs::{FallocateFlags, fallocate, statvfs};

/// The ballast grows in steps of this size.
const STEP_BYTES: u64 = 8 << 20;

/// The file `ballast` in a data directory. It contains only zeros.
pub(crate) struct Ballast {
    path: PathBuf,
    /// Its size, or the size that could not be allocated.
    bytes: u64,
}

impl Ballast {
    pub(crate) fn in_dir(data_dir: &Path) -> Self {
        let path = data_dir.join("ballast");
        Self { bytes: fs::metadata(&path).map_or(0, |file| file.len()), path }
    }

    /// Deletes the file if the disk has less free space than the file holds.
    pub(crate) fn release_for_start(self) {
        if statvfs(&self.path).is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < self.bytes) {
            self.resize(0);
        }
    }

    /// The size that the file should have, if that is another than it has.
    pub(super) fn wanted_size(&self, space: &DiskSpace) -> Option<u64> {
        let needed =
            (DiskSpace::MARGIN_BYTES + space.needed_for_checkpoint() + 1).next_multiple_of(STEP_BYTES);
        let wanted = match space.room() {
            _ if space.reserve() == 0 || space.free() < DiskSpace::MARGIN_BYTES / 2 => 0,
            Room::Enough if space.free() > 2 * space.reserve() => self.bytes.max(needed),
            // On a disk that is filling up, the data needs what an earlier burst of writes has left here.
            Room::Enough => self.bytes.clamp(needed, needed + STEP_BYTES),
            Room::Short | Room::Full => self.bytes,
        };
        (wanted != self.bytes).then_some(wanted)
    }

    /// Allocates so many bytes, or deletes the file for none. A member works without its ballast, so a failure is only logged.
    pub(super) fn resize(self, bytes: u64) -> Self {
        let resized = if bytes == 0 { fs::remove_file(&self.path) } else { self.allocate(bytes) };
        match resized {
            Ok(()) if bytes == 0 => tracing::info!("deleted the ballast file, which frees its disk space"),
            Ok(()) => {}
            Err(error) => tracing::info!(%error, bytes, "can't change the size of the ballast file"),
        }
        Self { bytes, ..self }
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(&self.path)?;
        fallocate(&file, FallocateFlags::empty(), 0, bytes)?;
        file.set_len(bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn the_file_holds_real_blocks_and_stays_at_a_start_with_enough_space() {
        let dir = tempfile::tempdir().unwrap();
        let path = Ballast::in_dir(dir.path()).resize(2 * STEP_BYTES).resize(STEP_BYTES).path;
        assert!(path.metadata().unwrap().blocks() * 512 >= STEP_BYTES);
        Ballast::in_dir(dir.path()).release_for_start();
        assert_eq!(Ballast::in_dir(dir.path()).bytes, STEP_BYTES);

        // No disk has this much free.
        Ballast { path: path.clone(), bytes: u64::MAX }.release_for_start();
        assert!(!path.exists());
    }
}
