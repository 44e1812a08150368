//! The disk under a scratch directory. Nobody can read a scratch directory after a crash, so its files need no syncs.
//!
//! Restoring and opening a database takes more than ten syncs, which would be most of the time for thousands of small databases.

use std::any::Any;
use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::sync::Arc;

use coffer_disk::{Disk, DiskFile, DiskMeta, OpenMode};

/// The size above which a scratch file is still synced. Otherwise gigabytes would pile up in the page cache,
/// and delay the syncs of the member's log.
const MAX_UNSYNCED_BYTES: u64 = 4 << 20;

/// Passes all operations on to another disk, except for most syncs.
pub(crate) struct ScratchDisk(pub(crate) Arc<dyn Disk>);

struct ScratchFile(Arc<dyn DiskFile>);

impl Disk for ScratchDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(ScratchFile(self.0.open(path, mode)?)))
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn metadata(&self, path: &Path) -> io::Result<DiskMeta> {
        self.0.metadata(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        self.0.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.create_dir(dir)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.0.remove_dir(dir)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.link(from, to)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Any + Send>> {
        self.0.lock(path)
    }

    fn free_space(&self, dir: &Path) -> io::Result<u64> {
        self.0.free_space(dir)
    }
}

impl DiskFile for ScratchFile {
    fn sync(&self) -> io::Result<()> {
        if self.0.size()? > MAX_UNSYNCED_BYTES { self.0.sync() } else { Ok(()) }
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.0.write_at(buf, offset)
    }

    fn size(&self) -> io::Result<u64> {
        self.0.size()
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.0.truncate(len)
    }
}
