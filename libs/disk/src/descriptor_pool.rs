//! Keeps any number of files open with a limited number of file descriptors.
//!
//! Each open database has several files, so thousands of databases need more descriptors than a process gets. The pool closes
//! the descriptor of a file that was not used recently, and opens the file again by its path when it is needed.
//!
//! Invariants:
//! - A file with unsynced writes is synced before its descriptor is closed, because Linux may report a failed write only
//!   to a descriptor that was open at the time. After a failure of that sync, every call on the file fails.
//! - The owner of a file doesn't rename it, or reuse its path, while it is open.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};

use super::{Disk, DiskFile, OpenMode};

/// How many descriptors each pool closes when the process has none left.
const CLOSED_IN_A_SHORTAGE: usize = 16;

/// All pools of this process.
static POOLS: Mutex<Vec<Weak<DescriptorPool>>> = Mutex::new(Vec::new());

/// Opens files that share a limited number of descriptors.
pub struct DescriptorPool {
    disk: Arc<dyn Disk>,
    limit: usize,
    queue: Mutex<Queue>,
}

/// The files that have a descriptor. The first is the next candidate for closing.
#[derive(Default)]
struct Queue {
    files: BTreeMap<u64, Weak<PooledFile>>,
    next_place: u64,
}

struct PooledFile {
    pool: Arc<DescriptorPool>,
    path: PathBuf,
    /// How the file is opened again.
    mode: OpenMode,
    /// Calls hold this for reading, so that no descriptor is closed under a write.
    descriptor: RwLock<Descriptor>,
    /// The file's key in the queue, while it has a descriptor. Changed under the queue's lock.
    place: AtomicU64,
    was_used: AtomicBool,
    has_unsynced_writes: AtomicBool,
}

enum Descriptor {
    Open(Arc<dyn DiskFile>),
    Closed,
    /// The sync before closing has failed.
    Failed(io::Error),
}

impl DescriptorPool {
    /// A pool of `limit` descriptors. It exceeds the limit only by the files that are in a call at that moment.
    pub fn new(disk: Arc<dyn Disk>, limit: usize) -> Arc<Self> {
        let pool = Arc::new(Self { disk, limit, queue: Mutex::default() });
        let mut pools = POOLS.lock();
        pools.retain(|pool| pool.strong_count() > 0);
        pools.push(Arc::downgrade(&pool));
        pool
    }

    /// Opens a file, as [`Disk::open`] does.
    ///
    /// # Errors
    /// The errors of the disk.
    pub fn open(self: &Arc<Self>, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        self.make_room();
        let is_new = mode == OpenMode::Create;
        let file = Arc::new(PooledFile {
            descriptor: RwLock::new(Descriptor::Open(self.disk.open(path, mode)?)),
            pool: self.clone(),
            path: path.to_owned(),
            mode: if is_new { OpenMode::Edit } else { mode },
            place: AtomicU64::new(u64::MAX),
            was_used: AtomicBool::new(true),
            has_unsynced_writes: AtomicBool::new(is_new),
        });
        self.enqueue(&file);
        Ok(Arc::new(Handle(file)))
    }

    /// The number of descriptors in use.
    pub fn descriptors(&self) -> usize {
        self.queue.lock().files.len()
    }

    fn enqueue(&self, file: &Arc<PooledFile>) {
        let mut queue = self.queue.lock();
        let place = queue.next_place;
        queue.next_place += 1;
        file.place.store(place, Ordering::Relaxed);
        queue.files.insert(place, Arc::downgrade(file));
    }

    fn make_room(&self) {
        while self.descriptors() >= self.limit && self.close_one() {}
    }

    /// Closes the first descriptor that was not used since it was last looked at. Returns false if all are in a call.
    fn close_one(&self) -> bool {
        // Two rounds, because the first may only clear the marks.
        for _ in 0..2 * self.descriptors() {
            let Some((_, first)) = self.queue.lock().files.pop_first() else { return false };
            let Some(file) = first.upgrade() else { return true };
            if !file.was_used.swap(false, Ordering::Relaxed) && file.try_close() {
                return true;
            }
            self.enqueue(&file);
        }
        false
    }
}

