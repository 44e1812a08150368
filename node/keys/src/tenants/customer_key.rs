//! A tenant's side of the [monitor](crate::monitor): the wrap is in the tenant's record, and a confirmed denial locks the
//! tenant. On the leader, this module also keeps the wrap under the customer key's newest version.
//!
//! With the default options, the longest time from a denial by the key service to the lock on all members is under a
//! minute. The worst case is a denial directly after the last probe of a member that then fails, while another member is
//! cut off from the service:
//!
//! ```text
//! 30 s  health.interval: the failed member's next probe is due
//!  4 s  Policy::peer_grace: a member misses the news of that probe, probes by itself, and is denied
//! 15 s  health.confirm: two more probes start, 7.5 s apart
//!  5 s  PROBE_LIMIT: the last of them answers
//!  2 s  PEER_INTERVAL: the member that is cut off hears of the confirmed denial, and locks the tenant
//! ```

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::TenantKey;
use coffer_keyring::health::{Describe, ProbeOutcome, Verdict};
use coffer_keyring::kms::{KeyName, KmsError, KmsErrorClass, Region, help_codes};
use coffer_proto::internal::v1::TenantRecord;
use coffer_verdict::{AccessState, Decision, Event, Lock, Machine, Observation, WatchedKey};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::TENANT_PROBES;
use super::key_holder::{KeyHolder, ProbeResult};
use super::key_task::customer_key;
use super::login::TenantService;
use super::peer_news::{PeerDenial, PeerNews};
use super::registry::OwnDenial;
use super::rewrap::rewrap;
use crate::cmk::verdict_name;
use crate::monitor::{KeyUser, Probe, ProbePace, since, sleep_until_some};

/// Why the monitor of a tenant's key ends.
pub(super) enum End {
    /// The tenant is idle, and its key has left the memory.
    Evicted,
    /// The tenant's record no longer has a wrap under a customer key.
    NoCustomerKey,
}

/// What concerns the monitor of a tenant's key, besides its probes.
pub(super) enum Signal {
    /// The record has changed, an operator tests the key, or the engine must get the key again.
    Probe,
    /// A peer has reported a denial, or has shared a successful probe.
    PeerNews,
    /// The member has too many tenants awake.
    Evict,
}

/// A probe whose result the state machine has yet to decide on.
struct NewProbe {
    asked: Instant,
    /// The tenant's key, if the service has unwrapped the key and has refused no call.
    key: Option<TenantKey>,
    /// Whether the customer key may have a newer version than the one that made the wrap.
    is_stale: bool,
}

/// One tenant on this member, as the user of its customer key.
pub(super) struct TenantKeyUser<'a> {
    holder: &'a mut KeyHolder,
    /// The customer key in `record`.
    cmk: KeyName,
    /// The tenant's record, as the state machine knows it.
    record: Arc<TenantRecord>,
    revision: u64,
    /// The revision of the record for which the last probe was started.
    probed_revision: u64,
    /// The client for the tenant's key service, which is set up anew when the key or the login changes.
    service: Option<Arc<TenantService>>,
    /// Whether `service` refuses public addresses.
    is_service_private: bool,
    describe: Describe,
    last_result: ProbeResult,
    new_probe: Option<NewProbe>,
    /// The start of this member's last successful probe.
    granted_at: Option<Instant>,
    /// The end of this member's last denied probe.
    denied_at: Option<Instant>,
    /// The last report of a peer that the state machine got, and when.
    last_report: Option<(PeerDenial, Instant)>,
    /// When the engine must get the key again, whatever the state machine's schedule says.
    retake_at: Option<Instant>,
    /// The running rewrap. A rewrap is a task of its own, because a slow rewrap must not delay the next probe.
    rewrapping: JoinSet<()>,
}

impl<'a> TenantKeyUser<'a> {
    pub(super) fn new(holder: &'a mut KeyHolder, cmk: KeyName, record: TenantRecord, revision: u64) -> Self {
        Self {
            holder,
            cmk,
            record: Arc::new(record),
            revision,
            probed_revision: revision,
            service: None,
            is_service_private: false,
            describe: Describe::Always,
            last_result: ProbeResult::GRANTED,
            new_probe: None,
            granted_at: None,
            denied_at: None,
            last_report: None,
            retake_at: None,
            rewrapping: JoinSet::new(),
        }
    }

