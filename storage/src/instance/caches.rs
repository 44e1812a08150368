//! Divides a member's cache between RocksDB's blocks and single records.

use std::sync::Arc;

use rocksdb::Cache;

use super::record_cache::RecordCache;

/// Records take at most this part.
const RECORD_SHARE: usize = 4;

/// Those that all instances share.
pub struct Caches {
    pub(super) blocks: Cache,
    pub(super) records: Arc<RecordCache>,
    bytes: usize,
}

impl Caches {
    pub fn new(bytes: usize) -> Self {
        let record_bytes = bytes / RECORD_SHARE;
        Self {
            blocks: Cache::new_lru_cache(bytes - record_bytes),
            records: RecordCache::new(record_bytes),
            bytes,
        }
    }

    /// Gives blocks all the room that records don't use. Until the next call, new records are beyond the total.
    pub fn balance(&self) {
        self.blocks.clone().set_capacity(self.bytes.saturating_sub(self.records.bytes()));
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        StorageOptions,
        instance::{NoKeys, OpenKind, Opener, record_cache::CachedRecords},
    };

    #[test]
    fn blocks_borrow_the_room_of_records_and_give_it_back() {
        const BYTES: usize = 4 << 20;
        let root = tempfile::tempdir().unwrap();
        let options = StorageOptions { block_cache_bytes: BYTES, ..StorageOptions::new(root.path()) };
        let opener = Opener::new(&options, false);
        let db = opener
            .open(OpenKind::Database, &root.path().join("d"), std::sync::Arc::new(NoKeys), true)
            .unwrap();
        let (caches, keys) = (&opener.caches, || (0..8000).map(|number| format!("d{number}").into_bytes()));
        caches.balance();
        keys().for_each(|key| db.put(key, [0; 1024]).unwrap());
        db.flush().unwrap();
        assert!(caches.blocks.get_usage() > BYTES / 8 * 7);

        let records = CachedRecords::new(&caches.records);
        keys().for_each(|key| records.fill(&key, Some(&[0; 1024]), 1));
        caches.balance();
        assert!(caches.records.bytes() > BYTES / 5);
        assert!(caches.blocks.get_usage() + caches.records.bytes() <= BYTES);
    }
}
