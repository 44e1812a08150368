//! Measures the latency of writes in stages.
//!
//! ```text
//! proposed ──queue──► log takes it ──append──► in the log ──replicate──► committed ──apply──► applied ──reply──► caller
//!                                                   └─fsync_wait (fsync)─► on stable storage       (engine)
//! ```
//!
//! Invariants: on the leader, the five consecutive stages add up to the time from the proposal to the answer. The other
//! three are part of them, and are measured on followers too. All metric handles are fetched once, when the log is
//! opened, so that recording needs no locks or lookups. Metrics contain no information about documents except the total
//! size of entries.

mod stage;
mod trace;

use std::time::Duration;

use metrics::{Counter, Histogram, counter, histogram};

pub use stage::Stage;
pub use trace::WriteTrace;

/// Seconds of each stage of a write; label `stage`, one of [`Stage::name`].
pub const WRITE_STAGE_SECONDS: &str = "coffer_write_stage_seconds";
/// Entries released by a sync of the log; 0 if none waited for it, as after a vote.
pub const LOG_SYNC_ENTRIES: &str = "coffer_log_sync_entries";
/// Entries that were written to the log.
pub const LOG_APPENDED_ENTRIES: &str = "coffer_log_appended_entries_total";
/// Encoded bytes of the entries written to the log, without the overhead of frames and encryption.
pub const LOG_APPENDED_BYTES: &str = "coffer_log_appended_bytes_total";

/// The metrics of write stages. The process's metrics recorder must be installed before they are created.
pub struct WriteStages {
    seconds: [Histogram; Stage::ALL.len()],
    sync_entries: Histogram,
    appended_entries: Counter,
    appended_bytes: Counter,
}

impl WriteStages {
    /// Handles of the process's metrics recorder, or without effect if there is none.
    pub(crate) fn new() -> Self {
        Self {
            seconds: Stage::ALL.map(|stage| histogram!(WRITE_STAGE_SECONDS, "stage" => stage.name())),
            sync_entries: histogram!(LOG_SYNC_ENTRIES),
            appended_entries: counter!(LOG_APPENDED_ENTRIES),
            appended_bytes: counter!(LOG_APPENDED_BYTES),
        }
    }

    /// Records one duration of `stage`.
    pub(crate) fn record(&self, stage: Stage, took: Duration) {
        self.record_many(stage, took, 1);
    }

    /// Records the same duration for several `entries`.
    pub(crate) fn record_many(&self, stage: Stage, took: Duration, entries: usize) {
        self.seconds[stage as usize].record_many(took.as_secs_f64(), entries);
    }

    /// Records entries written to the log.
    pub(crate) fn appended(&self, entries: usize, bytes: u64) {
        self.appended_entries.increment(entries as u64);
        self.appended_bytes.increment(bytes);
    }

    /// Records a sync, and the entries that it released.
    pub(crate) fn synced(&self, took: Duration, entries: usize) {
        self.record(Stage::Fsync, took);
        // The number of waiting calls limits a group, far below what a float represents exactly.
        #[allow(clippy::cast_precision_loss)]
        self.sync_entries.record(entries as f64);
    }
}