    /// Reads the tenant's current record, and has its key probed now.
    fn reread_record(&mut self) -> ControlFlow<End, Vec<Event>> {
        let (record, revision) = self.holder.tenant.record.lock().clone();
        let Some(cmk) = customer_key(&record) else { return ControlFlow::Break(End::NoCustomerKey) };
        // The client is kept if possible. During an outage of the login, only its session can still show a revocation.
        if !TenantService::is_same_for(&self.record, &record) {
            self.service = None;
            self.describe = Describe::Always;
        }
        self.record = Arc::new(record);
        self.revision = revision;
        if cmk == self.cmk {
            return ControlFlow::Continue(vec![Event::ProbeNow]);
        }
        self.cmk = cmk.clone();
        self.last_report = None;
        // The state machine probes a new key at once.
        ControlFlow::Continue(vec![Event::Watch(WatchedKey::in_own_region(cmk))])
    }

    /// Turns what peers have said since the last call into events.
    fn read_peer_news(&mut self, origin: Instant) -> Vec<Event> {
        let PeerNews { denials, granted } = std::mem::take(&mut *self.holder.tenant.peer_news.lock());
        let mut events =
            Vec::from_iter(granted.map(|asked| Event::PeerGranted { asked: since(origin, asked) }));
        // Peers repeat a report every few seconds, and each report causes a probe. So a repeated report counts only once in
        // an interval.
        let is_news = |denial: &PeerDenial| {
            self.last_report.is_none_or(|(last, at)| {
                (denial.is_confirmed && !last.is_confirmed) || at.elapsed() >= self.holder.policy.interval
            })
        };
        // A peer that is cut off keeps reporting its last denial, although the owner may have granted access again since.
        let is_current =
            |denial: &PeerDenial| self.granted_at.is_none_or(|granted_at| granted_at <= denial.denied_at);
        let denial = denials.into_values().filter(is_current).max_by_key(|denial| denial.is_confirmed);
        if let Some(denial) = denial.filter(is_news) {
            self.last_report = Some((denial, Instant::now()));
            let region = self.cmk.region().clone();
            events.push(Event::Reported { by: denial.by, region, confirmed: denial.is_confirmed });
        }
        events
    }

    fn service(&mut self) -> Result<Arc<TenantService>, KmsError> {
        let keys = &self.holder.keys;
        let is_private = keys.access.requires_private_network();
        if let Some(service) = self.service.as_ref().filter(|_| self.is_service_private == is_private) {
            return Ok(service.clone());
        }
        let service = Arc::new(TenantService::on_network(keys, &self.record, is_private)?);
        self.is_service_private = is_private;
        Ok(self.service.insert(service).clone())
    }

    /// Gives the engine the key that a probe has unwrapped, and then rewraps the key or shares the probe with the peers.
    fn use_key(&mut self, NewProbe { asked, key, is_stale }: NewProbe) {
        let Some(key) = key else { return };
        self.retake_at = self.holder.take_key(&self.record, key).map(|pause| Instant::now() + pause);
        if is_stale {
            self.start_rewrap();
        } else if self.last_result.error.is_none() {
            // A probe that has found any problem is not shared. All members then probe, including the leader, which alone
            // can rewrap.
            self.holder.keys.tenants.shared_probes.add(self.holder.tenant.id, self.probed_revision, asked);
        }
    }

    /// Starts a rewrap on the leader. A rewrap that fails is started again after the next probe.
    fn start_rewrap(&mut self) {
        self.rewrapping.try_join_next();
        let KeyHolder { keys, serving, policy, .. } = &*self.holder;
        // Each rewrap causes a probe, so a service that names a new version every time could otherwise flood the log.
        let is_due =
            Duration::from_millis(serving.now_ms().abs_diff(self.record.rewrapped_ms)) >= policy.interval;
        if !is_due || !self.rewrapping.is_empty() || !serving.with_view(|raft| raft.leads()) {
            return;
        }
        let keys = keys.clone();
        let serving = serving.clone();
        let record = self.record.clone();
        let revision = self.revision;
        let runtime = keys.access.member_runtime();
        let rewrap = async move {
            if let Err(error) = rewrap(&keys, &serving, &record, revision).await {
                tracing::warn!(tenant = record.name, error, "can't rewrap a tenant's key; retrying");
            }
        };
        self.rewrapping.spawn_on(rewrap, &runtime);
    }
}

