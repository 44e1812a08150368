//! Keeps a monitor for each awake tenant, and acts on changes of the tenants' states.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::TenantId;
use coffer_proto::v1::TenantState;
use coffer_replica::Serving;
use coffer_replica::jobs::{Job, Next};
use coffer_verdict::Policy;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::alerts::listed;
use super::lingering_key;
use super::opening::OpeningTenants;
use super::peer_news::PeerListener;
use super::registry::AwakeTenant;
use super::report::{concerns_peers, of_member, status};
use super::roster::Roster;
use crate::Keys;
use crate::alerts::AlertKind;

/// The shortest time between two reviews. Only tenants that have changed, or are not settled, are reviewed.
const REVIEW_INTERVAL: Duration = Duration::from_millis(250);

/// Starts the jobs that keep a monitor for each awake tenant, and that exchange news of tenants' keys with the peers. The monitors end
/// with these jobs.
pub fn start_supervision(keys: &Arc<Keys>, serving: &Arc<Serving>, policy: Policy) {
    let jobs = keys.member.runner().serving();
    let needs_update = Arc::new(Notify::new());
    let job = Job::new("tenant_monitors")
        .wake_on(serving.engine.system().changes())
        .wake_when(needs_update.clone(), |notify| Box::pin(notify.notified()))
        .wake_when(serving.clone(), |serving| Box::pin(serving.engine.tenants().wanted().added()))
        .wake_when(serving.clone(), |serving| Box::pin(serving.engine.tenants().changed().added()));
    let supervisor = Supervisor {
        keys: keys.clone(),
        serving: serving.clone(),
        roster: Roster::new(keys.clone(), serving.clone(), policy, needs_update),
        reviews: Reviews::default(),
        next_review: Instant::now(),
    };
    jobs.start(job, supervisor, |supervisor| Box::pin(async { Ok(supervisor.step()) }));
    let listener = PeerListener::new(keys.clone(), serving.clone(), policy);
    jobs.start(Job::new("tenant_peer_news"), listener, |listener| Box::pin(listener.step()));
}

struct Supervisor {
    keys: Arc<Keys>,
    serving: Arc<Serving>,
    roster: Roster,
    reviews: Reviews,
    next_review: Instant,
}

impl Supervisor {
    /// Starts and ends the monitors as the records change and as tenants are needed, and reviews the tenants that the engine announces.
    fn step(&mut self) -> Next {
        self.roster.update();
        if self.has_review_work() && Instant::now() >= self.next_review {
            self.keys.tenants.alerts.lock().retain(|id| self.roster.knows(id));
            self.reviews.run(&self.keys, &self.serving);
            self.roster.evict_idle();
            self.next_review = Instant::now() + REVIEW_INTERVAL;
        }
        match self.has_review_work() {
            true => Next::After(self.next_review.saturating_duration_since(Instant::now())),
            false => Next::OnWake,
        }
    }

    fn has_review_work(&self) -> bool {
        !self.serving.engine.tenants().changed().is_empty()
            || self.reviews.have_work()
            || self.roster.is_crowded()
    }
}

/// What one review leaves for the next review.
#[derive(Default)]
struct Reviews {
    /// The tenants whose state can change without an announcement, such as when the last holder of a key ends.
    unsettled: BTreeSet<TenantId>,
    /// The tenants that are being opened, whose state can change without an announcement too. After a crash or a copy, all
    /// tenants can be among these for minutes.
    opening: OpeningTenants,
    /// The awake tenants whose key this member lacks, with their names.
    locked: BTreeMap<TenantId, String>,
}

impl Reviews {
    fn have_work(&self) -> bool {
        !self.unsettled.is_empty() || !self.opening.is_empty()
    }

    /// Unlocks what can be unlocked, and sets the alerts.
    fn run(&mut self, keys: &Keys, serving: &Serving) {
        let mut due = serving.engine.tenants().changed().take();
        due.append(&mut self.unsettled);
        due.extend(self.opening.due(|id| serving.engine.tenants().last_wanted(id)));
        for id in due {
            self.opening.remove(id);
            self.locked.remove(&id);
            if let Some(tenant) = keys.tenants.get(id) {
                self.review(keys, serving, &tenant);
            } else {
                keys.tenants.unwell.lock().remove(&id);
            }
        }
        let locked = listed(self.locked.values().cloned().collect());
        keys.alerts.set(
            AlertKind::TenantLocked,
            "",
            locked.map(|names| format!("tenants without their key: {names}")),
        );
        keys.tenants.alerts.lock().publish(&keys.alerts);
    }

    fn review(&mut self, keys: &Keys, serving: &Serving, tenant: &AwakeTenant) {
        let name = tenant.name();
        let last_wanted = serving.engine.tenants().last_wanted(tenant.id);
        let status = status(serving, tenant);
        let is_opening = status.state() == TenantState::Opening;
        let has_key = status.key_version.is_some();
        if has_key && (status.locked > 0 || status.converting > 0) {
            tenant.unlock.notify_one();
        }
        if matches!(status.key_state, TenantState::Revoked | TenantState::Unavailable) {
            self.locked.insert(tenant.id, name.clone());
        }
        if is_opening {
            self.opening.add(tenant.id, last_wanted);
        } else if !status.is_settled() {
            self.unsettled.insert(tenant.id);
        }
        let is_key_lingering = tenant.status.lock().is_key_lingering;
        let mut stuck = Vec::from_iter(is_key_lingering.then(|| lingering_key::describe(tenant)));
        stuck.extend(status.damage.is_some().then(|| format!("a database of {name} is damaged")));
        let report = of_member(keys, serving, tenant, status);
        match concerns_peers(&report) {
            true => keys.tenants.unwell.lock().insert(tenant.id),
            false => keys.tenants.unwell.lock().remove(&tenant.id),
        };
        stuck.extend(report.is_full.then(|| format!("the backlog of {name} is full")));
        // A database that is being opened may turn out to be damaged again.
        if !stuck.is_empty() || !is_opening {
            keys.tenants.alerts.lock().set(AlertKind::TenantStuck, tenant.id, &name, listed(stuck));
        }
    }
}
