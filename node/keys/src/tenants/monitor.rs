//! The task that monitors one tenant's key on one member. It probes the key, locks and unlocks the tenant's databases, and
//! raises the key's alerts and audit events. On the leader, it also keeps the wrap under the customer key's newest version.

use std::sync::Arc;
use std::time::Duration;

use coffer_document::{DocumentError, ErrorCode};
use coffer_keyring::TenantKey;
use coffer_keyring::audit::{TENANT_GRANTED_AGAIN, TENANT_REVOKED};
use coffer_keyring::health::{PROBE_LIMIT, Verdict};
use coffer_keyring::kms::KmsError;
use coffer_proto::MANAGED_KEY;
use coffer_proto::internal::v1::TenantRecord;
use coffer_replica::Serving;
use coffer_replica::system_records::Expect;
use coffer_verdict::{Policy, TenantAccessState, TenantMachine};
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep_until, timeout};

use super::login::{Probe, TenantService};
use super::registry::AwakeTenant;
use super::rewrap::rewrap;
use super::unlock_queue::UnlockQueue;
use super::wake_queue::PLACE_TIMEOUT;
use super::{TENANT_PROBES, store};
use crate::Keys;
use crate::alerts::AlertKind;
use crate::cmk::verdict_name;

/// Longest text of a service that is kept: the reports of all tenants fit into one message.
const MAX_PROBLEM_BYTES: usize = 600;

/// A single failed probe raises no alert: among thousands of tenants, one always has a bad moment.
const FAILURES_FOR_ALERT: u32 = 2;

/// The monitor of one tenant's key.
pub(super) struct Monitor {
    keys: Arc<Keys>,
    serving: Arc<Serving>,
    tenant: Arc<AwakeTenant>,
    policy: Policy,
    machine: TenantMachine,
    /// The access state after the previous probe, so that only changes are audited.
    last_access_state: Option<TenantAccessState>,
    /// With the revision of the record that it was set up for.
    service: Option<(u64, TenantService)>,
    /// The customer key and the version of the tenant key that were last unwrapped.
    unwrapped: Option<(String, u32)>,
    /// Probes in a row that have failed without a denial.
    failures: u32,
    /// The running rewrap. It is a task of its own, because a slow rewrap must not delay the next probe.
    rewrapping: JoinSet<()>,
}

impl Monitor {
    pub(super) fn new(
        keys: Arc<Keys>,
        serving: Arc<Serving>,
        tenant: Arc<AwakeTenant>,
        policy: Policy,
    ) -> Self {
        Self {
            keys,
            serving,
            tenant,
            policy,
            machine: TenantMachine::new(policy),
            last_access_state: None,
            service: None,
            unwrapped: None,
            failures: 0,
            rewrapping: JoinSet::new(),
        }
    }

    /// Runs until the key is evicted. `place` is that of its first probe. Unlocking waits for its turn in `unlocks`, and delays no probe.
    pub(super) async fn run(mut self, place: OwnedSemaphorePermit, unlocks: Arc<UnlockQueue>) {
        let tenant = self.tenant.clone();
        let engine = self.serving.engine.clone();
        let probed = Notify::new();
        let leave_place = async {
            drop(timeout(PLACE_TIMEOUT, probed.notified()).await);
            drop(place);
            std::future::pending().await
        };
        let unlock = async {
            loop {
                tenant.unlock.notified().await;
                let wanted_before = engine.tenants().last_wanted(tenant.id);
                // A waiting request wants the key again whenever another tenant is unlocked, and the next review notifies.
                let needed = async {
                    while engine.tenants().last_wanted(tenant.id) == wanted_before {
                        tenant.unlock.notified().await;
                    }
                };
                let _turn = unlocks.turn(needed).await;
                let engine = engine.clone();
                let id = tenant.id;
                drop(spawn_blocking(move || engine.tenants().unlock(id)).await);
            }
        };
        let probe = async {
            let mut next = Instant::now();
            loop {
                tokio::select! {
                    biased;
                    () = tenant.probe.notified() => {}
                    () = sleep_until(next) => {}
                    // Between two probes, so that none takes the key again.
                    () = tenant.evict.notified() => if self.evict().await { return } else { continue },
                }
                let began = Instant::now();
                next = began + self.probe(began).await;
                probed.notify_one();
            }
        };
        // The first probe is due now, and a timer would wait for its next tick.
        tenant.probe.notify_one();
        tokio::select! { () = unlock => {} () = probe => {} () = leave_place => {} }
    }

    async fn evict(&self) -> bool {
        let engine = self.serving.engine.clone();
        let id = self.tenant.id;
        let Some(since) = std::time::Instant::now().checked_sub(self.policy.interval) else { return false };
        spawn_blocking(move || engine.tenants().evict(id, since)).await.unwrap_or(false)
    }