/// Closes some descriptors of every pool, because the process has none left. Returns whether it has closed any.
pub(super) fn close_some() -> bool {
    let pools: Vec<_> = POOLS.lock().iter().filter_map(Weak::upgrade).collect();
    let closed =
        |pool: &Arc<DescriptorPool>| (0..CLOSED_IN_A_SHORTAGE).take_while(|_| pool.close_one()).count();
    pools.iter().map(closed).sum::<usize>() > 0
}

impl PooledFile {
    /// Closes the descriptor, unless a call is using it.
    fn try_close(&self) -> bool {
        let Some(mut descriptor) = self.descriptor.try_write() else { return false };
        if let Descriptor::Open(file) = &*descriptor {
            let is_unsynced = self.has_unsynced_writes.swap(false, Ordering::Relaxed);
            let synced = if is_unsynced { file.sync() } else { Ok(()) };
            *descriptor = synced.map_or_else(Descriptor::Failed, |()| Descriptor::Closed);
        }
        true
    }

    fn with_descriptor<T>(
        self: &Arc<Self>,
        call: impl FnOnce(&dyn DiskFile) -> io::Result<T>,
    ) -> io::Result<T> {
        loop {
            self.was_used.store(true, Ordering::Relaxed);
            match &*self.descriptor.read() {
                Descriptor::Open(file) => return call(&**file),
                Descriptor::Failed(error) => return Err(io::Error::new(error.kind(), error.to_string())),
                Descriptor::Closed => {}
            }
            self.pool.make_room();
            let mut descriptor = self.descriptor.write();
            if matches!(*descriptor, Descriptor::Closed) {
                let file = self.pool.disk.open(&self.path, self.mode)?;
                *descriptor = Descriptor::Open(file.clone());
                self.pool.enqueue(self);
                return call(&*file);
            }
        }
    }

    fn change<T>(self: &Arc<Self>, call: impl FnOnce(&dyn DiskFile) -> io::Result<T>) -> io::Result<T> {
        self.with_descriptor(|file| {
            let result = call(file);
            self.has_unsynced_writes.store(true, Ordering::Relaxed);
            result
        })
    }
}

impl Drop for PooledFile {
    fn drop(&mut self) {
        self.pool.queue.lock().files.remove(self.place.get_mut());
    }
}

struct Handle(Arc<PooledFile>);

impl DiskFile for Handle {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.with_descriptor(|file| file.read_at(buf, offset))
    }

    fn write_at(&self, buf: &[u8], offset: u64) -> io::Result<usize> {
        self.0.change(|file| file.write_at(buf, offset))
    }

    fn sync(&self) -> io::Result<()> {
        self.0.with_descriptor(|file| {
            // Cleared first, because a write during the sync may not be covered by it.
            self.0.has_unsynced_writes.store(false, Ordering::Relaxed);
            file.sync()
        })
    }

    fn size(&self) -> io::Result<u64> {
        self.0.with_descriptor(|file| file.size())
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.0.change(|file| file.truncate(len))
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;
    use crate::{DiskActivity, RealDisk, read_full, write_full};

    #[test]
    fn many_files_are_written_and_read_with_few_descriptors() {
        let root = tempfile::tempdir().unwrap();
        let pool = DescriptorPool::new(Arc::new(RealDisk), 8);
        let create = |number: u8| pool.open(&root.path().join(number.to_string()), OpenMode::Create).unwrap();
        let syncs_before = DiskActivity::now().syncs;
        let files: Vec<_> = (0..40).map(create).collect();
        assert_eq!(pool.descriptors(), 8);
        assert!(
            DiskActivity::now().syncs >= syncs_before + 32,
            "unsynced files are synced before they are closed"
        );
        thread::scope(|scope| {
            for offset in 0..4 {
                let files = &files;
                scope.spawn(move || {
                    (0..)
                        .zip(files)
                        .for_each(|(number, file)| write_full(&**file, &[number], offset).unwrap());
                });
            }
        });
        for (number, file) in (0..).zip(&files) {
            let mut bytes = [0; 5];
            assert_eq!(read_full(&**file, &mut bytes, 0).unwrap(), 4);
            assert_eq!(bytes[..4], [number; 4]);
        }
        assert!(pool.descriptors() <= 8);
        drop(files);
        assert_eq!(pool.descriptors(), 0);
    }
}
