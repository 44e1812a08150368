//! What members learn from each other about the keys of tenants: denials, successful probes, and full backlogs.
//!
//! Every probe logs in to the tenant's key service, and AWS allows an account only 600 logins a second. So the members
//! share their successful probes. For each tenant the members have a fixed order, and a member postpones its own probe
//! while a member earlier in that order keeps probing. Nobody is appointed: when the news stop, for whatever reason, each
//! member is back on its own schedule.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coffer_document::{DocumentError, ErrorCode};
use coffer_keyring::TenantId;
use coffer_proto::internal::v1::{ReportTenantsRequest, ReportTenantsResponse, SharedProbe};
use coffer_replica::Serving;
use coffer_replica::jobs::{Next, Step};
use coffer_verdict::Policy;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::report::of_peer;
use crate::Keys;

/// The longest time between two requests to a peer. This time is part of the minute for a member that can't reach the key
/// service itself.
pub(super) const PEER_INTERVAL: Duration = Duration::from_secs(2);

/// The shortest time between two requests to a peer, however short `health.interval` is.
const MIN_PEER_INTERVAL: Duration = Duration::from_millis(250);

/// How long a successful probe is offered to peers after its end: long enough for a peer that has missed one answer.
const SHARED_FOR: Duration = Duration::from_secs(5);

/// What peers have said about one tenant's key since the tenant's monitor last looked.
#[derive(Default)]
pub(super) struct PeerNews {
    /// The latest report of each peer, by member id.
    pub(super) denials: BTreeMap<u64, PeerDenial>,
    /// The start of the latest successful probe that a peer has shared.
    pub(super) granted: Option<Instant>,
}

/// A peer's report that the key service denies it the tenant's current key.
#[derive(Clone, Copy)]
pub(super) struct PeerDenial {
    /// The peer's member id.
    pub(super) by: u64,
    /// Whether the peer was denied often enough to confirm a revocation.
    pub(super) is_confirmed: bool,
    /// When the peer's last denied probe began, or slightly later.
    pub(super) denied_at: Instant,
}

/// This member's successful probes of the last seconds, oldest first.
#[derive(Default)]
pub(super) struct SharedProbes(Mutex<VecDeque<OwnProbe>>);

struct OwnProbe {
    tenant: TenantId,
    /// The revision of the tenant's record that was probed.
    revision: u64,
    asked: Instant,
    ended: Instant,
}

impl SharedProbes {
    /// Offers the peers a successful probe that started at `asked` and has just ended.
    pub(super) fn add(&self, tenant: TenantId, revision: u64, asked: Instant) {
        let mut probes = self.0.lock();
        while probes.front().is_some_and(|probe| probe.ended.elapsed() > SHARED_FOR) {
            probes.pop_front();
        }
        probes.push_back(OwnProbe { tenant, revision, asked, ended: Instant::now() });
    }

    /// Returns the probes that are on offer. They have ages instead of times, because the members' clocks can differ.
    pub(super) fn recent(&self) -> Vec<SharedProbe> {
        let shared = |probe: &OwnProbe| SharedProbe {
            tenant_id: probe.tenant.0,
            revision: probe.revision,
            age_ms: probe.asked.elapsed().as_micros().div_ceil(1000) as u64,
        };
        self.0.lock().iter().filter(|probe| probe.ended.elapsed() <= SHARED_FOR).map(shared).collect()
    }
}

