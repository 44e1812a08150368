//! Counts what the deleted and replaced keys of a database cost, so that it is compacted when that pays.
//!
//! RocksDB compacts by the size of its levels. A queue or a leaderboard that stays small is therefore hardly ever compacted,
//! and its scans step over more dead keys with every write.
#![allow(unsafe_code)] // the border to `cpp/skips.cc`

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use backon::{BackoffBuilder, ExponentialBuilder};
use coffer_keyring::DatabaseId;
use librocksdb_sys::rocksdb_options_t;
use parking_lot::{Mutex, MutexGuard};
use rocksdb::{AsRawPtr, Options};

use super::Key;

/// A scan that steps over fewer dead keys spends more time on opening its iterator.
const MIN_SKIPS: u64 = 16;

/// The collections and indexes of a database for which skips are counted. Beyond that, the one with the fewest is forgotten.
const MAX_SECTIONS: usize = 32;

/// The fewest deletions that make a database worth compacting for their space.
const MIN_DELETIONS: u64 = 32;

/// The shortest time between two such compactions of one database.
const RECLAIM_PAUSE: Duration = Duration::from_secs(300);

/// The pauses after failed compactions of dead ranges.
const RETRY_PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_secs(2))
    .with_max_delay(Duration::from_secs(120))
    .without_max_times();

unsafe extern "C" {
    fn coffer_count_skips(options: *mut rocksdb_options_t);
    safe fn coffer_take_skips() -> u64;
}

/// Makes the iterators of an instance report the dead keys that they step over. Call it after enabling statistics.
pub fn count_skips(options: &mut Options) {
    // SAFETY: the pointer belongs to live options, borrowed exclusively. `build.rs` ensures that the headers are those of
    // the linked RocksDB.
    unsafe { coffer_count_skips(options.as_raw_ptr()) };
}

/// The keys of one collection or one index, or all other keys of one kind.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Section {
    kind: u8,
    id: Option<[u8; 4]>,
}

impl Section {
    fn of(key: &[u8]) -> Self {
        let has_id = [Key::DOCUMENTS, Key::ENTRIES, Key::SEARCH_ENTRIES, Key::SEQUENCES]
            .iter()
            .any(|kind| key.starts_with(kind));
        let (kind, rest) = key.split_first().unwrap_or((&0, &[]));
        Self { kind: *kind, id: rest.first_chunk().copied().filter(|_| has_id) }
    }

    fn range(self) -> Range<Vec<u8>> {
        let prefix: Vec<u8> = [self.kind].into_iter().chain(self.id.into_iter().flatten()).collect();
        prefix.clone()..Key::after_prefix(&prefix)
    }
}

/// The databases whose scans have stepped over dead keys since the last look, so that nobody needs to look at all of them.
pub type SlowedDatabases = Arc<Mutex<BTreeSet<DatabaseId>>>;

/// What remains to be done about the dead ranges of one instance: the keys of dropped collections, dropped indexes and
/// trimmed events.
#[derive(Default)]
pub struct PendingRanges {
    /// Set while deleted ranges wait for a compaction. Snapshots below this RocksDB sequence number can still read them.
    pub deleted_at: Option<u64>,
    /// Whether ranges were left that are worth a compaction only on a disk that is short of space.
    pub has_small_ranges: bool,
    /// Set if the last compaction has failed.
    pub retry: Option<Retry>,
}

/// The next attempt after a compaction of dead ranges has failed.
#[derive(Clone, Copy)]
pub struct Retry {
    /// When the attempt is due.
    pub due: Instant,
    /// The size of the dead ranges that the failure has left.
    pub left_bytes: u64,
    /// How many attempts in a row had failed before the last failure.
    earlier_failures: usize,
}

impl PendingRanges {
    /// Schedules another attempt, after a pause that grows with each failure in a row.
    pub fn note_failure(&mut self, left_bytes: u64) {
        let earlier_failures = self.retry.map_or(0, |last| last.earlier_failures + 1);
        let pause = RETRY_PAUSES.build().nth(earlier_failures).expect("the pauses never end");
        self.retry = Some(Retry { due: Instant::now() + pause, left_bytes, earlier_failures });
    }
}

