//! Reports the state of the tenants on this member, and collects the reports of the peers.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::Ordering;
use std::time::Duration;

use coffer_document::ErrorCode;
use coffer_keyring::TenantId;
use coffer_proto::internal::v1::{
    CleanupRecord, ReportTenantsRequest, ReportTenantsResponse, TenantRecord, TenantReport,
};
use coffer_proto::message;
use coffer_proto::v1::{
    ListTenantsRequest, ListTenantsResponse, Tenant, TenantMemberUsage, TenantOnMember, TenantState,
};
use coffer_replica::{PeerCall, Refusal, RefusalKind, ServiceError, Serving};
use coffer_storage::TenantStatus;
use futures::future::join_all;

use super::login::signer;
use super::paging::Paging;
use super::registry::AwakeTenant;
use super::store;
use crate::Keys;
use crate::alerts::AlertKind;

/// How long a peer may take for its report.
pub(super) const PEER_LIMIT: Duration = Duration::from_secs(2);

/// A backlog is full at this size, and also when only this much of the disk is free.
const BACKLOG_BYTES: u64 = 1 << 30;

/// Builds this member's report on its tenants.
pub fn report(keys: &Keys, serving: &Serving, request: ReportTenantsRequest) -> ReportTenantsResponse {
    // The revision is read first, so that no tenant is taken for idle before it was in the registry.
    let known_revision = keys.tenants.known_revision.load(Ordering::Acquire);
    let awake = match request.tenant_id {
        0 if request.all => keys.tenants.all(),
        0 => {
            let unwell = keys.tenants.unwell.lock().clone();
            unwell.into_iter().filter_map(|id| keys.tenants.get(id)).collect()
        }
        id => Vec::from_iter(keys.tenants.get(TenantId(id))),
    };
    let reports = awake.iter().map(|tenant| of_member(keys, serving, tenant, status(serving, tenant)));
    let mut tenants: Vec<_> = reports.filter(|report| request.all || concerns_peers(report)).collect();
    if request.all {
        let is_wanted = |id: u64| request.tenant_id == 0 || request.tenant_id == id;
        tenants.extend(last_seen_revoked(keys).filter(|report| is_wanted(report.tenant_id)));
        // The sort is stable, so an awake tenant keeps its own report.
        tenants.sort_by_key(|report| report.tenant_id);
        tenants.dedup_by_key(|report| report.tenant_id);
    }
    let is_whole = request.all && request.tenant_id == 0;
    let databases_catching_up =
        if is_whole { serving.engine.tenants().databases_catching_up() as u64 } else { 0 };
    ReportTenantsResponse {
        tenants,
        known_revision,
        probes: if request.with_probes { keys.tenants.shared_probes.recent() } else { Vec::new() },
        databases_catching_up,
        shredded_index: shredded_index(keys, serving),
        usage: if request.with_usage { usage(keys, request.tenant_id) } else { HashMap::new() },
        usage_since_ms: *keys
            .tenants
            .started_ms
            .get_or_init(|| serving.now_ms() - keys.member.uptime().as_millis() as i64),
    }
}

/// The entry up to which this member has destroyed former keys; 0 while a scratch directory has data of a tenant that is being erased.
fn shredded_index(keys: &Keys, serving: &Serving) -> u64 {
    // The index is read first, so that the records include every erasure that the index covers.
    let index = serving.engine.keys().shredded_records_index();
    let is_clean = store::read(serving).is_ok_and(|records| !keys.scratch.has_erased_data(&records));
    if is_clean { index } else { 0 }
}

/// What one tenant has used on this member; with the id 0, all tenants.
fn usage(keys: &Keys, tenant_id: u64) -> HashMap<u64, TenantMemberUsage> {
    let costs = keys.member.requests().memory().meter().costs().into_iter();
    let wanted = costs.filter(|(id, _)| tenant_id == 0 || *id == tenant_id);
    wanted
        .map(|(id, cost)| {
            (
                id,
                message!(TenantMemberUsage {
                    operations: cost.operations,
                    cpu_micros: cost.processor_time.as_micros() as u64
                }),
            )
        })
        .collect()
}