/// Returns a member's place in the order in which the members probe a tenant's key; the lowest comes first. The order
/// differs between tenants, so that all members share the work.
fn probe_rank(tenant: TenantId, member_id: u64) -> u64 {
    // This is the finalizer of SplitMix64, which all members and all releases compute alike.
    let mut mixed = tenant.0 ^ member_id.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// The state of the job that asks the peers about their tenants.
pub(super) struct PeerListener {
    keys: Arc<Keys>,
    serving: Arc<Serving>,
    /// The time from one round of requests to the next.
    interval: Duration,
    /// The tenants whose writes are refused, because their backlog on some peer is full.
    refused: BTreeSet<TenantId>,
}

impl PeerListener {
    pub(super) fn new(keys: Arc<Keys>, serving: Arc<Serving>, policy: Policy) -> Self {
        // Half of the grace is for a peer's probe to end, and half for this member to hear of that probe.
        let interval = (policy.peer_grace() / 2).clamp(MIN_PEER_INTERVAL, PEER_INTERVAL);
        Self { keys, serving, interval, refused: BTreeSet::new() }
    }

    /// Asks each peer once, and acts on the answers. A silent peer is no failure of this job, and has its own alert.
    pub(super) async fn step(&mut self) -> Step {
        let (keys, serving) = (&*self.keys, &*self.serving);
        let asked = Instant::now();
        if keys.tenants.known_revision.load(Ordering::Acquire) > 0 {
            let request = ReportTenantsRequest { with_probes: true, ..ReportTenantsRequest::default() };
            // Each answer is passed on as it arrives, so that a peer that hangs doesn't delay the news of the others.
            let ask = |peer: u64| async move {
                let reports = of_peer(keys, peer, request).await?;
                pass_on_denials(keys, serving, peer, &reports);
                pass_on_probes(keys, serving, peer, &reports.probes, asked);
                Some((peer, reports))
            };
            let answers = join_all(keys.member.peers().into_keys().map(ask)).await.into_iter().flatten();
            self.refused = refuse_writes_for_full_backlogs(keys, serving, answers, &self.refused);
        }
        Ok(Next::After(self.interval.saturating_sub(asked.elapsed())))
    }
}

/// Notifies the monitors of the tenants whose current key a peer is denied.
fn pass_on_denials(keys: &Keys, serving: &Serving, peer: u64, reports: &ReportTenantsResponse) {
    for report in &reports.tenants {
        let id = TenantId(report.tenant_id);
        // A peer that has the key but can't reach the key service relies on the probes of other members.
        if report.member.as_ref().is_some_and(|member| member.key_version > 0 && !member.problem.is_empty()) {
            serving.engine.tenants().want(id);
        }
        let Some(tenant) = keys.tenants.get(id) else { continue };
        let version = tenant.record.lock().0.key_version;
        if version > 0 && [report.denied_version, report.unconfirmed_denied_version].contains(&version) {
            let now = Instant::now();
            let denied_at = now.checked_sub(Duration::from_millis(report.denial_age_ms)).unwrap_or(now);
            let denial = PeerDenial { by: peer, is_confirmed: report.denied_version == version, denied_at };
            tenant.peer_news.lock().denials.insert(peer, denial);
            tenant.has_peer_news.notify_one();
        }
    }
}

/// Notifies the monitors that can rely on a peer's successful probes. `asked` is when this member sent its request. The
/// peer has measured the ages later than that, so a probe never seems more recent than it is.
fn pass_on_probes(keys: &Keys, serving: &Serving, peer: u64, probes: &[SharedProbe], asked: Instant) {
    let own_id = keys.member.identity().member_id.0;
    for probe in probes {
        let id = TenantId(probe.tenant_id);
        let Some(tenant) = keys.tenants.get(id).filter(|_| probe_rank(id, peer) < probe_rank(id, own_id))
        else {
            continue;
        };
        // Another revision of the record can have another key or another role.
        if tenant.record.lock().1 != probe.revision {
            continue;
        }
        let Some(started) = asked.checked_sub(Duration::from_millis(probe.age_ms)) else { continue };
        let mut status = tenant.status.lock();
        if status.probed_ms > 0 && status.problem.is_empty() {
            status.probed_ms = status.probed_ms.max(serving.now_ms() - started.elapsed().as_millis() as i64);
        }
        drop(status);
        let mut news = tenant.peer_news.lock();
        news.granted = news.granted.max(Some(started));
        tenant.has_peer_news.notify_one();
    }
}

/// Refuses the writes of each awake tenant whose backlog on some peer is full, and accepts those of the tenants in
/// `refused_before` again whose backlogs have room. Returns the tenants whose writes are refused now.
fn refuse_writes_for_full_backlogs(
    keys: &Keys,
    serving: &Serving,
    answers: impl Iterator<Item = (u64, ReportTenantsResponse)>,
    refused_before: &BTreeSet<TenantId>,
) -> BTreeSet<TenantId> {
    let mut full = BTreeMap::new();
    for (peer, reports) in answers {
        full.extend(
            reports
                .tenants
                .iter()
                .filter(|report| report.is_full)
                .map(|report| (TenantId(report.tenant_id), peer)),
        );
    }
    // A refusal is lifted also for a tenant that has become idle since.
    for id in refused_before.iter().filter(|id| !full.contains_key(id)) {
        serving.engine.tenants().refuse_writes(*id, None);
    }
    for (id, peer) in &full {
        let Some(tenant) = keys.tenants.get(*id) else { continue };
        let why = format!(
            "member {peer} lacks the key of the tenant {}, and has no room for more of its writes: its operator \
             must give that member the key, or remove the member",
            tenant.name()
        );
        serving
            .engine
            .tenants()
            .refuse_writes(*id, Some(DocumentError::new(ErrorCode::TenantKeyUnavailable, why)));
    }
    full.into_keys().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_member_probes_first_for_a_third_of_the_tenants() {
        let first = |tenant| (1..=3).min_by_key(|member| probe_rank(TenantId(tenant), *member));
        for member in 1..=3 {
            let share = (1..=9000).filter(|tenant| first(*tenant) == Some(member)).count();
            assert!((2800..3200).contains(&share), "{share}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_probe_is_shared_for_some_seconds_with_the_age_of_its_start() {
        let probes = SharedProbes::default();
        let asked = Instant::now();
        tokio::time::advance(Duration::from_secs(1)).await;
        probes.add(TenantId(7), 3, asked);
        tokio::time::advance(SHARED_FOR).await;
        assert_eq!(probes.recent(), [SharedProbe { tenant_id: 7, revision: 3, age_ms: 6000 }]);
        tokio::time::advance(Duration::from_millis(1)).await;
        assert_eq!(probes.recent(), []);
        probes.add(TenantId(8), 4, asked);
        assert_eq!(probes.0.lock().len(), 1);
    }
}
