//! Background work of the leader: raises the feature version, builds indexes, deletes expired documents and events, evicts
//! from capped collections, and drops collections left by an interrupted `$out`.
//!
//! Invariants:
//! - All changes are log entries of limited size, with pauses in between, so that clients can write.
//! - The data alone shows the remaining work, so that the next leader can continue.

mod builds;
mod expiry;
mod limits;
mod openings;
mod temporary;

use std::sync::Arc;
use std::time::Duration;

use coffer_replica::jobs::{JobError, Jobs, blocking};
use coffer_replica::scheduler::WorkKind;
use coffer_replica::{Serving, raise_features};
use coffer_storage::{Engine, StorageError};
use tokio::time::sleep;

use self::openings::Openings;
use crate::context::Context;

pub use builds::Build;
pub use expiry::EXPIRED;
pub use temporary::temporary_collection;

/// How long one entry may take.
const ENTRY_LIMIT: Duration = Duration::from_secs(30);

/// The longest pause between two entries.
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// How often the leader looks at the changed databases for work: every second, or with thousands of them, this long for each.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL_PER_DATABASE: Duration = Duration::from_millis(2);

/// Starts the jobs of the leader of `term`. Expired documents are deleted every `expiry_interval`.
pub fn lead(jobs: &Jobs, context: &Context, serving: &Arc<Serving>, term: u64, expiry_interval: Duration) {
    let openings = Arc::new(Openings::default());
    let expiry =
        expiry::Expiry { serving: serving.clone(), openings: openings.clone(), interval: expiry_interval };
    serving.scheduler.start(jobs, WorkKind::Expiry, expiry);
    serving.scheduler.start(
        jobs,
        WorkKind::Trimming,
        limits::Trimming { serving: serving.clone(), openings },
    );
    raise_features(jobs, serving);
    builds::start(jobs, &context.index_builds, serving);
    limits::start_eviction(jobs, serving);
    temporary::start(jobs, &context.abandoned, serving, term);
}

/// The pause between two looks for work. If all databases keep changing, the looks take about a hundredth of one processor.
fn poll_interval(serving: &Serving) -> Duration {
    POLL_INTERVAL.max(POLL_INTERVAL_PER_DATABASE * serving.engine.databases().count() as u32)
}

/// Runs `work` on a thread that may block.
async fn with_engine<T: Send + 'static>(
    serving: &Serving,
    work: impl FnOnce(&Engine) -> Result<T, StorageError> + Send + 'static,
) -> Result<T, JobError> {
    let engine = serving.engine.clone();
    blocking(move || work(&engine)).await
}

/// Rests as long as the last entry took, so that half of the time is left to others.
async fn rest(took: Duration) {
    sleep(took.min(MAX_PAUSE)).await;
}