/// Whether peers must hear of a tenant every two seconds. Thousands can be waiting to be unlocked, which is of no use to peers.
pub(super) fn concerns_peers(report: &TenantReport) -> bool {
    let is_normal = |member: &TenantOnMember| {
        matches!(member.state(), TenantState::Open | TenantState::Opening) && member.problem.is_empty()
    };
    !report.member.as_ref().is_some_and(is_normal)
}

/// Whether a tenant is open, and its last probe has succeeded.
pub(super) fn is_well(report: &TenantReport) -> bool {
    report
        .member
        .as_ref()
        .is_some_and(|member| member.state() == TenantState::Open && member.problem.is_empty())
}

/// Reports on the tenants whose last verdict was a revocation. Evicting such a tenant must not make it look merely idle.
fn last_seen_revoked(keys: &Keys) -> impl Iterator<Item = TenantReport> {
    let member_id = keys.member.identity().member_id.0;
    let revoked = keys.tenants.alerts.lock().of_kind(AlertKind::TenantRevoked);
    revoked.into_iter().map(move |(id, problem)| {
        let member =
            TenantOnMember { member_id, state: TenantState::Revoked.into(), problem, ..Default::default() };
        TenantReport { tenant_id: id.0, member: Some(member), ..TenantReport::default() }
    })
}

/// The tenants, or the one with this `name`, each with its state on every member.
///
/// # Errors
/// No tenant has this name.
pub(super) async fn list(keys: &Keys, serving: &Serving, name: &str) -> Result<Vec<Tenant>, ServiceError> {
    let request = ListTenantsRequest { name: name.to_owned(), ..ListTenantsRequest::default() };
    Ok(list_page(keys, serving, &request).await?.tenants)
}

/// Answers `ListTenants`.
///
/// # Errors
/// No tenant has the request's name, or the page token is invalid.
pub async fn list_page(
    keys: &Keys,
    serving: &Serving,
    request: &ListTenantsRequest,
) -> Result<ListTenantsResponse, ServiceError> {
    let paging = Paging::new(&request.name, request.page_size, &request.page_token)?;
    let records = store::read(serving)?;
    let is_listed = |one: &&(TenantRecord, u64)| store::is_listed(&one.0, serving.now_ms());
    let wanted: Vec<_> = match request.name.as_str() {
        "" => records.all().filter(is_listed).collect(),
        name => vec![records.named(name).filter(is_listed).ok_or_else(no_tenant)?],
    };
    let survey = Survey::of(keys, serving, &wanted, false).await;
    let (tenants, next_page_token) = paging.page(&wanted, |stored| Ok(survey.show(serving, stored))).await?;
    Ok(ListTenantsResponse { tenants, next_page_token })
}

/// What all members say about some tenants.
pub struct Survey {
    /// The ids of all members, in ascending order.
    members: Vec<u64>,
    /// The reports of the members that have answered.
    reports: BTreeMap<u64, ReportTenantsResponse>,
}

impl Survey {
    /// Asks the members about the `wanted` tenants.
    pub async fn of(
        keys: &Keys,
        serving: &Serving,
        wanted: &[&(TenantRecord, u64)],
        with_usage: bool,
    ) -> Self {
        let tenant_id = match wanted {
            [] => return Self { members: Vec::new(), reports: BTreeMap::new() },
            [(one, _)] => one.id,
            _ => 0,
        };
        Self::ask(
            keys,
            serving,
            ReportTenantsRequest { all: true, tenant_id, with_usage, with_probes: false },
        )
        .await
    }

    /// Asks the members only about themselves.
    pub async fn of_members(keys: &Keys, serving: &Serving) -> Self {
        Self::ask(keys, serving, ReportTenantsRequest::default()).await
    }

