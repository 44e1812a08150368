//! A RocksDB snapshot that owns its instance, so that it can be stored and sent between threads.
#![allow(unsafe_code)]

use std::{ops::Range, sync::Arc};

use rocksdb::{DBPinnableSlice, DBRawIterator, ReadOptions, ReadTier, Snapshot};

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

    /// As [`Pinned::get`], without a copy of a value that is in the block cache.
    ///
    /// # Errors
    /// RocksDB's.
    pub fn get_in_place(&self, key: &[u8]) -> Result<Option<DBPinnableSlice<'_>>, rocksdb::Error> {
        self.snapshot.get_pinned(key)
    }

    /// As [`Pinned::get`], without reading from the disk.
    ///
    /// # Errors
    /// RocksDB's; `Incomplete` if it would have to.
    pub fn get_in_memory(&self, key: &[u8]) -> Result<Option<Vec<u8>>, rocksdb::Error> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::BlockCache);
        self.snapshot.get_opt(key, options)
    }

    /// Whether one quick search shows that there is no key in `range`. It gives up after `max_skipped` deleted ones.
    pub fn has_surely_none(&self, range: Range<Vec<u8>>, max_skipped: u64) -> bool {
        let mut iterator = self.iterate_skipping(range, max_skipped);
        iterator.seek_to_first();
        !iterator.valid() && iterator.status().is_ok()
    }

    /// Iterates over `range`. A move that meets more than `max_skipped` deleted keys fails as `Incomplete`.
    pub fn iterate_skipping(&self, range: Range<Vec<u8>>, max_skipped: u64) -> DBRawIterator<'_> {
        let mut options = ReadOptions::default();
        options.set_iterate_range(range);
        options.set_max_skippable_internal_keys(max_skipped);
        self.snapshot.raw_iterator_opt(options)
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
            // What is read once must not evict frequently used blocks from the cache.
            options.fill_cache(false);
        }
        self.snapshot.raw_iterator_opt(options)
    }
}
