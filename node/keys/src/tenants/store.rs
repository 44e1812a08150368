//! Reads and writes the records of tenants.

use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::DatabaseId;
use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_proto::internal::v1::{CleanupRecord, TenantRecord};
use coffer_proto::message;
use coffer_proto::v1::TenantCleanup;
use coffer_replica::system_records::{self, Expect, PutError};
use coffer_replica::{Deadline, PausePoint, ServiceError, Serving, linearize, refuse_unless_leader};
use coffer_storage::{SystemKind, TenantRecords};

use super::report::no_tenant;
use crate::Keys;

/// The timeout for committing a log entry, or for confirming the leadership.
pub const RAFT_LIMIT: Duration = Duration::from_secs(10);

/// The limit on attempts to change a record. A conflict means that another change of the same tenant has succeeded.
const TRIES: u32 = 20;

/// Returns the tenant records from this member's local state, which may lag behind the leader.
///
/// # Errors
/// A record is unreadable.
pub fn read(serving: &Serving) -> Result<Arc<TenantRecords>, ServiceError> {
    serving.engine.system().tenants().map_err(|error| ServiceError::from_storage("read the tenants", &error))
}

/// Returns the tenant records including all acknowledged changes.
///
/// # Errors
/// This member doesn't lead.
pub async fn latest(serving: &Serving, deadline: &Deadline) -> Result<Arc<TenantRecords>, ServiceError> {
    refuse_unless_leader(&serving.raft)?;
    linearize(&serving.raft, deadline).await?;
    read(serving)
}

/// Returns the latest record and revision of the tenant `name`, even if the tenant was removed.
///
/// # Errors
/// This member doesn't lead, or there is no such tenant.
pub async fn find(
    serving: &Serving,
    name: &str,
    deadline: &Deadline,
) -> Result<(TenantRecord, u64), ServiceError> {
    Ok(latest(serving, deadline).await?.named(name).cloned().ok_or_else(no_tenant)?)
}

/// Writes a record, and returns its revision.
pub(super) async fn put(
    serving: &Serving,
    tenant: &TenantRecord,
    expect: Expect,
) -> Result<u64, ServiceError> {
    Ok(send(serving, &*read(serving)?, tenant, expect).await?)
}

async fn send(
    serving: &Serving,
    records: &TenantRecords,
    tenant: &TenantRecord,
    expect: Expect,
) -> Result<u64, PutError> {
    let mut tenant = tenant.clone();
    let stored = records.named(&tenant.name).map(|(stored, _)| stored);
    match stored.filter(|stored| stored.id == tenant.id) {
        Some(stored) => tenant.created_index = stored.created_index,
        // The record of a removed tenant is only being moved to another name, and keeps its `created_index`.
        None if tenant.is_removed => {}
        None => tenant.created_index = serving.engine.databases().published_index(),
    }
    tenant.had_attached_wrap |=
        stored.is_some_and(|old| old.had_attached_wrap || (!old.is_wrap_detached && old.key_version > 0));
    tenant.is_wrap_detached = true;
    let revision = serving.put_tenant(&tenant, expect, RAFT_LIMIT).await?;
    serving.reach(PausePoint::TenantRecordStored).await;
    Ok(revision)
}

/// Changes the present record of `tenant` by compare-and-set. Returns the result, and whether anything has changed.
///
/// # Errors
/// `change` has failed, this member doesn't lead, or the tenant no longer has this name.
pub async fn edit(
    serving: &Serving,
    tenant: &TenantRecord,
    change: impl Fn(&mut TenantRecord) -> Result<(), ServiceError>,
) -> Result<(TenantRecord, bool), ServiceError> {
    for _ in 0..TRIES {
        let records = latest(serving, &Deadline::after(RAFT_LIMIT)).await?;
        let (before, revision) =
            records.named(&tenant.name).filter(|(now, _)| now.id == tenant.id).ok_or_else(no_tenant)?;
        let mut after = before.clone();
        change(&mut after)?;
        if after == *before {
            return Ok((after, false));
        }
        match send(serving, &records, &after, Expect::Revision(*revision)).await {
            Err(PutError::Conflict { .. }) => {}
            stored => return Ok(stored.map(|_| (after, true))?),
        }
    }
    Err(PutError::Conflict { present: 0 }.into())
}

/// Deletes a record if it still has this revision.
///
/// # Errors
/// The record has changed, or this member doesn't lead.
pub async fn delete(serving: &Serving, name: &str, revision: u64) -> Result<(), ServiceError> {
    Ok(remove(serving, name, revision).await?)
}

async fn remove(serving: &Serving, name: &str, revision: u64) -> Result<(), PutError> {
    let kind = SystemKind::Tenant.number();
    system_records::remove(&serving.raft, kind, name, Expect::Revision(revision), RAFT_LIMIT).await.map(drop)
}

