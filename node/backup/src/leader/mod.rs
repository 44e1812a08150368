//! The background jobs for backups that run only on the leader, and the state that these jobs share. The jobs end with the
//! leader's term.

mod alerts;
mod coordinate;
pub(crate) mod delays;
pub(crate) mod deletions;
mod expire;
mod hidden;
pub(crate) mod needed_keys;
pub(crate) mod schedule;
mod ship;
mod standby;
pub(crate) mod survey;
pub(crate) mod tenant_wraps;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_keyring::kms::KeyName;
use coffer_keys::rotation::ordered_encryption;
use coffer_proto::v1::{BackupCheck, TenantRestore};
use coffer_replica::jobs::{Job, Jobs};
use coffer_replica::{Deadline, ServiceError, Serving};
use metrics::gauge;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::timeout_at;

use crate::backups::{Backups, lock};
use crate::error::{Result, refuse};

/// The leader's gauge for the age of the oldest write that may not be in the backup store yet.
pub const BACKUP_LAG: &str = "coffer_backup_lag_seconds";

/// The leader's gauge for the time of the newest backup, in seconds since 1970.
pub const BACKUP_TIME: &str = "coffer_backup_newest_timestamp_seconds";

/// The pause before a failed shipment of the log, or a failed step of the coordinator, is retried.
const RETRY: Duration = Duration::from_secs(1);

/// How long a step may work on the stores, which can have millions of objects, before the step counts as stuck.
const STEP_LIMIT: Duration = Duration::from_hours(1);

/// How long work that consists of many steps holds the lock on the stores, before other work gets its turn.
pub(crate) const MAX_LOCK_TIME: Duration = Duration::from_secs(2);

/// The leader's in-memory state for backups. Unlike the backup record, this state is not replicated.
#[derive(Default)]
pub(crate) struct Leading {
    /// How far the log has been shipped to all open chains.
    pub(crate) shipped: watch::Sender<Shipped>,
    /// The latest request of [`Backups::ship_now`]: all writes acknowledged before this instant are to be
    /// shipped at once.
    wanted: watch::Sender<Option<Instant>>,
    /// Since when scheduled full backups have become incremental ones because no chain can be created, and the latest reason.
    chain_problem: Mutex<Option<(Instant, String)>>,
    /// How many bytes the running backup or restore test has read.
    pub(crate) read_bytes: Mutex<u64>,
    /// The progress of the restore of a tenant.
    pub(crate) tenant_restore: Mutex<Option<TenantRestore>>,
    /// Wakes the `survey` job, which checks the stores and deletes expired backups.
    pub(crate) survey: Notify,
    /// Wakes the `needed_keys` job, which checks the customer keys that backups need.
    pub(crate) try_keys: Notify,
    /// The result of the last check of each customer key, by the key's name. `keys_tried` is notified after
    /// each round of checks.
    pub(crate) key_checks: Mutex<BTreeMap<String, BackupCheck>>,
    pub(crate) keys_tried: Notify,
    /// The result of the last survey of the stores.
    pub(crate) surveyed: Mutex<Option<BackupCheck>>,
    /// The result of the last full scan for deleted or overwritten objects. `look_for_hidden` requests a new
    /// full scan.
    pub(crate) hidden: Mutex<hidden::Hidden>,
    pub(crate) look_for_hidden: watch::Sender<()>,
    /// The lock on the backup stores. A task holds the lock while it changes the store settings, or lists,
    /// deletes, rewraps or shreds chains. Long work releases the lock between its batches, and the lock is fair.
    pub(crate) turn: Arc<tokio::sync::Mutex<()>>,
}

/// How far the log has been shipped to all open chains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Shipped {
    pub(crate) index: u64,
    pub(crate) until_ms: i64,
    /// The store has every write that was acknowledged before this instant. `until_ms` can't serve this
    /// purpose: `until_ms` never decreases, so it stays in the future after a clock was ahead.
    complete_at: Option<Instant>,
    /// The first log index of the segment that was shipped last; the lowest such index if several chains are
    /// open.
    last_segment: u64,
    /// Whether the last shipment has failed because the store is busy or unreachable.
    has_outage: bool,
}

impl Leading {
    /// Whether the log can't be shipped because the store is busy or unreachable.
    pub(crate) fn has_outage(&self) -> bool {
        self.shipped.borrow().has_outage
    }
}

impl Backups {
    /// Waits until everything that was acknowledged before this call is in the store.
    pub(crate) async fn ship_now(&self, deadline: &Deadline) -> Result<Shipped> {
        // Add a millisecond, so that the time in the segment's name is also later than this call.
        let wanted = Some(Instant::now() + Duration::from_millis(1));
        let mut shipped = self.leading.shipped.subscribe();
        self.leading.wanted.send_modify(|latest| *latest = wanted.max(*latest));
        if let Ok(Ok(shipped)) =
            timeout_at(deadline.at(), shipped.wait_for(|shipped| shipped.complete_at >= wanted)).await
        {
            return Ok(*shipped);
        }
        Err(match delays::all(self).next() {
            Some(delay) => refuse(format!("the log can't be shipped: {} (CK0080)", delay.text)),
            None => ServiceError::Deadline("the log was shipped").into(),
        })
    }
}

/// Whether new backups must be encrypted. A request to enable encryption counts at once, so that no
/// unencrypted backup is taken while the members are still encrypting their data.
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

/// Starts the background jobs of the leader of `term`. Drop the returned guard when the jobs have ended. The guard clears their results, so that
/// a later term doesn't report stale checks.
#[must_use]
pub fn lead(jobs: &Jobs, backups: &Arc<Backups>, serving: &Arc<Serving>, term: u64) -> impl Send + use<> {
    coordinate::start(jobs, backups, serving, term);
    ship::start(jobs, backups, serving);
    survey::start(jobs, backups, serving);
    hidden::start(jobs, backups, serving);
    needed_keys::start(jobs, backups, serving);
    standby::start(jobs, backups, serving);
    tenant_wraps::start(jobs, backups, serving);
    deletions::start(jobs, backups, serving);
    crate::tenant_restore::start(jobs, backups, serving, term);
    ResetOnDrop(backups.clone())
}

/// Describes a job whose steps work on the stores.
fn store_job(name: &str) -> Job {
    Job::new(name).stuck_after(STEP_LIMIT)
}

/// A guard that clears the leader's check results, problems, shipping position and gauges when dropped.
struct ResetOnDrop(Arc<Backups>);

impl Drop for ResetOnDrop {
    fn drop(&mut self) {
        lock(&self.0.leading.key_checks).clear();
        *lock(&self.0.leading.surveyed) = None;
        *lock(&self.0.leading.tenant_restore) = None;
        *lock(&self.0.leading.hidden) = hidden::Hidden::default();
        *lock(&self.0.leading.chain_problem) = None;
        self.0.leading.shipped.send_replace(Shipped::default());
        for name in [BACKUP_LAG, BACKUP_TIME] {
            gauge!(name).set(0.0);
        }
    }
}