    /// Returns the time from its start to the next.
    async fn probe(&mut self, began: Instant) -> Duration {
        let (record, revision) = self.tenant.record.lock().clone();
        let obstacle = match record.key_version {
            _ if !self.serving.keyring.encryption_enabled() => "encryption is off on this member".to_owned(),
            0 if record.key.is_empty() => "no customer key was named for it yet".to_owned(),
            0 => self.make_first_key(record.clone(), revision).await,
            _ => return self.unwrap(&record, revision, began).await,
        };
        let why = format!(
            "the tenant {} has no usable key yet: `coffer tenant show` tells its operator why",
            record.name
        );
        self.lock(DocumentError::new(ErrorCode::TenantKeyUnavailable, why)).await;
        self.note(TenantAccessState::Unavailable, obstacle, 0);
        self.policy.interval / 2
    }

    /// Tries that on the leader. Returns what stands in the way, until the changed record brings the next probe.
    async fn make_first_key(&mut self, mut record: TenantRecord, revision: u64) -> String {
        if !self.serving.with_view(|raft| raft.leads()) {
            return "the leader has not been able to use its customer key yet".to_owned();
        }
        let now_ms = self.serving.now_ms();
        let wrapped =
            async { self.service(&record.clone(), revision)?.wrap_next(&mut record, None, now_ms).await };
        if let Err(error) = wrapped.await {
            return error.to_string();
        }
        let stored = store::put(&self.serving, &record, Expect::Revision(revision)).await;
        stored.err().map(|error| error.to_string()).unwrap_or_default()
    }

    async fn unwrap(&mut self, record: &TenantRecord, revision: u64, began: Instant) -> Duration {
        // A report can have waited for the probe before this one.
        let is_reported =
            self.tenant.status.lock().reported.is_some_and(|reported| began < reported + 2 * PROBE_LIMIT);
        let Probe { verdict, error, key, is_stale } = match self.service(record, revision) {
            Ok(service) => service.probe(record).await,
            Err(error) => Probe::failed(error),
        };
        if record.key != MANAGED_KEY {
            metrics::counter!(TENANT_PROBES, "verdict" => verdict_name(verdict)).increment(1);
        }
        let mut pause = self.machine.probed(verdict, is_reported);
        let key = key.filter(|_| {
            verdict != Verdict::Denied && !error.as_ref().is_some_and(KmsError::is_unexplained_refusal)
        });
        if key.is_some() {
            self.machine.unwrapped();
        }
        let access_state = self.machine.access_state();
        match key.filter(|_| access_state == TenantAccessState::Granted).map(|key| self.take_key(record, key))
        {
            Some(true) if is_stale => self.start_rewrap(record, revision),
            Some(true) => {}
            Some(false) => pause = pause.min(self.policy.retry_min),
            None if access_state == TenantAccessState::Granted => {}
            None => {
                self.rewrapping.abort_all();
                self.lock(refusal(
                    &record.name,
                    access_state,
                    error.as_ref().map_or("", |error| &error.code),
                ))
                .await;
            }
        }
        let problem = error.as_ref().map(ToString::to_string).unwrap_or_default();
        self.audit(&record.name, access_state, &problem);
        self.set_alerts(&record.name, verdict, error.as_ref());
        let denied_version = if self.machine.has_confirmed() { record.key_version } else { 0 };
        self.note(access_state, problem, denied_version);
        pause
    }

    /// Hands the key to the engine. Returns false if the engine can't take it yet.
    fn take_key(&mut self, record: &TenantRecord, key: TenantKey) -> bool {
        let sealing = match self.unwrapped.replace((record.key.clone(), key.version())) {
            // After a plain rotation, the new version encrypts only from the next probe on, when all members have it.
            Some((customer_key, version)) if customer_key == record.key => version.min(key.version()),
            _ => key.version(),
        };
        let is_taken = self.serving.engine.tenants().take_key(key, sealing);
        if is_taken {
            self.tenant.status.lock().lingered = None;
        }
        self.tenant.unlock.notify_one();
        is_taken
    }

    /// A rewrap that fails is started again after the next probe.
    fn start_rewrap(&mut self, record: &TenantRecord, revision: u64) {
        self.rewrapping.try_join_next();
        // Each rewrap causes a probe, so a service that names a new version every time could otherwise flood the log.
        let is_due = Duration::from_millis(self.serving.now_ms().abs_diff(record.rewrapped_ms))
            >= self.policy.interval;
        if !is_due || !self.rewrapping.is_empty() || !self.serving.with_view(|raft| raft.leads()) {
            return;
        }
        let keys = self.keys.clone();
        let serving = self.serving.clone();
        let record = record.clone();
        self.rewrapping.spawn(async move {
            if let Err(error) = rewrap(&keys, &serving, &record, revision).await {
                tracing::warn!(tenant = record.name, error, "can't rewrap a tenant's key; retrying");
            }
        });
    }

