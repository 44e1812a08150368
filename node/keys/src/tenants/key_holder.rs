//! Gives a tenant's key to the engine or takes the key away, and makes the result known: in the tenant's status, in alerts
//! and in the audit log.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use coffer_document::{DocumentError, ErrorCode};
use coffer_keyring::TenantKey;
use coffer_keyring::audit::{TENANT_GRANTED_AGAIN, TENANT_REVOKED};
use coffer_keyring::health::Verdict;
use coffer_keyring::kms::KmsError;
use coffer_proto::internal::v1::TenantRecord;
use coffer_replica::Serving;
use coffer_verdict::{Lock, Policy};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::registry::{AwakeTenant, OwnDenial};
use super::store;
use crate::Keys;
use crate::alerts::AlertKind;

/// The longest text of a key service that a status keeps, so that the reports of all tenants fit into one message.
const MAX_PROBLEM_BYTES: usize = 600;

/// How many failed probes in a row raise an alert. Among thousands of tenants, one always has a single bad moment.
const FAILURES_FOR_ALERT: u32 = 2;

/// How long a monitor waits for the eviction of its key, which waits for apply and so for the disk.
const EVICTION_LIMIT: Duration = Duration::from_secs(1);

/// What the last attempt to get a tenant's key has found.
pub(super) struct ProbeResult {
    pub(super) verdict: Verdict,
    /// What is wrong. An expired key has an error although the key is accessible.
    pub(super) error: Option<KmsError>,
    /// How many probes have failed without a denial since the last one that had no error.
    pub(super) failures: u32,
}

impl ProbeResult {
    /// The result of an attempt without any problem.
    pub(super) const GRANTED: Self = Self { verdict: Verdict::Accessible, error: None, failures: 0 };

    /// Creates the result for a record whose key can't be used. No retry changes that, so the alert is raised at once.
    pub(super) fn of_unusable_record(error: KmsError) -> Self {
        Self { verdict: Verdict::Misconfigured, error: Some(error), failures: FAILURES_FOR_ALERT }
    }
}

/// The access to a tenant's key that the status and the audit log have last shown.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Granted,
    Locked(Lock),
}

impl From<Option<Lock>> for Access {
    fn from(lock: Option<Lock>) -> Self {
        lock.map_or(Self::Granted, Self::Locked)
    }
}

/// Controls whether this member has one tenant's key.
pub(super) struct KeyHolder {
    pub(super) keys: Arc<Keys>,
    pub(super) serving: Arc<Serving>,
    pub(super) tenant: Arc<AwakeTenant>,
    pub(super) policy: Policy,
    /// `None` before the first attempt to get the key.
    access: Option<Access>,
    /// The customer key and the version of the tenant key that the engine got last.
    taken: Option<(String, u32)>,
    /// The last eviction for which the monitor has stopped waiting.
    slow_eviction: Option<JoinHandle<bool>>,
}

impl KeyHolder {
    pub(super) fn new(
        keys: Arc<Keys>,
        serving: Arc<Serving>,
        tenant: Arc<AwakeTenant>,
        policy: Policy,
    ) -> Self {
        Self { keys, serving, tenant, policy, access: None, taken: None, slow_eviction: None }
    }

    pub(super) fn is_granted(&self) -> bool {
        self.access == Some(Access::Granted)
    }

    pub(super) fn is_revoked(&self) -> bool {
        self.access == Some(Access::Locked(Lock::Revoked))
    }

    /// Hands the key to the engine. Returns after how long the engine must get the key again, if it must.
    pub(super) fn take_key(&mut self, record: &TenantRecord, key: TenantKey) -> Option<Duration> {
        let newest = key.version();
        let encrypting = match self.taken.replace((record.key.clone(), newest)) {
            // After a plain rotation, the new version encrypts only from the next probe on, when all members have it.
            Some((customer_key, version)) if customer_key == record.key => version.min(newest),
            _ => newest,
        };
        let is_taken = self.serving.engine.tenants().take_key(key, encrypting);
        self.tenant.unlock.notify_one();
        match is_taken {
            true => (encrypting < newest).then_some(self.policy.interval),
            // The engine is still ending the work that held the key before the last lock.
            false => Some(self.policy.retry_min),
        }
    }

    /// Takes the key away from the engine. The error that applications then get has the service's code, but not the
    /// service's text, which can name accounts and hosts.
    pub(super) fn lock(&self, tenant: &str, lock: Lock, result: &ProbeResult) {
        let (code, what, until) = match lock {
            Lock::Revoked => {
                (ErrorCode::TenantKeyRevoked, "is revoked", "the key's owner allows its use again")
            }
            Lock::Unavailable => {
                (ErrorCode::TenantKeyUnavailable, "can't be reached", "its key service answers this member")
            }
        };
        let service_code = result.error.as_ref().map_or("", |error| &error.code);
        let message = format!(
            "the key of the tenant {tenant} {what} ({service_code}): its databases are locked until {until}. If this repeats a \
             write, the first try may have taken effect"
        );
        self.refuse_requests(DocumentError::new(code, message));
    }