impl KeyUser for TenantKeyUser<'_> {
    type Key = TenantKey;
    type Signal = Signal;
    type End = End;

    fn probe(&mut self, region: &Region) -> Option<Probe<TenantKey>> {
        self.probed_revision = self.revision;
        let service = self.service();
        let record = self.record.clone();
        let region = region.clone();
        let describe = self.describe;
        Some(Box::pin(async move {
            match async { service?.probe(&record, describe).await }.await {
                Ok(probed) => probed,
                Err(error) => (ProbeOutcome::failed(&region, error.into()), None),
            }
        }))
    }

    fn pace(&self) -> Option<Arc<ProbePace>> {
        // The probes that confirm a denial are part of the minute.
        let is_confirming =
            self.holder.tenant.status.lock().denial.is_some_and(|denial| !denial.is_confirmed);
        (!is_confirming).then(|| self.holder.keys.tenants.pace.clone())
    }

    fn note_probe(
        &mut self,
        outcome: &ProbeOutcome,
        seen: &Observation,
        key: Option<TenantKey>,
        asked: Instant,
    ) {
        metrics::counter!(TENANT_PROBES, "verdict" => verdict_name(seen.verdict)).increment(1);
        match seen.verdict {
            Verdict::Accessible => self.granted_at = Some(asked),
            // A probe can end seconds after its denial, if the service fails meanwhile. The end would then outdate a peer's later grant.
            Verdict::Denied => self.denied_at = Some(asked),
            Verdict::NoVerdict | Verdict::Unreachable | Verdict::Misconfigured => {}
        }
        let is_lasting =
            |error: &KmsError| matches!(error.class, KmsErrorClass::Denied | KmsErrorClass::Misconfigured);
        if outcome.verdict == Verdict::Accessible && outcome.describe_error.as_ref().is_some_and(is_lasting) {
            self.describe = Describe::ToExplainErrors;
        }
        let mut error = outcome.failure().or_else(|| outcome.expiry.clone());
        if let Some(error) = &mut error
            && seen.help == help_codes::CUSTOM_KEY_STORE
            && seen.verdict == Verdict::Misconfigured
        {
            error.message =
                "the key's custom or external key store is unavailable, which locks the tenant only with \
                 health.key_store_unavailable = \"denied\""
                    .to_owned();
        }
        let failures = match &error {
            None => 0,
            Some(_) => self.last_result.failures.saturating_add((seen.verdict != Verdict::Denied).into()),
        };
        self.last_result = ProbeResult { verdict: seen.verdict, error, failures };
        let key = key.filter(|_| seen.verdict != Verdict::Denied && seen.refusal.is_none());
        self.new_probe = Some(NewProbe { asked, key, is_stale: outcome.stale_wrap == Some(true) });
    }

    async fn next_signal(&mut self) -> Signal {
        let tenant = &self.holder.tenant;
        tokio::select! {
            biased;
            () = tenant.probe.notified() => Signal::Probe,
            () = tenant.has_peer_news.notified() => Signal::PeerNews,
            () = sleep_until_some(self.retake_at) => Signal::Probe,
            () = tenant.evict.notified() => Signal::Evict,
        }
    }

    async fn handle(&mut self, signal: Signal, origin: Instant) -> ControlFlow<End, Vec<Event>> {
        match signal {
            Signal::Probe => {
                self.retake_at = None;
                self.reread_record()
            }
            Signal::PeerNews => ControlFlow::Continue(self.read_peer_news(origin)),
            // The end of the monitor drops a running probe, so no probe can bring the evicted key back.
            Signal::Evict => {
                self.holder.evict().await.map_break(|()| End::Evicted).map_continue(|()| Vec::new())
            }
        }
    }

    async fn carry_out(&mut self, _: &Machine, decision: &Decision, _: Instant) -> ControlFlow<End> {
        let lock = match decision.access_state {
            AccessState::Locked(lock) => Some(lock),
            _ => None,
        };
        let new_probe = self.new_probe.take();
        // Between probes, only a peer's report can change anything. Until the first probe has ended, requests wait.
        if new_probe.is_none() && (lock != Some(Lock::Revoked) || self.holder.is_revoked()) {
            return ControlFlow::Continue(());
        }
        if let Some(lock) = lock {
            self.rewrapping.abort_all();
            self.holder.lock(&self.record.name, lock, &self.last_result);
        } else if let Some(probe) = new_probe {
            self.use_key(probe);
        }
        let key_version = self.record.key_version;
        let denial = decision.notify.first().zip(self.denied_at).map(|(denial, denied_at)| OwnDenial {
            key_version,
            is_confirmed: denial.confirmed,
            denied_at,
        });
        self.holder.publish(&self.record, lock, &self.last_result, denial);
        ControlFlow::Continue(())
    }
}
