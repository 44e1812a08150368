//! The leader's part: tasks that end with its term.

mod alerts;
mod coordinate;
pub(crate) mod deletions;
mod hidden;
pub(crate) mod needed_keys;
pub(crate) mod schedule;
mod ship;
mod standby;
pub(crate) mod survey;
pub(crate) mod tenant_wraps;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_keyring::kms::KeyName;
use coffer_keys::rotation::ordered_encryption;
use coffer_proto::v1::{BackupCheck, TenantRestore};
use coffer_replica::{Boxed, Deadline, ServiceError, Serving};
use metrics::gauge;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::timeout_at;

use crate::backups::{Backups, lock};
use crate::error::{Result, refuse};

/// On a leader: the age of the oldest write that may not be in the store.
pub const BACKUP_LAG: &str = "coffer_backup_lag_seconds";

/// On a leader: the time of the newest backup.
pub const BACKUP_TIME: &str = "coffer_backup_newest_timestamp_seconds";

/// The pause of a task after a step that failed.
const RETRY: Duration = Duration::from_secs(1);

/// What a leader knows besides the record.
#[derive(Default)]
pub(crate) struct Leading {
    /// How far the log is in all open chains.
    pub(crate) shipped: watch::Sender<Shipped>,
    /// The log is wanted in the store up to this moment.
    wanted: watch::Sender<Option<Instant>>,
    /// What fails, and since when.
    pub(crate) problems: Mutex<BTreeMap<Task, (Instant, String)>>,
    /// The progress of the job.
    pub(crate) read_bytes: Mutex<u64>,
    /// The progress of the restore of a tenant.
    pub(crate) tenant_restore: Mutex<Option<TenantRestore>>,
    /// Asks for a look at the stores.
    pub(crate) survey: Notify,
    /// Asks for a try of the customer keys.
    pub(crate) try_keys: Notify,
    /// The last try of each key, and the notice that a round of tries has ended.
    pub(crate) key_checks: Mutex<BTreeMap<String, BackupCheck>>,
    pub(crate) keys_tried: Notify,
    /// The last look at the stores.
    pub(crate) surveyed: Mutex<Option<BackupCheck>>,
    /// What is hidden in the stores, and the request to look again.
    pub(crate) hidden: Mutex<hidden::Hidden>,
    pub(crate) look_for_hidden: Notify,
    /// Held while stores are changed, and while chains are deleted, rewrapped or shredded.
    pub(crate) turn: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shipped {
    pub(crate) index: u64,
    pub(crate) until_ms: i64,
    /// The store has everything that was acknowledged before this moment. `until_ms` can't show that: it never
    /// decreases, so it stays in the future after a clock was ahead.
    complete_at: Option<Instant>,
    /// The first index of the newest segment.
    last_segment: u64,
}

/// What can fail for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Task {
    Log,
    Job,
    Chain,
    Survey,
    Deletion,
    Standby,
    TenantWraps,
}

impl Leading {
    fn note(&self, task: Task, problem: Option<String>) {
        let mut problems = lock(&self.problems);
        let Some(problem) = problem else { return drop(problems.remove(&task)) };
        let (_, text) = problems.entry(task).or_insert_with(|| {
            tracing::warn!(?task, problem, "backups are delayed");
            (Instant::now(), String::new())
        });
        *text = problem;
    }

    /// Waits until everything that was acknowledged before this call is in the store.
    pub(crate) async fn ship_now(&self, deadline: &Deadline) -> Result<Shipped> {
        // A millisecond later, so that the time in the segment's name is after the call too.
        let wanted = Some(Instant::now() + Duration::from_millis(1));
        let mut shipped = self.shipped.subscribe();
        self.wanted.send_modify(|latest| *latest = wanted.max(*latest));
        if let Ok(Ok(shipped)) =
            timeout_at(deadline.at(), shipped.wait_for(|shipped| shipped.complete_at >= wanted)).await
        {
            return Ok(*shipped);
        }
        Err(match lock(&self.problems).values().next() {
            Some((_, problem)) => refuse(format!("the log can't be shipped: {problem} (CK0080)")),
            None => ServiceError::Deadline("the log was shipped").into(),
        })
    }
}

/// Whether new backups are encrypted. An order counts at once, so that no backup is taken without encryption while the
/// members still encrypt their data.
pub(crate) fn is_encrypted(serving: &Serving) -> Result<bool> {
    Ok(ordered_encryption(&serving.engine)?.unwrap_or(serving.keyring.encryption_enabled()))
}

/// The customer key of new backups; `None` with encryption off.
pub(crate) fn wanted_cmk(backups: &Backups, serving: &Serving) -> Result<Option<KeyName>> {
    if !is_encrypted(serving)? {
        return Ok(None);
    }
    backups.keys.access.cmk().map(Some).ok_or_else(|| refuse("the replica set has no customer key yet"))
}

/// The work of the leader of `term`. What it has found out is forgotten when it is dropped.
pub fn lead<'a>(backups: &'a Arc<Backups>, serving: &'a Arc<Serving>, term: u64) -> Boxed<'a, Infallible> {
    Box::pin(async move {
        let _findings = Findings(backups);
        tokio::select! {
            never = coordinate::run(backups, serving, term) => never,
            never = ship::run(backups, serving) => never,
            never = survey::run(backups, serving) => never,
            never = hidden::run(backups, serving) => never,
            never = needed_keys::run(backups, serving) => never,
            never = standby::run(backups, serving) => never,
            never = tenant_wraps::run(backups, serving) => never,
            never = deletions::run(backups, serving) => never,
            never = crate::tenant_restore::run(backups, serving, term) => never,
        }
    })
}

struct Findings<'a>(&'a Backups);

impl Drop for Findings<'_> {
    fn drop(&mut self) {
        lock(&self.0.leading.key_checks).clear();
        *lock(&self.0.leading.surveyed) = None;
        *lock(&self.0.leading.tenant_restore) = None;
        *lock(&self.0.leading.hidden) = hidden::Hidden::default();
        lock(&self.0.leading.problems).clear();
        self.0.leading.shipped.send_replace(Shipped::default());
        for name in [BACKUP_LAG, BACKUP_TIME] {
            gauge!(name).set(0.0);
        }
    }
}