    async fn ask(keys: &Keys, serving: &Serving, request: ReportTenantsRequest) -> Self {
        let own = keys.member.identity().member_id.0;
        let mut reports = of_peers(keys, request).await;
        reports.insert(own, report(keys, serving, request));
        let mut members: Vec<u64> = keys.member.peers().into_keys().chain([own]).collect();
        members.sort_unstable();
        Self { members, reports }
    }

    /// For each member, the entry up to which the member has shredded replaced records of tenants; 0 without an answer.
    pub fn shredded_indexes(&self) -> BTreeMap<u64, u64> {
        self.members
            .iter()
            .map(|id| (*id, self.reports.get(id).map_or(0, |report| report.shredded_index)))
            .collect()
    }

    /// What a tenant has used on each member that has answered.
    pub fn usage(&self, tenant: &TenantRecord) -> Vec<TenantMemberUsage> {
        let on_member = |(member_id, report): (&u64, &ReportTenantsResponse)| {
            let mut usage = report.usage.get(&tenant.id).copied().unwrap_or_default();
            usage.member_id = *member_id;
            usage.since_ms = report.usage_since_ms;
            usage
        };
        self.reports.iter().filter(|_| !store::is_gone(tenant)).map(on_member).collect()
    }

    /// A tenant with its state on every member.
    pub fn show(&self, serving: &Serving, (tenant, revision): &(TenantRecord, u64)) -> Tenant {
        let members = self.members.iter().filter(|_| !store::is_gone(tenant));
        Tenant {
            members: members.map(|id| self.on_member(tenant, *revision, *id)).collect(),
            ..described(serving, tenant)
        }
    }

    fn on_member(&self, tenant: &TenantRecord, revision: u64, member_id: u64) -> TenantOnMember {
        let only =
            |state: TenantState| TenantOnMember { member_id, state: state.into(), ..Default::default() };
        let Some(reports) = self.reports.get(&member_id) else { return only(TenantState::Unknown) };
        match reports.tenants.binary_search_by_key(&tenant.id, |report| report.tenant_id) {
            Ok(at) => reports.tenants[at].member.clone().unwrap_or_else(|| only(TenantState::Unknown)),
            Err(_) if revision <= reports.known_revision => only(TenantState::Idle),
            // The member has not applied the record yet.
            Err(_) => only(TenantState::Opening),
        }
    }
}

/// The error for a name that no tenant has.
pub fn no_tenant() -> Refusal {
    Refusal {
        kind: RefusalKind::NotFound,
        ..Refusal::new(ErrorCode::NoSuchKey, "there is no such tenant: `coffer tenant list` shows them")
    }
}

/// The reports of the peers that answer, by their ids.
pub(super) async fn of_peers(
    keys: &Keys,
    request: ReportTenantsRequest,
) -> BTreeMap<u64, ReportTenantsResponse> {
    let ask = |peer| async move { Some((peer, of_peer(keys, peer, request).await?)) };
    join_all(keys.member.peers().into_keys().map(ask)).await.into_iter().flatten().collect()
}

/// Asks one peer for its report. Returns `None` if the peer doesn't answer in time.
pub(super) async fn of_peer(
    keys: &Keys,
    peer: u64,
    request: ReportTenantsRequest,
) -> Option<ReportTenantsResponse> {
    PeerCall::new(&keys.member, peer, PEER_LIMIT).ok()?.report_tenants(request).await.ok()
}

/// The state of a tenant on this member.
pub(super) fn status(serving: &Serving, tenant: &AwakeTenant) -> TenantStatus {
    // The unconverted databases are counted before the status is read, so that a database that is converted in between is
    // not missed.
    let unconverted = serving.engine.tenants().unconverted(&tenant.record.lock().0).len();
    let mut status = serving.engine.tenants().status(tenant.id);
    status.converting += unconverted;
    if has_former_managed_key(serving, &tenant.record.lock().0) {
        status.converting = status.converting.max(serving.engine.tenants().databases(tenant.id).len()).max(1);
    }
    status
}

