//! Erases tenants. After the waiting time, the leader drops a tenant's databases, takes the keys out of its record, and drops its users.
//! The cleanup then destroys the earlier copies of those keys.

use std::sync::Arc;

use coffer_access::manage::forget_tenant;
use coffer_backup::Backups;
use coffer_backup::former_keys::try_shipping_log;
use coffer_keys::tenants::{drop_databases, mark_removed, policy, require_encryption, store};
use coffer_proto::internal::v1::TenantRecord;
use coffer_proto::v1::{EraseTenantRequest, TenantErasure};
use coffer_proto::{MANAGED_KEY, message};
use coffer_replica::jobs::{Failures, Step};
use coffer_replica::{Deadline, Refusal, ServiceError, Serving};

use crate::{NEXT_ROUND, managed_records};

const DAY_SECONDS: u64 = 24 * 60 * 60;
const DEFAULT_WAIT_SECONDS: u64 = 7 * DAY_SECONDS;
const MAX_WAIT_SECONDS: u64 = 366 * DAY_SECONDS;

/// Orders an erasure, or changes its waiting time. That time counts from the first order, so a retry postpones nothing.
///
/// # Errors
/// This member doesn't lead, there is no such tenant, or the waiting time is too long.
pub async fn erase(
    backups: &Backups,
    serving: &Serving,
    request: &EraseTenantRequest,
    deadline: &Deadline,
) -> Result<(), ServiceError> {
    if request.wait_seconds > Some(MAX_WAIT_SECONDS) {
        return Err(Refusal::argument("the waiting time can be 366 days at most").into());
    }
    let (tenant, _) = store::find(serving, &request.name, deadline).await?;
    // An erasure needs encryption, because members destroy a record by destroying the keys of the files that
    // contain the record.
    require_encryption(serving)?;
    // The waiting time must not count from this member's own clock, which may be behind.
    if backups.member.time().belief().time_ms.is_none() {
        let why = "no majority of the members has agreed on the time yet: check their clocks, and retry";
        return Err(Refusal::not_now(why).into());
    }
    policy::ensure_receipt_key(serving).await?;
    let order = |tenant: &mut TenantRecord| {
        set_due(tenant, request.wait_seconds, serving.now_ms());
        tenant.is_erasure_inherited = false;
        Ok(())
    };
    if let (tenant, true) = store::edit(serving, &tenant, order).await? {
        let seconds = tenant.erasure.map_or(0, |erasure| (erasure.due_ms - erasure.ordered_ms) / 1000);
        store::audit(
            &backups.keys,
            &tenant.name,
            format!("its erasure was ordered, with a waiting time of {seconds} s"),
        );
        try_shipping_log(backups, serving).await;
    }
    Ok(())
}

fn set_due(tenant: &mut TenantRecord, wait_seconds: Option<u64>, now_ms: i64) {
    let wait_seconds = wait_seconds.or(tenant.erasure.is_none().then_some(DEFAULT_WAIT_SECONDS));
    let erasure = tenant.erasure.get_or_insert_with(|| message!(TenantErasure { ordered_ms: now_ms }));
    if let Some(seconds) = wait_seconds.filter(|_| !erasure.has_begun()) {
        erasure.due_ms = erasure.ordered_ms + seconds.cast_signed() * 1000;
    }
}

/// Cancels an erasure, if one is ordered.
///
/// # Errors
/// This member doesn't lead, there is no such tenant, or its erasure has begun.
pub async fn cancel_erasure(
    backups: &Backups,
    serving: &Serving,
    name: &str,
    deadline: &Deadline,
) -> Result<(), ServiceError> {
    let (tenant, _) = store::find(serving, name, deadline).await?;
    let cancel = |tenant: &mut TenantRecord| match tenant.erasure.take() {
        Some(erasure) if erasure.has_begun() => {
            Err(Refusal::not_now("the waiting time is over, and the erasure can't be undone").into())
        }
        _ => Ok(()),
    };
    if store::edit(serving, &tenant, cancel).await?.1 {
        store::audit(&backups.keys, name, "its erasure was cancelled");
        try_shipping_log(backups, serving).await;
    }
    Ok(())
}

