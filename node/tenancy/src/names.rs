//! Gives names to new tenants, and releases the names of removed and erased tenants. A tenant's *names* are its own name and
//! its patterns of database names. After a removal they stay refused until they are *released*.
//!
//! Invariant: before a name can be used again, users and roles have lost all rights that were meant for the name's former tenant.

use std::sync::Arc;

use coffer_access::manage::forget_tenant;
use coffer_backup::Backups;
use coffer_backup::former_keys::oldest_chain_ms;
use coffer_backup::ledger::{self, is_in_use};
use coffer_keys::tenants::{NewTenant, store};
use coffer_proto::internal::v1::TenantRecord;
use coffer_proto::v1::{CreateTenantRequest, Tenant};
use coffer_replica::jobs::{Failures, Step};
use coffer_replica::{Deadline, Refusal, ServiceError, Serving};
use coffer_storage::TenantRecords;

use crate::{NEXT_ROUND, managed_records};

const DAY_MS: i64 = 24 * 60 * 60 * 1000;

/// How long the record of an erased tenant is kept after the release of its names. A receipt can be issued only from the record.
const RECEIPT_KEPT_MS: i64 = 366 * DAY_MS;

/// Adds a tenant. First releases the removed tenants that have the new tenant's name or overlap its patterns.
///
/// # Errors
/// This member doesn't lead; the request is invalid; or a name is that of a present tenant, or of an erased one that is not released.
pub async fn create(
    backups: &Arc<Backups>,
    serving: &Serving,
    request: CreateTenantRequest,
    deadline: &Deadline,
) -> Result<Tenant, ServiceError> {
    let new_tenant = NewTenant::check(&backups.keys, serving, request, deadline).await?;
    let holders = holders_of_names(&*store::read(serving)?, new_tenant.name(), new_tenant.patterns());
    // A released tenant can't be restored. So release the holders only if none of them would make the creation fail anyway.
    if holders.iter().all(|holder| holder.removed_ms != 0 && holder.kept_until_ms <= serving.now_ms()) {
        if let Some(erased) = holders.iter().find(|holder| holder.erasure.is_some()) {
            let why = format!(
                "the erasure of the tenant {0} keeps this name or pattern refused: free it with `coffer tenant release {0}`",
                erased.name
            );
            return Err(Refusal::not_now(why).into());
        }
        for removed in &holders {
            release_record(backups, serving, removed, deadline).await?;
        }
    }
    new_tenant.create(&backups.keys, serving).await
}

/// Returns the tenants that stand in the way of a new tenant: those that are not released, and have `name` or overlap `patterns`.
fn holders_of_names(records: &TenantRecords, name: &str, patterns: &[String]) -> Vec<TenantRecord> {
    let named = records.named(name).map(|(tenant, _)| tenant).filter(|tenant| tenant.released_ms == 0);
    let mut found = Vec::from_iter(named.cloned());
    let mut others = records.without(name);
    while let Some(holder) = patterns.iter().find_map(|pattern| others.overlapping(pattern)).cloned() {
        others = others.without(&holder.name);
        found.push(holder);
    }
    found
}

/// Releases the names of a removed or erased tenant. The tenant can't be restored afterwards.
///
/// # Errors
/// This member doesn't lead, or the tenant is not completely removed.
pub async fn release(
    backups: &Backups,
    serving: &Serving,
    name: &str,
    deadline: &Deadline,
) -> Result<(), ServiceError> {
    release_record(backups, serving, &store::find(serving, name, deadline).await?.0, deadline).await
}

/// Takes away all rights on the names of `tenant`, and then marks the names as released. A retry completes the work.
async fn release_record(
    backups: &Backups,
    serving: &Serving,
    tenant: &TenantRecord,
    deadline: &Deadline,
) -> Result<(), ServiceError> {
    check_releasable(tenant, serving.now_ms())?;
    if tenant.released_ms != 0 {
        return Ok(());
    }
    forget_tenant(&backups.commands.access, tenant, deadline).await?;
    let free = |tenant: &mut TenantRecord| {
        check_releasable(tenant, serving.now_ms())?;
        if tenant.released_ms == 0 {
            tenant.released_ms = serving.now_ms();
            tenant.released_databases = std::mem::take(&mut tenant.databases);
        }
        Ok(())
    };
    if store::edit(serving, tenant, free).await?.1 {
        store::audit(&backups.keys, &tenant.name, "its names were released");
    }
    Ok(())
}

