//! The snapshots that clients can name by `atClusterTime`. A member keeps those that it has handed out.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_memory::Consumer;
use coffer_replica::jobs::{Job, Jobs, Next};
use coffer_storage::{Engine, ReadSnapshot};
use parking_lot::{Mutex, MutexGuard};

/// MongoDB's default of `minSnapshotHistoryWindowInSeconds`.
const KEPT: Duration = Duration::from_secs(300);

/// Each makes RocksDB keep a version of what has changed. Beyond it, the consumer with the most loses its least recently used one.
const MAX_KEPT: usize = 1024;

/// How often old ones are released.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// By their log indexes, for each consumer that uses one.
#[derive(Default)]
pub struct KeptSnapshots(Mutex<BTreeMap<(u64, Consumer), Kept>>);

struct Kept {
    snapshot: Arc<ReadSnapshot>,
    taken: Instant,
    used: Instant,
}

/// The state of the job that releases old snapshots. Releases all snapshots when it is dropped.
struct Reaper(Arc<KeptSnapshots>);

impl Drop for Reaper {
    fn drop(&mut self) {
        self.0.kept().clear();
    }
}

impl KeptSnapshots {
    /// The snapshot at the applied index `at`, or of the published state.
    pub(crate) fn get(&self, engine: &Engine, at: Option<u64>) -> Arc<ReadSnapshot> {
        let mut kept = self.kept();
        let now = Instant::now();
        let known =
            at.and_then(|at| kept.range((at, Consumer::MEMBER)..).next().filter(|(key, _)| key.0 == at));
        let (snapshot, taken) = match known {
            Some((_, known)) => (known.snapshot.clone(), known.taken),
            None => (engine.databases().read_snapshot(at), now),
        };
        // Times that nobody was given must not take the room of those that sessions use.
        if known.is_none() && at.is_some_and(|at| at < engine.databases().published_index()) {
            return snapshot;
        }
        let entry = kept.entry((snapshot.index(), Consumer::current())).or_insert(Kept {
            snapshot,
            taken,
            used: now,
        });
        entry.used = now;
        if at.is_none() {
            entry.taken = now;
        }
        let snapshot = entry.snapshot.clone();
        if kept.len() > MAX_KEPT {
            let mut counts = BTreeMap::<Consumer, usize>::new();
            kept.keys().for_each(|(_, consumer)| *counts.entry(*consumer).or_default() += 1);
            let first = kept.iter().min_by_key(|((_, consumer), one)| (Reverse(counts[consumer]), one.used));
            if let Some(first) = first.map(|(key, _)| *key) {
                kept.remove(&first);
            }
        }
        snapshot
    }

    /// Starts the job that releases old snapshots, and all snapshots when the job is stopped.
    pub(crate) fn start_reaper(self: &Arc<Self>, jobs: &Jobs) {
        jobs.start(Job::new("old_snapshots"), Reaper(self.clone()), |reaper| {
            Box::pin(async {
                reaper.0.kept().retain(|_, one| one.taken.elapsed() < KEPT);
                Ok(Next::After(POLL_INTERVAL))
            })
        });
    }

    fn kept(&self) -> MutexGuard<'_, BTreeMap<(u64, Consumer), Kept>> {
        self.0.lock()
    }
}