    /// Has the engine answer the tenant's requests with `refusal` from now on, and starts to take the key away from the engine. The
    /// monitor doesn't wait for the databases to close, because it must report the denial even while the disk hangs.
    pub(super) fn refuse_requests(&self, refusal: DocumentError) {
        let engine = self.serving.engine.clone();
        let id = self.tenant.id;
        if engine.tenants().begin_lock(id, refusal.clone()) {
            self.keys.access.member_runtime().spawn_blocking(move || engine.tenants().lock(id, refusal));
        }
        self.tenant.is_locking.notify_one();
    }

    /// Evicts the key from memory, and breaks. Continues if the key is in use, or was wanted within the last interval, or if the
    /// eviction takes long.
    pub(super) async fn evict(&mut self) -> ControlFlow<()> {
        // On a hung disk, every further attempt would occupy another thread.
        if self.slow_eviction.as_ref().is_some_and(|eviction| !eviction.is_finished()) {
            return ControlFlow::Continue(());
        }
        let engine = self.serving.engine.clone();
        let tenant = self.tenant.clone();
        let since = std::time::Instant::now().checked_sub(self.policy.interval);
        let mut eviction = self.keys.access.member_runtime().spawn_blocking(move || {
            let is_evicted = since.is_some_and(|since| engine.tenants().evict(tenant.id, since));
            // A monitor that has stopped waiting goes on, and must then fetch the key again.
            if is_evicted {
                tenant.probe.notify_one();
            }
            is_evicted
        });
        match timeout(EVICTION_LIMIT, &mut eviction).await {
            Ok(Ok(true)) => return ControlFlow::Break(()),
            Ok(_) => {}
            Err(_) => self.slow_eviction = Some(eviction),
        }
        ControlFlow::Continue(())
    }

    /// Updates the audit log, the alerts and the status. `lock` is `None` if the member may have the key, and `denial` is
    /// what the member reports to its peers.
    pub(super) fn publish(
        &mut self,
        record: &TenantRecord,
        lock: Option<Lock>,
        result: &ProbeResult,
        denial: Option<OwnDenial>,
    ) {
        let problem = result.error.as_ref().map(ToString::to_string).unwrap_or_default();
        self.audit_change(&record.name, lock.into(), &problem);
        self.set_alerts(&record.name, lock, result);
        self.set_status(lock, problem, denial);
    }

    /// Writes a line to the audit log if the access to the key has changed.
    fn audit_change(&self, tenant: &str, access: Access, problem: &str) {
        // The alert remembers a revocation while the tenant is idle.
        let was_revoked = self.keys.tenants.alerts.lock().has(AlertKind::TenantRevoked, self.tenant.id);
        let before = self.access.or(was_revoked.then_some(Access::Locked(Lock::Revoked)));
        if before == Some(access) {
            return;
        }
        let detail = match access {
            Access::Granted if was_revoked => TENANT_GRANTED_AGAIN.to_owned(),
            Access::Granted => "this member has its key".to_owned(),
            Access::Locked(Lock::Revoked) => format!("{TENANT_REVOKED}: {problem}"),
            Access::Locked(Lock::Unavailable) => {
                format!("locked, because its key can't be reached: {problem}")
            }
        };
        tracing::info!(tenant, detail, "access to a tenant's key has changed");
        // The first grant is not audited, or every start would write a line for each tenant.
        if before.is_some() || access != Access::Granted {
            store::audit(&self.keys, tenant, detail);
        }
    }

    fn set_alerts(&self, tenant: &str, lock: Option<Lock>, result: &ProbeResult) {
        let mut alerts = self.keys.tenants.alerts.lock();
        let mut set = |kind, text| alerts.set(kind, self.tenant.id, tenant, text);
        // Only a grant ends an alert: an outage says nothing about an earlier denial or refusal.
        if result.verdict == Verdict::Accessible && lock.is_none() {
            set(AlertKind::TenantRevoked, None);
            set(AlertKind::TenantKeyRefused, None);
        }
        let Some(error) = &result.error else { return set(AlertKind::TenantKeyFailing, None) };
        let text = |what: &str| {
            Some(format!("the key of the tenant {tenant} {what}: {}", error.without_request_id()))
        };
        if lock == Some(Lock::Revoked) {
            set(AlertKind::TenantRevoked, text("is revoked"));
        } else if error.is_unexplained_refusal() {
            set(AlertKind::TenantKeyRefused, text("is refused for an unknown reason"));
        } else if result.verdict != Verdict::Denied && result.failures >= FAILURES_FOR_ALERT {
            set(AlertKind::TenantKeyFailing, text("fails its probes"));
        }
    }

    /// Sets the status that `coffer tenant show` and the peers read.
    pub(super) fn set_status(&mut self, lock: Option<Lock>, mut problem: String, denial: Option<OwnDenial>) {
        problem.truncate(problem.floor_char_boundary(MAX_PROBLEM_BYTES));
        self.access = Some(lock.into());
        let mut status = self.tenant.status.lock();
        status.problem = problem;
        status.denial = denial;
        status.probed_ms = self.serving.now_ms();
        self.request_review();
        self.tenant.has_status.notify_one();
    }

    fn request_review(&self) {
        self.serving.engine.tenants().changed().add(self.tenant.id);
    }
}
