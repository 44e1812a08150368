//! The timestamps of one write.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use super::{Stage, WriteStages};

/// The trace of one write, shared by its entry, until the log has it, and the caller. It stays in this process.
pub struct WriteTrace {
    stages: Arc<WriteStages>,
    proposed: Instant,
    /// Nanoseconds from the proposal until the entry was in the log; 0 before. Only Raft's task uses it, so no memory
    /// ordering is needed.
    appended: AtomicU64,
    writes: AtomicUsize,
}

impl WriteTrace {
    /// A write that is proposed now.
    pub(crate) fn begin(stages: Arc<WriteStages>) -> Arc<Self> {
        Arc::new(Self {
            stages,
            proposed: Instant::now(),
            appended: AtomicU64::new(0),
            writes: AtomicUsize::new(1),
        })
    }

    /// Lets it count for further writes in its entry.
    pub fn add_writes(&self, writes: usize) {
        self.writes.fetch_add(writes, Ordering::Relaxed);
    }

    fn record(&self, stage: Stage, took: Duration) {
        self.stages.record_many(stage, took, self.writes.load(Ordering::Relaxed));
    }

    /// Raft passed the entry to the log at `taken`, and it was written at `written`.
    pub(crate) fn appended(&self, taken: Instant, written: Instant) {
        self.record(Stage::Queue, taken.saturating_duration_since(self.proposed));
        let since = written.saturating_duration_since(self.proposed).as_nanos();
        // Five centuries fit.
        self.appended.store(u64::try_from(since).unwrap_or(u64::MAX).max(1), Ordering::Relaxed);
    }

    /// The entry is committed.
    pub(crate) fn committed(&self, at: Instant) {
        let since = self.appended.load(Ordering::Relaxed);
        if since > 0 {
            let written = Duration::from_nanos(since);
            let passed = at.saturating_duration_since(self.proposed);
            self.record(Stage::Replicate, passed.saturating_sub(written));
        }
    }

    /// It was committed at `committed` and is applied at `applied`.
    pub(crate) fn applied(&self, committed: Instant, applied: Instant) {
        self.record(Stage::Apply, applied.saturating_duration_since(committed));
    }

    /// The caller continues at `answered`.
    pub(crate) fn answered(&self, applied: Instant, answered: Instant) {
        self.record(Stage::Reply, answered.saturating_duration_since(applied));
    }
}
