//! The disk as RocksDB sees it: all databases share a pool of file descriptors, and a part of the free space is hidden.

use std::{
    any::Any,
    collections::{HashMap, HashSet},
    ffi::OsString,
    io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use coffer_disk::{DescriptorPool, Disk, DiskFile, DiskMeta, OpenMode};
use parking_lot::Mutex;

use crate::{StorageOptions, disk_space::ReserveLoan};

type LockedPaths = Arc<Mutex<HashSet<PathBuf>>>;

/// The disk under all instances of a member.
pub struct DatabaseDisk {
    disk: Arc<dyn Disk>,
    pool: Arc<DescriptorPool>,
    locked: LockedPaths,
    /// The free space that compactions must leave, unless their database has a [`ReserveLoan`].
    kept_free: u64,
    /// The tables that were opened for writing. A table is complete when its handle is gone.
    new_tables: Mutex<HashMap<PathBuf, Weak<dyn DiskFile>>>,
}

struct PathLock {
    locked: LockedPaths,
    path: PathBuf,
}

impl DatabaseDisk {
    pub fn new(options: &StorageOptions) -> Self {
        Self {
            disk: options.disk.clone(),
            pool: DescriptorPool::new(options.disk.clone(), options.max_descriptors),
            locked: LockedPaths::default(),
            kept_free: options.reserve_bytes / 2,
            new_tables: Mutex::default(),
        }
    }

    /// The number of file descriptors that the databases use.
    pub fn descriptors(&self) -> usize {
        self.pool.descriptors()
    }

    fn is_being_written(&self, table: &Path) -> bool {
        self.new_tables.lock().get(table).is_some_and(|file| file.strong_count() > 0)
    }
}

impl Disk for DatabaseDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.pool.open(path, mode)?;
        if mode != OpenMode::Read && path.extension().is_some_and(|extension| extension == "sst") {
            let mut tables = self.new_tables.lock();
            tables.retain(|_, table| table.strong_count() > 0);
            tables.insert(path.to_owned(), Arc::downgrade(&file));
        }
        Ok(file)
    }

    /// Locks in memory, because a file's lock would cost a descriptor for each database. The lock of the data directory already
    /// keeps other processes out.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Any + Send>> {
        match self.locked.lock().insert(path.to_owned()) {
            true => Ok(Box::new(PathLock { locked: self.locked.clone(), path: path.to_owned() })),
            false => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    /// The space that compactions may use. Each write of a compaction is checked against the answer for its new table.
    ///
    /// After a compaction has run out of space, RocksDB also asks with the path of an input table or of the directory, and
    /// starts no compaction without room for twice its input. Dropped data is input that takes no room in the output, so
    /// that estimate would keep a full disk full. A database with a [`ReserveLoan`] therefore passes the estimate always.
    fn free_space(&self, path: &Path) -> io::Result<u64> {
        let kept_free = match ReserveLoan::floor_for(&self.disk, path) {
            None => self.kept_free,
            Some(floor) if self.is_being_written(path) => floor,
            Some(_) => return Ok(u64::MAX),
        };
        Ok(self.disk.free_space(path)?.saturating_sub(kept_free))
    }

    fn metadata(&self, path: &Path) -> io::Result<DiskMeta> {
        self.disk.metadata(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        self.disk.list(dir)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir(dir)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.remove_dir(dir)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.link(from, to)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }
}

impl Drop for PathLock {
    fn drop(&mut self) {
        self.locked.lock().remove(&self.path);
    }
}
