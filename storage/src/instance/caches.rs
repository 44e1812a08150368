//! Divides a member's cache between RocksDB's blocks and single records.

use std::sync::{Arc, OnceLock, Weak};

use coffer_keyring::planted;
use parking_lot::Mutex;
use rocksdb::Cache;

use super::{HeldKey, TenantHalf, record_cache::RecordCache};
use crate::encrypted_fs::KeySource;

/// The capacity with which a database's own cache begins, and the least that it asks for while few are open.
const OWN_BYTES: usize = 4 << 20;

/// Records take at most this part.
const RECORD_SHARE: usize = 4;

/// Those that all instances share.
pub struct Caches {
    pub(super) blocks: Cache,
    pub(super) records: Arc<RecordCache>,
    /// Those of single databases, each with the keys that live as long as its instance. RocksDB can't take one
    /// database's blocks out of a cache.
    own: Mutex<Vec<(Weak<dyn KeySource>, Cache)>>,
    /// Of the instances that were converted while they were open, and so use `blocks`.
    converted: Mutex<Vec<Weak<OnceLock<Arc<HeldKey>>>>>,
    bytes: usize,
}

impl Caches {
    pub fn new(bytes: usize) -> Self {
        let record_bytes = bytes / RECORD_SHARE;
        Self {
            blocks: Cache::new_lru_cache(bytes - record_bytes),
            records: RecordCache::new(record_bytes),
            own: Mutex::default(),
            converted: Mutex::default(),
            bytes,
        }
    }

    /// A cache of blocks for the instance with these keys alone.
    pub(super) fn own_blocks(&self, keys: &Arc<dyn KeySource>) -> Cache {
        let cache = Cache::new_lru_cache(OWN_BYTES);
        self.own.lock().push((Arc::downgrade(keys), cache.clone()));
        cache
    }

    /// Has the shared blocks emptied once, when the instance with this `half` is gone.
    pub(super) fn empty_after(&self, half: &TenantHalf) {
        self.converted.lock().push(Arc::downgrade(half));
    }

    /// The bytes in all of them.
    #[cfg(test)]
    pub fn bytes(&self) -> usize {
        let own: usize = self.own.lock().iter().map(|(_, cache)| cache.get_usage()).sum();
        own + self.blocks.get_usage() + self.records.bytes()
    }

    /// Frees what closed instances have left, and gives blocks all the room that records don't use. Until the next
    /// call, new records and new caches are beyond the total.
    pub fn balance(&self) {
        // Planted: nothing is freed.
        if planted!(TenantCachesSurvive) {
            return;
        }
        self.records.forget_closed();
        if self.converted.lock().extract_if(.., |half| half.strong_count() == 0).count() > 0 {
            self.blocks.clone().set_capacity(0);
        }
        let mut own = self.own.lock();
        let closed: Vec<_> = own.extract_if(.., |(keys, _)| keys.strong_count() == 0).collect();
        let mut caches: Vec<_> = own.iter().map(|(_, cache)| cache.clone()).collect();
        drop((own, closed));
        caches.push(self.blocks.clone());
        let room = self.bytes.saturating_sub(self.records.bytes());
        // Thousands of small databases must not claim all the room, which a large one could use.
        let least = OWN_BYTES.min(room / (2 * caches.len()));
        // One that is full can double until the next call.
        let wanted: Vec<_> = caches.iter().map(|cache| (2 * cache.get_usage()).max(least)).collect();
        let shares = shares(room, &wanted);
        caches.iter_mut().zip(shares).for_each(|(cache, share)| cache.set_capacity(share));
    }
}

/// Divides `room`: nobody gets less than it wants while another one gets more. The last one has what is left over.
fn shares(mut room: usize, wanted: &[usize]) -> Vec<usize> {
    let mut order = Vec::from_iter(0..wanted.len());
    let mut shares = vec![0; wanted.len()];
    order.sort_by_key(|at| wanted[*at]);
    for (served, at) in order.into_iter().enumerate() {
        shares[at] = wanted[at].min(room / (wanted.len() - served));
        room -= shares[at];
    }
    shares.last_mut().into_iter().for_each(|last| *last += room);
    shares
}

#[cfg(test)]
mod tests {
    use crate::{
        StorageOptions,
        instance::{NoKeys, OpenKind, Opener, record_cache::CachedRecords},
    };

    #[test]
    fn a_large_cache_takes_nothing_from_a_small_one() {
        assert_eq!(super::shares(100, &[500, 10, 200]), [45, 10, 45]);
        assert_eq!(super::shares(100, &[10, 20]), [10, 90]);
        assert_eq!(super::shares(100, &[500]), [100]);
    }

    #[test]
    fn blocks_borrow_the_room_of_records_and_give_it_back() {
        const BYTES: usize = 4 << 20;
        let root = tempfile::tempdir().unwrap();
        let options = StorageOptions { block_cache_bytes: BYTES, ..StorageOptions::new(root.path()) };
        let opener = Opener::new(&options, false);
        let db = opener
            .open(OpenKind::Database, &root.path().join("d"), std::sync::Arc::new(NoKeys), true)
            .unwrap();
        let caches = &opener.caches;
        let keys = || (0..8000).map(|number| format!("d{number}").into_bytes());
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