/// Refuses the release of a tenant whose removal or erasure is incomplete, or whose writes drivers may still retry.
fn check_releasable(tenant: &TenantRecord, now_ms: i64) -> Result<(), Refusal> {
    let why = match tenant.erasure {
        _ if tenant.released_ms != 0 => return Ok(()),
        Some(erasure) if erasure.users_ms == 0 => {
            "its erasure has not got that far: see `coffer tenant show`"
        }
        _ if tenant.removed_ms == 0 => "remove or erase the tenant first",
        _ if tenant.kept_until_ms > now_ms => {
            "it was locked, so drivers may still retry its writes: `coffer tenant show` says until when"
        }
        _ => return Ok(()),
    };
    Err(Refusal::not_now(format!("the tenant's names can't be released yet: {why}")))
}

/// Deletes the records of removed tenants that no receipt, cleanup or backup needs any more. Also releases the names of a
/// removed tenant that never had a key, because there is nothing to restore. Runs on the leader.
pub(crate) async fn forget_unneeded(backups: &Backups, serving: &Serving) -> Step {
    let Some(records) = managed_records(serving)? else { return Ok(NEXT_ROUND) };
    let mut failures = Failures::default();
    for (tenant, revision) in records.with_history().filter(|(tenant, _)| tenant.removed_ms != 0) {
        if tenant.released_ms == 0 && never_had_data(tenant) {
            let released =
                release_record(backups, serving, tenant, &Deadline::after(store::RAFT_LIMIT)).await;
            failures.note_tenant(&tenant.name, released);
        } else if serving.trusted_now_ms().is_some_and(|now_ms| is_expired(tenant, now_ms))
            && !may_be_in_backups(serving, tenant)
            && !may_be_in_former_place(backups, serving, tenant)
        {
            failures.note_tenant(&tenant.name, store::delete(serving, &tenant.name, *revision).await);
        }
    }
    failures.then(NEXT_ROUND)
}

fn never_had_data(tenant: &TenantRecord) -> bool {
    tenant.key_version == 0 && tenant.erasure.is_none()
}

/// Whether the record of a released tenant has been kept long enough, and its cleanup is complete.
fn is_expired(tenant: &TenantRecord, now_ms: i64) -> bool {
    let kept_ms = match tenant.erasure {
        Some(erasure) if erasure.users_ms == 0 => return false,
        Some(_) => RECEIPT_KEPT_MS,
        None if never_had_data(tenant) => 0,
        None => DAY_MS,
    };
    tenant.released_ms != 0
        && tenant.released_ms + kept_ms <= now_ms
        && store::progress(tenant).is_none_or(store::is_complete)
}

/// Whether a backup may have data of a removed tenant. The tenant's record must stay until then, because an erasure needs it.
fn may_be_in_backups(serving: &Serving, tenant: &TenantRecord) -> bool {
    !never_had_data(tenant)
        && !oldest_chain_ms(serving)
            .is_ok_and(|oldest| oldest.is_none_or(|oldest| oldest > tenant.removed_ms))
}

/// Whether a former member or store may have data of a removed tenant that was not erased. An erasure there needs the tenant's record.
fn may_be_in_former_place(backups: &Backups, serving: &Serving, tenant: &TenantRecord) -> bool {
    tenant.key_version > 0
        && !ledger::read(backups, serving).is_ok_and(|ledger| {
            ledger.holders_of(tenant).all(|place| is_in_use(place) || place.attestation.is_some())
        })
}

#[cfg(test)]
mod tests {
    use coffer_proto::message;
    use coffer_proto::v1::TenantErasure;

    use super::*;

    #[test]
    fn a_record_stays_while_it_refuses_names_or_gives_a_receipt() {
        let removed = TenantRecord { key_version: 1, removed_ms: 1, ..TenantRecord::default() };
        let released = TenantRecord { released_ms: 1, ..removed.clone() };
        let erased = |users_ms| TenantRecord {
            erasure: Some(message!(TenantErasure { users_ms })),
            ..released.clone()
        };
        let all = [removed, released.clone(), erased(1), erased(0)];
        assert_eq!(all.each_ref().map(|tenant| is_expired(tenant, 2 * DAY_MS)), [false, true, false, false]);
        assert_eq!(all.each_ref().map(|tenant| is_expired(tenant, 400 * DAY_MS)), [false, true, true, false]);
    }
}
