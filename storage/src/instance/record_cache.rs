//! Records that were read by their keys. RocksDB needs microseconds to find one even in cached blocks, and its own row
//! cache doesn't work with deleted ranges.
//!
//! The cache also keeps the [listings](Listing) of search indexes, each as a record whose key is the prefix of the listed keys.
//!
//! Invariant: no write after the version `since` of a cached record has changed it, unless that version is before
//! `cleared`. Versions are named by their `writes_end`.

use std::{
    collections::HashSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use ahash::RandomState;
use coffer_memory::SharedBytes;
use coffer_search::Listing;
use parking_lot::{Mutex, MutexGuard};
use quick_cache::{Weighter, unsync::Cache};

use super::{Changes, Key};

/// The prefixes of the keys that are cached, and whether their absence is too.
const KINDS: [(&[u8], bool); 9] = [
    (Key::DOCUMENTS, false),
    (Key::SEQUENCES, false),
    (Key::ORIGINALS, false),
    (Key::COLLECTIONS, false),
    (Key::SESSIONS, false),
    (Key::EVENT_LOG, false),
    (Key::SHARING, true),
    (Key::DROPPED_SESSIONS, true),
    (Key::SEARCH_ENTRIES, true),
];

/// Longer records take longer to copy than to find.
const MAX_BYTES: usize = 8 << 10;

/// The same for readers that only borrow them. A write removes such a record.
const MAX_LENT_BYTES: usize = 256 << 10;

/// The cache's and the allocator's own bytes for a record.
const OVERHEAD_BYTES: u64 = 128;

const SHARDS: usize = 32;

/// The groups of keys whose last writes are told apart, so that readers fill the cache during writes too.
const GROUPS: usize = 256;

/// The cache of a member.
pub struct RecordCache {
    shards: [Mutex<Shard>; SHARDS],
    hasher: RandomState,
    next_owner: AtomicU64,
    /// The owners that are gone, but may still have records.
    closed: Mutex<HashSet<u64>>,
}

/// By the hash of the owner and the key.
type Shard = Cache<u64, Record, ByBytes>;

struct Record {
    owner: u64,
    since: u64,
    exists: bool,
    key_len: usize,
    key_and_value: Arc<[u8]>,
}

struct ByBytes;

impl Weighter<u64, Record> for ByBytes {
    fn weight(&self, _: &u64, record: &Record) -> u64 {
        OVERHEAD_BYTES + record.key_and_value.len() as u64
    }
}

impl RecordCache {
    pub fn new(bytes: usize) -> Arc<Self> {
        let shard = |_| Mutex::new(Shard::with_weighter((bytes / SHARDS) as u64, ByBytes));
        Arc::new(Self {
            shards: std::array::from_fn(shard),
            hasher: RandomState::new(),
            next_owner: AtomicU64::new(0),
            closed: Mutex::default(),
        })
    }

    /// Removes the records of closed instances, all in one pass.
    pub fn forget_closed(&self) {
        // Held, so that a second caller returns only when they are gone.
        let mut closed = self.closed.lock();
        if !closed.is_empty() {
            self.shards
                .iter()
                .for_each(|shard| shard.lock().retain(|_, record| !closed.contains(&record.owner)));
            closed.clear();
        }
    }

    /// The memory in use.
    pub fn bytes(&self) -> usize {
        let weight = |shard: &Mutex<Shard>| shard.lock().weight();
        self.shards.iter().map(weight).sum::<u64>() as usize
    }
}

/// The records of one open instance.
pub struct CachedRecords {
    cache: Arc<RecordCache>,
    owner: u64,
    /// The last version that has deleted a range of each kind.
    cleared: [AtomicU64; KINDS.len()],
    /// The last version that has changed a key of each group. The lock of a key's shard orders the accesses.
    written: [AtomicU64; GROUPS],
}

impl CachedRecords {
    pub fn new(cache: &Arc<RecordCache>) -> Self {
        Self {
            cache: cache.clone(),
            owner: cache.next_owner.fetch_add(1, Ordering::Relaxed),
            cleared: Default::default(),
            written: [const { AtomicU64::new(0) }; GROUPS],
        }
    }

    /// The value of `key` in `version`, if it is cached.
    pub fn get(&self, key: &[u8], version: u64) -> Option<Option<Vec<u8>>> {
        Some(self.lend(key, version)?.map(|value| value.to_vec()))
    }

    /// The same without a copy.
    pub fn lend(&self, key: &[u8], version: u64) -> Option<Option<SharedBytes>> {
        let cleared = self.cleared[kind_of(key)?].load(Ordering::Acquire);
        let (hash, shard) = self.locate(key);
        let record = shard.get(&hash)?;
        // Asks for its first cache lines at once: the key and each field would otherwise wait for memory in turn.
        std::hint::black_box(record.key_and_value.iter().step_by(64).take(8).fold(0, |all, byte| all | byte));
        let cached = &record.key_and_value[..record.key_len];
        let is_valid =
            (cleared..=version).contains(&record.since) && record.owner == self.owner && cached == key;
        is_valid
            .then(|| record.exists.then(|| SharedBytes::new(record.key_and_value.clone(), record.key_len)))
    }

    /// Keeps the value that `key` has in `version`, unless it may have changed since.
    pub fn fill(&self, key: &[u8], value: Option<&[u8]>, version: u64) {
        self.fill_up_to(MAX_BYTES, key, value, version);
    }

    /// The same for a reader that will ask the cache to [lend](CachedRecords::lend) it.
    pub fn fill_for_lending(&self, key: &[u8], value: Option<&[u8]>, version: u64) {
        self.fill_up_to(MAX_LENT_BYTES, key, value, version);
    }

    fn fill_up_to(&self, max_bytes: usize, key: &[u8], value: Option<&[u8]>, version: u64) {
        if is_worth_keeping(max_bytes, key, value) {
            coffer_memory::exempt(|| {
                let (hash, mut shard) = self.locate(key);
                if self.group(hash).load(Ordering::Relaxed) <= version {
                    shard.insert(hash, self.record(key, value, version));
                }
            });
        }
    }

    /// Before the write of `version`: the records that are cached get their new values.
    pub fn update(&self, changes: &Changes, version: u64) {
        for ((prefix, _), cleared) in KINDS.iter().zip(&self.cleared) {
            if changes
                .ranges()
                .iter()
                .any(|range| range.end[..] > **prefix && range.start.first() <= prefix.first())
            {
                cleared.store(version, Ordering::Release);
            }
        }
        coffer_memory::exempt(|| {
            for (key, value) in changes.keys().filter(|(key, _)| kind_of(key).is_some()) {
                self.update_listing(key, value.is_some(), version);
                let (hash, mut shard) = self.locate(key);
                self.group(hash).store(version, Ordering::Relaxed);
                if !is_worth_keeping(MAX_BYTES, key, value.as_deref()) {
                    shard.remove(&hash);
                } else if shard.contains_key(&hash) {
                    shard.insert(hash, self.record(key, value.as_deref(), version));
                }
            }
        });
    }

    /// Removes the listing that covers `key`, unless the listing already says that the key `exists`, or that the key is absent.
    fn update_listing(&self, key: &[u8], exists: bool, version: u64) {
        if !Key::within_search_index(key).is_some_and(Listing::covers) {
            return;
        }
        let (hash, mut shard) = self.locate(Listing::prefix_of(key));
        self.group(hash).store(version, Ordering::Relaxed);
        let is_outdated =
            |record: &Record| Listing::new(&record.key_and_value[record.key_len..]).has(key) != exists;
        if shard.peek(&hash).is_some_and(is_outdated) {
            shard.remove(&hash);
        }
    }

    fn record(&self, key: &[u8], value: Option<&[u8]>, since: u64) -> Record {
        let key_and_value = [key, value.unwrap_or_default()].concat().into();
        Record { owner: self.owner, since, exists: value.is_some(), key_len: key.len(), key_and_value }
    }

    fn locate(&self, key: &[u8]) -> (u64, MutexGuard<'_, Shard>) {
        let hash = self.cache.hasher.hash_one((self.owner, key));
        (hash, self.cache.shards[hash as usize % SHARDS].lock())
    }

    fn group(&self, hash: u64) -> &AtomicU64 {
        &self.written[hash as usize % GROUPS]
    }
}

impl Drop for CachedRecords {
    fn drop(&mut self) {
        self.cache.closed.lock().insert(self.owner);
    }
}

fn kind_of(key: &[u8]) -> Option<usize> {
    KINDS.iter().position(|(prefix, _)| key.first() == prefix.first())
}

fn is_worth_keeping(max_bytes: usize, key: &[u8], value: Option<&[u8]>) -> bool {
    kind_of(key).is_some_and(|kind| value.map_or(KINDS[kind].1, |value| key.len() + value.len() <= max_bytes))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use rand::RngExt;

    use super::*;
    use crate::instance::IndexId;

    #[test]
    fn every_version_reads_its_own_values() {
        let mut random = coffer_testkit::seeded();
        let records = CachedRecords::new(&RecordCache::new(1 << 20));
        let mut versions = vec![BTreeMap::<Vec<u8>, Vec<u8>>::new()];
        let mut hits = 0;
        for version in 1..5000 {
            let mut changes = Changes::default();
            let mut data = versions[version - 1].clone();
            let key = vec![b"dh"[random.random_range(0..2)], random.random_range(0..10)];
            match random.random_range(0..100) {
                0 => {
                    data.retain(|other, _| *other < key);
                    changes.delete_range(key, b"i".to_vec());
                }
                1..10 => {
                    data.remove(&key);
                    changes.delete(key);
                }
                _ => {
                    data.insert(key.clone(), version.to_string().into());
                    changes.put(key, version.to_string());
                }
            }
            records.update(&changes, version as u64);
            versions.push(data);
            for _ in 0..10 {
                let key = vec![b"dh"[random.random_range(0..2)], random.random_range(0..10)];
                let read = version.saturating_sub(random.random_range(0..4));
                match (records.get(&key, read as u64), versions[read].get(&key)) {
                    (None, stored) => records.fill(&key, stored.map(Vec::as_slice), read as u64),
                    (Some(cached), stored) => {
                        assert_eq!(cached.as_ref(), stored);
                        hits += 1;
                    }
                }
            }
        }
        assert!(hits > 20_000, "{hits}");
    }

    #[test]
    fn every_version_reads_its_own_listing() {
        let mut random = coffer_testkit::seeded();
        let records = CachedRecords::new(&RecordCache::new(1 << 20));
        let index = Key::search_entries(IndexId(7));
        let block_key = |number: u64| [&index[..], b"c\0\x27", &number.to_be_bytes()].concat();
        let prefix = Listing::prefix_of(&block_key(0)).to_vec();
        let mut versions = vec![BTreeSet::new()];
        let mut hits = 0;
        for version in 1..5000 {
            let mut changes = Changes::default();
            let mut blocks = versions[version - 1].clone();
            let key = block_key(random.random_range(0..10));
            match random.random_range(0..100) {
                0 => {
                    blocks.clear();
                    changes.delete_range(index.clone(), Key::after_prefix(&index));
                }
                1..10 => {
                    blocks.remove(&key);
                    changes.delete(key);
                }
                _ => {
                    blocks.insert(key.clone());
                    changes.put(key, version.to_string());
                }
            }
            records.update(&changes, version as u64);
            versions.push(blocks);
            let read = version.saturating_sub(random.random_range(0..4));
            let stored = Vec::from_iter(versions[read].iter().flat_map(|key| Listing::entry_of(key)));
            match records.get(&prefix, read as u64) {
                None => records.fill_for_lending(&prefix, Some(&stored), read as u64),
                Some(cached) => {
                    assert_eq!(cached, Some(stored));
                    hits += 1;
                }
            }
        }
        assert!(hits > 1000, "rewritten blocks must leave their listing in the cache: {hits}");
    }

    #[test]
    fn instances_share_the_memory_but_no_records() {
        let cache = RecordCache::new(1 << 20);
        let one = CachedRecords::new(&cache);
        let other = CachedRecords::new(&cache);
        let keys = || (0..10_000).map(|number| format!("d{number}").into_bytes());
        keys().for_each(|key| one.fill(&key, Some(&[0; 1024]), 1));
        let mut trim = Changes::default();
        trim.delete_range(Key::events(0, 0), Key::events(9, 0));
        one.update(&trim, 2);
        let cached = |records: &CachedRecords| keys().filter_map(|key| records.get(&key, 2)).count();
        assert!((512..1024).contains(&cached(&one)));
        assert_eq!(cached(&other), 0);
        drop(one);
        cache.forget_closed();
        assert_eq!(cache.bytes(), 0);
    }

    #[test]
    fn a_large_record_is_kept_only_for_lending_and_until_a_write() {
        let records = CachedRecords::new(&RecordCache::new(8 << 20));
        let large = vec![0; 2 * MAX_BYTES];
        records.fill(b"d", Some(&large), 1);
        assert_eq!(records.get(b"d", 1), None);
        records.fill_for_lending(b"d", Some(&large), 1);
        assert_eq!(records.get(b"d", 1), Some(Some(large)));
        let mut changes = Changes::default();
        changes.put("d", vec![1; 2 * MAX_BYTES]);
        records.update(&changes, 2);
        assert_eq!(records.get(b"d", 2), None);
    }

    #[test]
    fn a_record_that_outgrows_the_cache_leaves_it() {
        let records = CachedRecords::new(&RecordCache::new(SHARDS * 1000));
        for (version, length) in [(1, 2000), (2, MAX_BYTES)] {
            records.fill(b"d", Some(b"old"), version);
            assert_eq!(records.get(b"d", version), Some(Some(b"old".to_vec())));
            let mut changes = Changes::default();
            changes.put("d", vec![0; length]);
            records.update(&changes, version + 1);
            assert_eq!(records.get(b"d", version + 1), None);
        }
    }
}