/// The dead keys of one instance.
pub struct DeadKeys {
    database: DatabaseId,
    slowed: SlowedDatabases,
    /// The skips of all scans since each section was last compacted.
    skips: Mutex<BTreeMap<Section, u64>>,
    /// The deletions since `reclaimed`.
    deletions: AtomicU64,
    /// When the whole database was last compacted for their space.
    reclaimed: Mutex<Option<Instant>>,
    pending_ranges: Mutex<PendingRanges>,
}

/// Adds the skips of a scan to its database. An iterator reports when it is dropped, so this must be dropped right after it.
pub struct SkipCount<'a> {
    dead_keys: &'a DeadKeys,
    section: Section,
}

impl Drop for SkipCount<'_> {
    fn drop(&mut self) {
        let count = coffer_take_skips();
        if count >= MIN_SKIPS {
            let mut skips = self.dead_keys.skips.lock();
            self.dead_keys.slowed.lock().insert(self.dead_keys.database);
            *skips.entry(self.section).or_default() += count;
            if skips.len() > MAX_SECTIONS {
                let fewest = skips.iter().min_by_key(|(_, count)| **count).map(|(section, _)| *section);
                skips.retain(|section, _| Some(*section) != fewest);
            }
        }
    }
}

impl DeadKeys {
    pub fn new(database: DatabaseId, slowed: SlowedDatabases) -> Self {
        Self {
            database,
            slowed,
            skips: Mutex::default(),
            deletions: AtomicU64::new(0),
            reclaimed: Mutex::new(None),
            pending_ranges: Mutex::default(),
        }
    }

    /// Locks the state of the work on dead ranges. Only that work uses the lock, and holds it during compactions.
    pub fn pending_ranges(&self) -> MutexGuard<'_, PendingRanges> {
        self.pending_ranges.lock()
    }

    /// For a scan that begins at `start`.
    pub fn count_scan(&self, start: &[u8]) -> SkipCount<'_> {
        SkipCount { dead_keys: self, section: Section::of(start) }
    }

    /// The ranges in which scans have stepped over at least `min_skips` dead keys, each with their number.
    pub fn skipped_ranges(&self, min_skips: u64) -> Vec<(Range<Vec<u8>>, u64)> {
        let skips = self.skips.lock();
        let costly = skips.iter().filter(|(_, count)| **count >= min_skips);
        costly.map(|(section, count)| (section.range(), *count)).collect()
    }

    /// Starts the count of a range again, because it was compacted.
    pub fn note_compacted(&self, range: &Range<Vec<u8>>) {
        self.skips.lock().remove(&Section::of(&range.start));
    }

    pub fn note_deletions(&self, count: u64) {
        self.deletions.fetch_add(count, Ordering::Relaxed);
    }

    /// Whether a compaction can become due without a further write: dead ranges are pending, or many keys were deleted.
    pub fn may_need_compaction(&self) -> bool {
        let pending = self.pending_ranges();
        pending.deleted_at.is_some()
            || pending.has_small_ranges
            || pending.retry.is_some()
            || self.deletions.load(Ordering::Relaxed) >= MIN_DELETIONS
    }

    /// Whether so many keys were deleted that compacting the whole database is worth it. If so, the count starts again.
    pub fn take_deletions(&self, live_keys: impl FnOnce() -> u64) -> bool {
        let deletions = self.deletions.load(Ordering::Relaxed);
        let mut reclaimed = self.reclaimed.lock();
        let is_due = deletions >= MIN_DELETIONS
            && reclaimed.is_none_or(|then| then.elapsed() >= RECLAIM_PAUSE)
            && deletions >= live_keys();
        if is_due {
            self.deletions.fetch_sub(deletions, Ordering::Relaxed);
            *reclaimed = Some(Instant::now());
        }
        is_due
    }
}
