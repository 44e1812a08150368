//! Wakes idle tenants in turn, so that their monitors probe their keys now and then.

use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::TenantId;
use coffer_proto::MANAGED_KEY;
use coffer_proto::internal::v1::TenantRecord;
use coffer_proto::v1::TenantState;
use coffer_replica::Serving;
use coffer_replica::jobs::{JobError, Jobs};
use coffer_replica::scheduler::{Rounds, Turn, Work, WorkKind};
use tokio::time::timeout;

use super::store;
use crate::Keys;

/// Probe intervals between two probes of an idle tenant: an hour by default.
const IDLE_INTERVALS: u32 = 120;

/// How long the first probe of a woken tenant may take, with its login.
const WAKE_TIMEOUT: Duration = Duration::from_secs(30);

/// Starts the job that wakes the idle tenants that have an alert, because only a probe ends such an alert. `interval` is the probe interval.
pub fn recheck_idle(jobs: &Jobs, keys: &Arc<Keys>, serving: &Arc<Serving>, interval: Duration) {
    let work = Waking::new(keys, serving, interval, |keys, tenant| {
        keys.tenants.alerts.lock().has_any(TenantId(tenant.id))
    });
    serving.scheduler.start(jobs, WorkKind::Recheck, work);
}

/// Starts the leader's job that wakes the idle tenants that have a customer key, so that their keys are rewrapped after a rotation.
pub(super) fn rewrap_idle(jobs: &Jobs, keys: &Arc<Keys>, serving: &Arc<Serving>, interval: Duration) {
    let work =
        Waking::new(keys, serving, interval, |_, tenant| tenant.key_version > 0 && tenant.key != MANAGED_KEY);
    serving.scheduler.start(jobs, WorkKind::Rewrap, work);
}

/// Wakes each idle tenant that `is_due` selects once in a round. The tenant's monitor then notices a rotation of the customer key, a
/// revocation, or the end of a revocation.
struct Waking {
    keys: Arc<Keys>,
    serving: Arc<Serving>,
    interval: Duration,
    is_due: fn(&Keys, &TenantRecord) -> bool,
    rounds: Rounds,
}

impl Waking {
    fn new(
        keys: &Arc<Keys>,
        serving: &Arc<Serving>,
        interval: Duration,
        is_due: fn(&Keys, &TenantRecord) -> bool,
    ) -> Self {
        Self { keys: keys.clone(), serving: serving.clone(), interval, is_due, rounds: Rounds::begin() }
    }
}

impl Work for Waking {
    type Target = TenantId;
    type Rest = ();

    fn interval(&self) -> Duration {
        self.interval
    }

    async fn list(&self) -> Result<Vec<TenantId>, JobError> {
        let records = store::read(&self.serving)?;
        let due =
            records.all().filter(|(tenant, _)| !store::is_gone(tenant) && (self.is_due)(&self.keys, tenant));
        let idle =
            due.map(|(tenant, _)| TenantId(tenant.id)).filter(|id| self.keys.tenants.get(*id).is_none());
        Ok(self.rounds.due(self.interval * IDLE_INTERVALS, idle.collect()))
    }

    async fn take_turn(&self, id: TenantId, (): ()) -> Result<Turn<()>, JobError> {
        let tenants = self.serving.engine.tenants();
        let mut changes = tenants.changes();
        tenants.want(id);
        let has_verdict = changes.wait_for(|()| tenants.status(id).key_state != TenantState::Opening);
        // The monitor goes on trying, and raises its own alerts.
        drop(timeout(WAKE_TIMEOUT, has_verdict).await);
        Ok(Turn::Done)
    }
}
