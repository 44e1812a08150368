//! How the tenants are on each member.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coffer_document::ErrorCode;
use coffer_keyring::TenantId;
use coffer_proto::internal::v1::{ReportTenantsRequest, ReportTenantsResponse, TenantRecord, TenantReport};
use coffer_proto::v1::{Tenant, TenantOnMember, TenantState};
use coffer_replica::{PeerCall, Refusal, RefusalKind, ServiceError, Serving, now_ms};
use coffer_storage::TenantStatus;
use futures::future::join_all;

use super::login::signer;
use super::registry::AwakeTenant;
use super::store;
use crate::Keys;
use crate::alerts::AlertKind;

/// How long a peer may take for its report.
pub(super) const PEER_LIMIT: Duration = Duration::from_secs(2);

/// A backlog may grow to this size, and until only so much of the disk is free.
const BACKLOG_BYTES: u64 = 1 << 30;

/// The report of this member.
pub fn report(keys: &Keys, serving: &Serving, request: ReportTenantsRequest) -> ReportTenantsResponse {
    // First, so that no tenant is taken for idle before it was in the registry.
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
    ReportTenantsResponse { tenants, known_revision, databases_catching_up }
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
/// There is none of this name.
pub async fn list(keys: &Keys, serving: &Serving, name: &str) -> Result<Vec<Tenant>, ServiceError> {
    let records = store::read(serving)?;
    let (wanted, tenant_id): (Vec<_>, _) = match name {
        "" => (records.all().collect(), 0),
        _ => records.named(name).map(|one| (vec![one], one.0.id)).ok_or_else(no_tenant)?,
    };
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let (request, own) = (ReportTenantsRequest { all: true, tenant_id }, keys.member.identity().member_id.0);
    let mut reports = of_peers(keys, request).await;
    reports.insert(own, report(keys, serving, request));
    let mut members: Vec<u64> = keys.member.peers().into_keys().chain([own]).collect();
    members.sort_unstable();
    let on_member = |(tenant, revision): &(TenantRecord, u64), member_id: u64| {
        let only =
            |state: TenantState| TenantOnMember { member_id, state: state.into(), ..Default::default() };
        let Some(reports) = reports.get(&member_id) else { return only(TenantState::Unknown) };
        match reports.tenants.binary_search_by_key(&tenant.id, |report| report.tenant_id) {
            Ok(at) => reports.tenants[at].member.clone().unwrap_or_else(|| only(TenantState::Unknown)),
            Err(_) if *revision <= reports.known_revision => only(TenantState::Idle),
            // It has not applied the record yet.
            Err(_) => only(TenantState::Opening),
        }
    };
    let show = |one: &(TenantRecord, u64)| Tenant {
        members: members.iter().filter(|_| !store::is_gone(&one.0)).map(|id| on_member(one, *id)).collect(),
        ..described(serving, &one.0)
    };
    // Thousands take a while, each with a public key to compute.
    let mut tenants = Vec::with_capacity(wanted.len());
    for one in wanted {
        tenants.push(show(one));
        tokio::task::consume_budget().await;
    }
    Ok(tenants)
}

pub(super) fn no_tenant() -> Refusal {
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
    let ask = |peer| async move {
        Some((peer, PeerCall::new(&keys.member, peer, PEER_LIMIT).ok()?.report_tenants(request).await.ok()?))
    };
    join_all(keys.member.peers().into_keys().map(ask)).await.into_iter().flatten().collect()
}

/// The state of a tenant on this member.
pub(super) fn status(serving: &Serving, tenant: &AwakeTenant) -> TenantStatus {
    // In this order, so that a database that is converted just now is counted.
    let unconverted = serving.engine.tenants().unconverted(&tenant.record.lock().0).len();
    let mut status = serving.engine.tenants().status(tenant.id);
    status.converting += unconverted;
    status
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
    let (_, since_ms) = seen.shown.filter(|(shown, _)| *shown == state).unwrap_or((state, now_ms()));
    seen.shown = Some((state, since_ms));
    let is_short_of_space = || {
        let disk = rustix::fs::statvfs(serving.engine.databases().data_dir());
        disk.is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < BACKLOG_BYTES)
    };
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
    TenantReport {
        tenant_id: tenant.id.0,
        member: Some(member),
        denied_version: seen.denied_version,
        // With the key, the backlog is being applied, however large a long copy has made it.
        is_full: !is_applying
            && (status.backlog_bytes > BACKLOG_BYTES || (status.backlog_bytes > 0 && is_short_of_space())),
    }
}

fn described(serving: &Serving, tenant: &TenantRecord) -> Tenant {
    Tenant {
        name: tenant.name.clone(),
        id: TenantId(tenant.id).to_string(),
        key: tenant.key.clone(),
        database_patterns: tenant.databases.clone(),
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
