//! The operating system's file system.
//!
//! Files are readable and writable only by their owner.

use std::any::Any;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rustix::fs::FlockOperation;
use rustix::io::Errno;

use super::{Disk, DiskFile, DiskMeta, OpenMode, descriptor_pool};

/// How long a call waits for a file descriptor while the process has none left, and no pool can close one.
const DESCRIPTOR_TIMEOUT: Duration = Duration::from_secs(60);
const DESCRIPTOR_POLL_INTERVAL: Duration = Duration::from_millis(10);

static SYNCS: AtomicU64 = AtomicU64::new(0);
static WRITTEN_BYTES: AtomicU64 = AtomicU64::new(0);

/// What this process has asked of the [`RealDisk`] since its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskActivity {
    /// Syncs of files and directories.
    pub syncs: u64,
    /// Bytes written to files.
    pub written_bytes: u64,
}

impl DiskActivity {
    /// The totals so far.
    pub fn now() -> Self {
        Self { syncs: SYNCS.load(Ordering::Relaxed), written_bytes: WRITTEN_BYTES.load(Ordering::Relaxed) }
    }
}

/// [`Disk`] on the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = File::options();
        match mode {
            OpenMode::Read => options.read(true),
            OpenMode::Create => options.read(true).write(true).create(true).truncate(true),
            OpenMode::Edit => options.read(true).write(true),
        };
        options.mode(0o600);
        Ok(Arc::new(RealFile(with_descriptor(|| options.open(path))?)))
    }

    fn metadata(&self, path: &Path) -> io::Result<DiskMeta> {
        let meta = fs::metadata(path)?;
        Ok(DiskMeta {
            len: if meta.is_dir() { 0 } else { meta.len() },
            is_dir: meta.is_dir(),
            modified: u64::try_from(meta.mtime()).unwrap_or(0),
            links: meta.nlink(),
            identity: (meta.dev(), meta.ino()),
        })
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        with_descriptor(|| fs::read_dir(dir))?.map(|entry| Ok(entry?.file_name())).collect()
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        fs::DirBuilder::new().mode(0o700).create(dir)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        fs::remove_dir(dir)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        SYNCS.fetch_add(1, Ordering::Relaxed);
        with_descriptor(|| File::open(dir))?.sync_all()
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Any + Send>> {
        let file =
            File::options().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)?;
        rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        Ok(Box::new(file))
    }

    fn free_space(&self, dir: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(dir)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }
}

/// Runs a call that needs a file descriptor. Sockets can use up the descriptors of a process, and a failed call would end the
/// member. So the call is retried after the pools have closed some files, or after a pause.
#[expect(clippy::disallowed_methods, reason = "nothing announces that a descriptor was closed")]
fn with_descriptor<T>(call: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let mut first_failure = None;
    loop {
        match call() {
            Err(error)
                if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE))
                    && first_failure.get_or_insert_with(Instant::now).elapsed() < DESCRIPTOR_TIMEOUT =>
            {
                if !descriptor_pool::close_some() {
                    std::thread::sleep(DESCRIPTOR_POLL_INTERVAL);
                }
            }
            result => return result,
        }
    }
}

#[cfg(feature = "chaos")]
static REPLACED: std::sync::OnceLock<Arc<dyn Disk>> = std::sync::OnceLock::new();

/// Replaces this machine's disk for the whole process. Only the first call has an effect.
#[cfg(feature = "chaos")]
pub fn replace_machine_disk(disk: Arc<dyn Disk>) {
    let _ = REPLACED.set(disk);
}

/// This machine's disk, with injected faults in a chaos build.
#[must_use]
pub fn machine_disk() -> Arc<dyn Disk> {
    #[cfg(feature = "chaos")]
    if let Some(disk) = REPLACED.get() {
        return Arc::clone(disk);
    }
    Arc::new(RealDisk)
}

struct RealFile(File);

impl DiskFile for RealFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buf, offset)
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        let written = self.0.write_at(buf, offset)?;
        WRITTEN_BYTES.fetch_add(written as u64, Ordering::Relaxed);
        Ok(written)
    }

    fn sync(&self) -> io::Result<()> {
        SYNCS.fetch_add(1, Ordering::Relaxed);
        self.0.sync_data()
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }
}