/// Renames the record of a released tenant, so that a new tenant can take the original name. Starts over if the tenant's erasure
/// notes its progress in the record meanwhile.
pub(super) async fn move_aside(serving: &Serving, released: &TenantRecord) -> Result<(), ServiceError> {
    for _ in 0..TRIES {
        let records = latest(serving, &Deadline::after(RAFT_LIMIT)).await?;
        let Some((now, revision)) = records.named(&released.name).filter(|(now, _)| now.id == released.id)
        else {
            return Ok(());
        };
        let moved = TenantRecord { name: TenantRecords::former_name(now), ..now.clone() };
        put(serving, &moved, Expect::Anything).await?;
        match remove(serving, &now.name, *revision).await {
            Err(PutError::Conflict { .. }) => {}
            removed => return Ok(removed?),
        }
    }
    Err(PutError::Conflict { present: 0 }.into())
}

/// Whether a tenant has neither databases nor a key in use. Its record may still keep its names refused.
pub fn is_gone(tenant: &TenantRecord) -> bool {
    tenant.is_removed && (tenant.removed_ms != 0 || tenant.key.is_empty())
}

/// Whether a tenant's erasure has begun, and so can no longer be cancelled. The record may still have the tenant's keys.
pub fn has_erasure_begun(tenant: &TenantRecord) -> bool {
    tenant.erasure.is_some_and(|erasure| erasure.has_begun())
}

/// Whether a tenant's erasure has taken the keys out of its record. Members and backups may still have earlier copies.
pub fn is_erased(tenant: &TenantRecord) -> bool {
    has_erasure_begun(tenant) && tenant.removed_ms != 0 && tenant.login_seed.is_empty()
}

/// Whether `ListTenants` and the other calls of the tenant service show a tenant.
pub(super) fn is_listed(tenant: &TenantRecord, now_ms: i64) -> bool {
    tenant.removed_ms == 0 || tenant.kept_until_ms > now_ms
}

/// Starts a cleanup, in which the leader has the former keys destroyed that a change of the record leaves behind. An
/// unfinished cleanup starts over.
pub fn begin_cleanup(tenant: &mut TenantRecord, replaces_managed_key: bool, now_ms: i64) {
    let has_managed_key = replaces_managed_key
        || progress(tenant).is_some_and(|earlier| earlier.has_managed_key && !is_complete(earlier));
    let progress = Some(message!(TenantCleanup { began_ms: now_ms, has_managed_key }));
    tenant.cleanup = Some(CleanupRecord { progress, is_reviewed: true, ..CleanupRecord::default() });
}

/// The progress of a tenant's last cleanup.
pub fn progress(tenant: &TenantRecord) -> Option<&TenantCleanup> {
    tenant.cleanup.as_ref()?.progress.as_ref()
}

/// Whether a cleanup has finished on both the members and the backups.
pub fn is_complete(cleanup: &TenantCleanup) -> bool {
    cleanup.members_ms != 0 && cleanup.backups_ms != 0
}

/// Whether a tenant's cleanup still has work for the present members. A former member that is pending doesn't count.
pub fn awaits_members(tenant: &TenantRecord) -> bool {
    progress(tenant).is_some_and(|progress| progress.members_ms == 0)
        && tenant.cleanup.as_ref().is_some_and(|cleanup| !cleanup.are_present_members_done)
}

/// The databases of a tenant, sorted by name.
pub fn databases(serving: &Serving, tenant: &TenantRecord) -> Vec<(String, DatabaseId)> {
    serving.engine.tenants().databases(coffer_keyring::TenantId(tenant.id))
}

/// Writes a line about a tenant into the audit log. That log is not encrypted, so `detail` must name no database.
pub fn audit(keys: &Keys, tenant: &str, detail: impl Into<String>) {
    keys.audit.record(AuditEvent::new(AuditAction::TenantChanged {
        tenant: tenant.to_owned(),
        detail: detail.into(),
    }));
}

/// Refuses to turn encryption off while any tenant exists, or a removed tenant's keys are still being destroyed.
pub(crate) fn refuse_turning_off(serving: &Serving) -> Result<(), String> {
    let needs_encryption = |tenant: &TenantRecord| {
        !is_gone(tenant)
            || awaits_members(tenant)
            || tenant.erasure.is_some_and(|erasure| erasure.users_ms == 0)
    };
    match read(serving).map_err(|error| error.to_string())?.all().find(|(tenant, _)| needs_encryption(tenant))
    {
        Some((tenant, _)) if is_gone(tenant) => Err(format!(
            "the keys of the tenant {} are still being destroyed: retry when that is complete",
            tenant.name
        )),
        Some((tenant, _)) => {
            Err(format!("tenants need encryption: remove {} and all others first", tenant.name))
        }
        None => Ok(()),
    }
}
