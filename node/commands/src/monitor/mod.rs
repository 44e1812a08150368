//! What operations cost: totals, the log of slow ones, their shapes, and MongoDB's profiler.
//!
//! Invariants:
//! - Shapes show names, and profiles values too. A shape keeps the values of one call, only to try indexes. All stay in memory, and go when their database is dropped or locked.
//! - The log and the metrics get neither. The id of a shape is a keyed hash, so names can't be guessed from it.

mod advice;
mod observation;
pub(crate) mod profiler;
mod shape;
mod shapes;

use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_proto::v1::MemberUsage;
use coffer_replica::Member;
use coffer_replica::jobs::{Job, JobError, Jobs, Next, Step, blocking};
use coffer_storage::Engine;
use metrics::gauge;
use parking_lot::{Mutex, MutexGuard};

pub use self::observation::{Observation, Operation};
pub use self::shape::{Query, stop_after};
pub use self::shapes::list;

/// Operations that took at least `log.slow_operation`.
pub const SLOW_OPERATIONS: &str = "coffer_slow_operations_total";
/// The size of the file system with the data directory.
pub const DISK_BYTES: &str = "coffer_disk_bytes";
/// Its free space.
pub const FREE_DISK_BYTES: &str = "coffer_disk_free_bytes";

/// How often the disk is measured, and dropped databases are forgotten.
const PERIOD: Duration = Duration::from_secs(5);
/// A stall makes every operation slow, and writing the log must not prolong it.
const MAX_LINES_PER_SECOND: u32 = 100;

/// The options of a member.
#[derive(Clone, Copy, Debug)]
pub struct MonitorOptions {
    /// `log.slow_operation`.
    pub slow: Duration,
    /// `metrics.query_shapes`.
    pub collects_shapes: bool,
}

impl Default for MonitorOptions {
    /// MongoDB's threshold.
    fn default() -> Self {
        Self { slow: Duration::from_millis(100), collects_shapes: true }
    }
}

/// The costs of the operations of one member.
pub struct Monitor {
    member: Arc<Member>,
    pub(crate) options: MonitorOptions,
    pub(crate) profiler: profiler::Profiler,
    shapes: shapes::Shapes,
    usage: Mutex<Usage>,
    logged: LoggedLines,
}

/// What a member has done since its start, for its status.
#[derive(Clone, Default)]
pub struct Usage {
    /// Operations and the disk.
    pub totals: MemberUsage,
    /// A histogram, as [`coffer_proto::latency`] has it.
    pub read_latencies: Vec<u64>,
    /// A histogram of the same kind.
    pub write_latencies: Vec<u64>,
    /// What the operations have touched.
    pub work: Work,
}

/// Totals of the costs of operations.
#[derive(Clone, Copy, Default)]
pub struct Work {
    pub(crate) returned: u64,
    pub(crate) inserted: u64,
    pub(crate) updated: u64,
    pub(crate) deleted: u64,
    pub(crate) keys_examined: u64,
    pub(crate) documents_examined: u64,
    pub(crate) collection_scans: u64,
    pub(crate) sorts: u64,
}

/// When the present second began, and its lines.
#[derive(Default)]
struct LoggedLines(Mutex<Option<(Instant, u32)>>);

impl Monitor {
    /// One that has seen nothing yet.
    pub fn new(member: Arc<Member>, options: MonitorOptions) -> Self {
        let (profiler, shapes, usage, logged) = Default::default();
        Self { member, options, profiler, shapes, usage, logged }
    }

    /// Operations and the disk.
    pub fn usage(&self) -> Usage {
        lock(&self.usage).clone()
    }

    pub(crate) fn forget_dropped(&self, engine: &Engine) {
        self.shapes.forget_dropped(engine);
        self.profiler.forget_dropped(engine);
    }
}

impl LoggedLines {
    fn may_log(&self, now: Instant) -> bool {
        let mut logged = lock(&self.0);
        logged.take_if(|(since, _)| now - *since >= Duration::from_secs(1));
        let (_, lines) = logged.get_or_insert((now, 0));
        *lines += 1;
        *lines <= MAX_LINES_PER_SECOND
    }
}

/// Starts the job that measures the disk, and forgets the statistics of dropped databases.
pub fn start(jobs: &Jobs, monitor: &Arc<Monitor>) {
    // A rate needs the series before its first event.
    metrics::counter!(SLOW_OPERATIONS).increment(0);
    jobs.start(Job::new("usage").retry_after(PERIOD), monitor.clone(), |monitor| Box::pin(step(monitor)));
}

async fn step(monitor: &Arc<Monitor>) -> Step {
    let engine = monitor.member.serving()?.engine.clone();
    let shared = monitor.clone();
    let disk = blocking(move || {
        shared.forget_dropped(&engine);
        rustix::fs::statvfs(engine.databases().data_dir()).map_err(JobError::new)
    });
    let disk = disk.await?;
    let usage = &mut lock(&monitor.usage).totals;
    [usage.disk_bytes, usage.free_disk_bytes] =
        [disk.f_blocks, disk.f_bavail].map(|blocks| blocks.saturating_mul(disk.f_frsize));
    gauge!(DISK_BYTES).set(usage.disk_bytes as f64);
    gauge!(FREE_DISK_BYTES).set(usage.free_disk_bytes as f64);
    Ok(Next::After(PERIOD))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_writes_a_limited_number_of_lines() {
        let lines = LoggedLines::default();
        let now = Instant::now();
        assert_eq!((0..1000).filter(|_| lines.may_log(now)).count(), 100);
        assert!(lines.may_log(now + Duration::from_secs(1)));
    }
}