/// Whether this member's disk may still have a managed key that the tenant has replaced. A revocation is not complete until that key
/// is gone.
fn has_former_managed_key(serving: &Serving, tenant: &TenantRecord) -> bool {
    let is_shredded = |cleanup: &CleanupRecord| {
        cleanup.log_index != 0 && serving.engine.keys().shredded_records_index() >= cleanup.log_index
    };
    store::progress(tenant).is_some_and(|progress| progress.has_managed_key)
        && store::awaits_members(tenant)
        && !tenant.cleanup.as_ref().is_some_and(is_shredded)
}

/// The report on a tenant that has this `status` on this member.
pub(super) fn of_member(
    keys: &Keys,
    serving: &Serving,
    tenant: &AwakeTenant,
    status: TenantStatus,
) -> TenantReport {
    let state = status.state();
    let mut seen = tenant.status.lock();
    let (_, since_ms) = seen.shown.filter(|(shown, _)| *shown == state).unwrap_or((state, serving.now_ms()));
    seen.shown = Some((state, since_ms));
    let is_short_of_space = serving.engine.databases().space().free() < BACKLOG_BYTES;
    let is_applying = state == TenantState::Opening && seen.problem.is_empty();
    let member = TenantOnMember {
        member_id: keys.member.identity().member_id.0,
        state: state.into(),
        since_ms,
        probed_ms: seen.probed_ms,
        problem: status.damage.unwrap_or_else(|| seen.problem.clone()),
        backlog_bytes: status.backlog_bytes,
        key_version: status.key_version.unwrap_or(0),
        converting_databases: status.converting as u32,
    };
    let denied_version = |is_confirmed: bool| {
        seen.denial
            .filter(|denial| denial.is_confirmed == is_confirmed)
            .map_or(0, |denial| denial.key_version)
    };
    TenantReport {
        tenant_id: tenant.id.0,
        member: Some(member),
        denied_version: denied_version(true),
        unconfirmed_denied_version: denied_version(false),
        denial_age_ms: seen.denial.map_or(0, |denial| denial.denied_at.elapsed().as_millis() as u64),
        // With the key, the backlog is being applied, however large a long copy has made it.
        is_full: !is_applying
            && (status.backlog_bytes > BACKLOG_BYTES || (status.backlog_bytes > 0 && is_short_of_space)),
    }
}

fn described(serving: &Serving, tenant: &TenantRecord) -> Tenant {
    Tenant {
        name: tenant.name.clone(),
        id: TenantId(tenant.id).to_string(),
        key: tenant.key.clone(),
        database_patterns: if tenant.released_ms == 0 {
            &tenant.databases
        } else {
            &tenant.released_databases
        }
        .clone(),
        databases: store::databases(serving, tenant).into_iter().map(|(name, _)| name).collect(),
        login: tenant.login.clone(),
        external_id: tenant.external_id.clone(),
        vault_public_key: signer(tenant).map(|signer| signer.public_key()).unwrap_or_default(),
        created_ms: tenant.created_ms,
        key_version: tenant.key_version,
        key_created_ms: tenant.key_created_ms,
        former_keys: tenant.former_keys.clone(),
        members: Vec::new(),
        is_removed: tenant.is_removed,
        refused_until_ms: tenant.kept_until_ms,
        is_converting: tenant.is_converting,
        unconverted_databases: serving
            .engine
            .tenants()
            .unconverted(tenant)
            .into_iter()
            .map(|(name, _)| name)
            .collect(),
        converted_ms: tenant.converted_ms,
        link_digest: tenant.link_digest.clone(),
        link_sets_key_until_ms: tenant.link_sets_key_until_ms,
    }
}
