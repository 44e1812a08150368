//! How the tenants are on each member.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::TenantId;
use coffer_keyring::verdict::TenantStance;
use coffer_proto::internal::v1::{TenantRecord, TenantReport};
use coffer_proto::v1::{Tenant, TenantOnMember, TenantState};
use coffer_replica::{PeerCall, Refusal, RefusalKind, ServiceError, Serving, now_ms};
use coffer_storage::TenantStatus;
use futures::future::join_all;

use super::board::Watched;
use super::login::signer;
use super::store;
use crate::Keys;

/// How long a peer may take for its report.
const PEER_LIMIT: Duration = Duration::from_secs(2);

/// A backlog may grow to this size, and until only so much of the disk is free.
const BACKLOG_BYTES: u64 = 1 << 30;

/// The report of this member: on `all` tenants, or on those that aren't simply open.
pub fn report(keys: &Keys, serving: &Serving, all: bool) -> Vec<TenantReport> {
    let tenants: Vec<Arc<Watched>> = keys.tenants.lock().values().cloned().collect();
    let is_open = |report: &TenantReport| {
        report.member.as_ref().is_some_and(|member| member.state() == TenantState::Open)
    };
    tenants
        .iter()
        .map(|tenant| of_member(keys, serving, tenant))
        .filter(|report| all || !is_open(report))
        .collect()
}

/// The tenants, or the one with this `name`, each with its state on every member.
///
/// # Errors
/// There is none of this name.
pub async fn list(keys: &Keys, serving: &Serving, name: &str) -> Result<Vec<Tenant>, ServiceError> {
    let records = store::read(serving)?;
    let wanted: Vec<_> =
        records.all().iter().filter(|(tenant, _)| name.is_empty() || tenant.name == name).collect();
    if wanted.is_empty() {
        return if name.is_empty() { Ok(Vec::new()) } else { Err(no_tenant().into()) };
    }
    let (mut reports, own) = (of_peers(keys, true).await, keys.member.identity().member_id.0);
    reports.insert(own, report(keys, serving, true));
    let mut members: Vec<u64> = keys.member.peers().into_keys().chain([own]).collect();
    members.sort_unstable();
    let on_member = |tenant: &TenantRecord, member_id: u64| {
        let Some(reports) = reports.get(&member_id) else {
            return TenantOnMember { member_id, ..Default::default() };
        };
        let report = reports.binary_search_by_key(&tenant.id, |report| report.tenant_id).ok();
        // It has not applied the record yet.
        let opening =
            || TenantOnMember { member_id, state: TenantState::Opening.into(), ..Default::default() };
        report.and_then(|at| reports[at].member.clone()).unwrap_or_else(opening)
    };
    let show = |tenant: &TenantRecord| Tenant {
        members: members
            .iter()
            .filter(|_| !store::is_gone(tenant))
            .map(|id| on_member(tenant, *id))
            .collect(),
        ..described(serving, tenant)
    };
    Ok(wanted.into_iter().map(|(tenant, _)| show(tenant)).collect())
}

pub(super) fn no_tenant() -> Refusal {
    Refusal {
        kind: RefusalKind::NotFound,
        ..Refusal::argument("there is no such tenant: `coffer tenant list` shows them")
    }
}

/// The reports of the peers that answer, by their ids.
pub(super) async fn of_peers(keys: &Keys, all: bool) -> BTreeMap<u64, Vec<TenantReport>> {
    let ask = |peer| async move {
        Some((peer, PeerCall::new(&keys.member, peer, PEER_LIMIT).ok()?.report_tenants(all).await.ok()?))
    };
    join_all(keys.member.peers().into_keys().map(ask)).await.into_iter().flatten().collect()
}

/// One tenant on this member.
pub(super) fn of_member(keys: &Keys, serving: &Serving, tenant: &Watched) -> TenantReport {
    let status = serving.engine.tenants().status(tenant.id);
    let mut seen = tenant.seen.lock();
    let state = state_of(&status, seen.stance);
    let (_, since_ms) = seen.shown.filter(|(shown, _)| *shown == state).unwrap_or((state, now_ms()));
    seen.shown = Some((state, since_ms));
    let is_short_of_space = || {
        let disk = rustix::fs::statvfs(serving.engine.databases().data_dir());
        disk.is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < BACKLOG_BYTES)
    };
    let member = TenantOnMember {
        member_id: keys.member.identity().member_id.0,
        state: state.into(),
        since_ms,
        probed_ms: seen.probed_ms,
        problem: status.damage.unwrap_or_else(|| seen.problem.clone()),
        backlog_bytes: status.backlog_bytes,
        key_version: status.key_version.unwrap_or(0),
    };
    TenantReport {
        tenant_id: tenant.id.0,
        member: Some(member),
        denied_version: seen.denied_version,
        is_full: status.backlog_bytes > BACKLOG_BYTES || (status.backlog_bytes > 0 && is_short_of_space()),
    }
}

/// What storage holds counts, not what a probe has found: no member says "revoked" while it has the key.
fn state_of(status: &TenantStatus, stance: Option<TenantStance>) -> TenantState {
    match (status.key_version, stance) {
        (Some(_), _) if status.damage.is_some() => TenantState::Damaged,
        (Some(_), _) if status.locked == 0 => TenantState::Open,
        (None, _) if status.is_closing => TenantState::Locking,
        (None, Some(TenantStance::Revoked)) => TenantState::Revoked,
        (None, Some(TenantStance::Unavailable)) => TenantState::Unavailable,
        (Some(_), _) | (None, Some(TenantStance::Granted) | None) => TenantState::Opening,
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
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_member_reports_a_lock_while_its_memory_has_the_key() {
        let revoked = Some(TenantStance::Revoked);
        let closing = TenantStatus { is_closing: true, locked: 1, ..TenantStatus::default() };
        assert_eq!(state_of(&closing, revoked), TenantState::Locking);
        assert_eq!(
            state_of(&TenantStatus { key_version: Some(1), ..Default::default() }, revoked),
            TenantState::Open
        );
        assert_eq!(state_of(&TenantStatus { is_closing: false, ..closing }, revoked), TenantState::Revoked);
    }
}