    /// Records a change of the tenant's access state.
    fn audit(&self, tenant: &str, access_state: TenantAccessState, problem: &str) {
        // The alert remembers a revocation while the tenant is idle.
        let was_revoked = self.keys.tenants.alerts.lock().has(AlertKind::TenantRevoked, self.tenant.id);
        let before = self.last_access_state.or(was_revoked.then_some(TenantAccessState::Revoked));
        if before == Some(access_state) {
            return;
        }
        let detail = match access_state {
            TenantAccessState::Granted if was_revoked => TENANT_GRANTED_AGAIN.to_owned(),
            TenantAccessState::Granted => "this member has its key".to_owned(),
            TenantAccessState::Revoked => format!("{TENANT_REVOKED}: {problem}"),
            TenantAccessState::Unavailable => format!("locked, because its key can't be reached: {problem}"),
        };
        tracing::info!(tenant, detail, "access to a tenant's key has changed");
        // Otherwise every start would write a line for each tenant.
        if before.is_some() || access_state != TenantAccessState::Granted {
            store::audit(&self.keys, tenant, detail);
        }
    }

    fn set_alerts(&mut self, tenant: &str, verdict: Verdict, error: Option<&KmsError>) {
        let mut alerts = self.keys.tenants.alerts.lock();
        let mut set = |kind, text| alerts.set(kind, self.tenant.id, tenant, text);
        // Only a grant ends an alert: an outage says nothing about an earlier denial or refusal.
        if verdict == Verdict::Accessible {
            set(AlertKind::TenantRevoked, None);
            set(AlertKind::TenantKeyRefused, None);
        }
        let Some(error) = error else {
            self.failures = 0;
            return set(AlertKind::TenantKeyFailing, None);
        };
        let text = |what: &str| {
            Some(format!("the key of the tenant {tenant} {what}: {}", error.without_request_id()))
        };
        if self.machine.access_state() == TenantAccessState::Revoked {
            set(AlertKind::TenantRevoked, text("is revoked"));
        } else if error.is_unexplained_refusal() {
            set(AlertKind::TenantKeyRefused, text("is refused for an unknown reason"));
        } else if verdict != Verdict::Denied {
            self.failures = self.failures.saturating_add(1);
            if self.failures >= FAILURES_FOR_ALERT {
                set(AlertKind::TenantKeyFailing, text("fails its probes"));
            }
        }
    }

    fn service(&mut self, record: &TenantRecord, revision: u64) -> Result<&TenantService, KmsError> {
        let known = self.service.take().filter(|(of, _)| *of == revision).map(|(_, service)| service);
        let service = known.map_or_else(|| TenantService::new(&self.keys, record), Ok)?;
        Ok(&self.service.insert((revision, service)).1)
    }

    async fn lock(&self, refusal: DocumentError) {
        self.tenant.status.lock().lingered.get_or_insert(0);
        // First, because a disk that hangs would keep the engine from announcing anything.
        self.request_review();
        let engine = self.serving.engine.clone();
        let id = self.tenant.id;
        drop(spawn_blocking(move || engine.tenants().lock(id, refusal)).await);
    }

    fn note(&mut self, access_state: TenantAccessState, mut problem: String, denied_version: u32) {
        problem.truncate(problem.floor_char_boundary(MAX_PROBLEM_BYTES));
        self.last_access_state = Some(access_state);
        let mut status = self.tenant.status.lock();
        status.problem = problem;
        status.denied_version = denied_version;
        status.probed_ms = self.serving.now_ms();
        self.request_review();
    }

    fn request_review(&self) {
        self.serving.engine.tenants().changed().add(self.tenant.id);
    }
}

/// The error that applications get. It has the service's code, but not its text, which can name accounts and hosts.
fn refusal(tenant: &str, access_state: TenantAccessState, service_code: &str) -> DocumentError {
    let (code, what, until) = match access_state {
        TenantAccessState::Revoked => {
            (ErrorCode::TenantKeyRevoked, "is revoked", "the key's owner allows its use again")
        }
        _ => (ErrorCode::TenantKeyUnavailable, "can't be reached", "its key service answers this member"),
    };
    let message = format!(
        "the key of the tenant {tenant} {what} ({service_code}): its databases are locked until {until}. If this repeats a \
         write, the first try may have taken effect"
    );
    DocumentError::new(code, message)
}