/// Does the next step of all erasures that are due.
pub(crate) async fn step(backups: &Arc<Backups>, serving: &Serving) -> Step {
    let Some(records) = managed_records(serving)? else { return Ok(NEXT_ROUND) };
    let mut failures = Failures::default();
    // Create the receipt signing key early, so that a tenant can save the public key long before an erasure.
    failures.note(policy::ensure_receipt_key(serving).await);
    for (tenant, _) in records.with_history().filter(|(tenant, _)| tenant.erasure.is_some()) {
        failures.note_tenant(&tenant.name, Box::pin(advance(backups, serving, tenant)).await);
    }
    failures.then(NEXT_ROUND)
}

/// Does the next step of the erasure of `tenant`, if one is due.
async fn advance(backups: &Backups, serving: &Serving, tenant: &TenantRecord) -> Result<(), ServiceError> {
    let erasure = tenant.erasure.unwrap_or_default();
    if !erasure.has_begun() {
        if is_due(serving, tenant) && store::edit(serving, tenant, |tenant| begin(serving, tenant)).await?.1 {
            store::audit(&backups.keys, &tenant.name, "its erasure has begun");
        }
    } else if !store::is_erased(tenant) || tenant.cleanup.is_none() {
        drop_databases(serving, tenant).await?;
        let strip = |tenant: &mut TenantRecord| {
            mark_removed(serving, tenant);
            strip_keys(tenant, serving.now_ms());
            Ok(())
        };
        store::edit(serving, tenant, strip).await?;
        store::audit(
            &backups.keys,
            &tenant.name,
            "its databases were dropped, and its key was taken out of its record",
        );
    } else if erasure.users_ms == 0 {
        forget_tenant(&backups.commands.access, tenant, &Deadline::after(store::RAFT_LIMIT)).await?;
        let note = |tenant: &mut TenantRecord| {
            tenant.erasure.iter_mut().for_each(|erasure| erasure.users_ms = serving.now_ms());
            Ok(())
        };
        store::edit(serving, tenant, note).await?;
    }
    Ok(())
}

/// Whether the waiting time is over by a time that the replica set trusts.
///
/// A restored replica set holds its predecessor's erasures until the restore is accepted, because a cancellation may have missed the backups.
fn is_due(serving: &Serving, tenant: &TenantRecord) -> bool {
    let is_accepted = || serving.engine.system().unaccepted_restore().is_ok_and(|restore| restore.is_none());
    serving.trusted_now_ms().zip(tenant.erasure).is_some_and(|(now_ms, erasure)| erasure.due_ms <= now_ms)
        && (!tenant.is_erasure_inherited || is_accepted())
}

/// Marks the erasure as begun if it is due. From then on, the erasure can't be cancelled.
fn begin(serving: &Serving, tenant: &mut TenantRecord) -> Result<(), ServiceError> {
    let databases =
        store::databases(serving, tenant).len() + serving.engine.tenants().unconverted(tenant).len();
    let is_due = is_due(serving, tenant);
    if let Some(erasure) = tenant.erasure.as_mut().filter(|erasure| !erasure.has_begun() && is_due) {
        erasure.begun_ms = serving.now_ms();
        erasure.databases = databases as u32;
    }
    Ok(())
}

/// Takes all keys out of a tenant's record, and orders the cleanup. The names of the customer keys stay, for the receipt.
fn strip_keys(tenant: &mut TenantRecord, now_ms: i64) {
    let was_managed = tenant.key == MANAGED_KEY;
    tenant.wrapped_key.clear();
    tenant.older_keys.clear();
    tenant.login_seed.clear();
    tenant.key_version = 0;
    tenant.login = None;
    tenant.conversion_secret = None;
    tenant.link_replaces_key = false;
    store::begin_cleanup(tenant, was_managed, now_ms);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeating_an_order_postpones_nothing_and_one_that_has_begun_stays() {
        let mut tenant = TenantRecord::default();
        let due_after = |tenant: &mut TenantRecord, wait_seconds, now_ms| {
            set_due(tenant, wait_seconds, now_ms);
            tenant.erasure.unwrap().due_ms
        };
        assert_eq!(due_after(&mut tenant, None, 1000), 1000 + 7 * 86_400_000);
        assert_eq!(due_after(&mut tenant, Some(60), 5000), 61_000);
        assert_eq!([due_after(&mut tenant, Some(60), 9000), due_after(&mut tenant, None, 9000)], [61_000; 2]);
        tenant.erasure.as_mut().unwrap().begun_ms = 61_000;
        assert_eq!(due_after(&mut tenant, Some(600), 62_000), 61_000);
    }
}
