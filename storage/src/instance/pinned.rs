//! A RocksDB snapshot that owns its instance, so that it can be stored and sent between threads.
#![allow(unsafe_code)]

use std::sync::Arc;

use rocksdb::{DBRawIterator, ReadOptions, Snapshot};

use super::OpenDb;

/// An immutable view of an instance.
///
/// # Invariant
/// `snapshot` borrows the database that `_db` keeps alive; fields are dropped in this order.
pub struct Pinned {
    snapshot: Snapshot<'static>,
    _db: Arc<OpenDb>,
}

impl Pinned {
    /// Pins the present state.
    pub fn new(db: Arc<OpenDb>) -> Self {
        let snapshot = db.snapshot();
        // SAFETY: the snapshot refers to the database behind the `Arc`, whose address is stable and which `self._db`
        // keeps alive until after the snapshot is dropped. The extended lifetime never leaves this type: every returned
        // borrow is bound to `&self`.
        let snapshot = unsafe { std::mem::transmute::<Snapshot<'_>, Snapshot<'static>>(snapshot) };
        Self { snapshot, _db: db }
    }

    /// Reads a key.
    ///
    /// # Errors
    /// RocksDB's.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, rocksdb::Error> {
        self.snapshot.get(key)
    }

    /// Iterates over the view within `lower..upper`, if specified.
    pub fn iterate(&self, lower: Option<Vec<u8>>, upper: Option<Vec<u8>>, scan: bool) -> DBRawIterator<'_> {
        let mut options = ReadOptions::default();
        if let Some(lower) = lower {
            options.set_iterate_lower_bound(lower);
        }
        if let Some(upper) = upper {
            options.set_iterate_upper_bound(upper);
        }
        if scan {
            // A collection scan must not evict frequently used blocks from the cache.
            options.fill_cache(false);
        }
        self.snapshot.raw_iterator_opt(options)
    }
}
