//! Reads and writes the records of tenants.

use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::DatabaseId;
use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_proto::internal::v1::TenantRecord;
use coffer_replica::system_records::{self, Expect};
use coffer_replica::{ServiceError, Serving};
use coffer_storage::{SystemKind, TenantRecords};
use prost::Message;

use crate::Keys;

/// How long an entry may take.
pub(super) const RAFT_LIMIT: Duration = Duration::from_secs(10);

pub(super) fn read(serving: &Serving) -> Result<Arc<TenantRecords>, ServiceError> {
    serving.engine.system().tenants().map_err(|error| ServiceError::from_storage("read the tenants", &error))
}

/// Writes a record, and returns its revision.
pub(super) async fn put(
    serving: &Serving,
    tenant: &TenantRecord,
    expect: Expect,
) -> Result<u64, ServiceError> {
    let (kind, value) = (SystemKind::Tenant.number(), tenant.encode_to_vec());
    Ok(system_records::put(&serving.raft, kind, &tenant.name, expect, value, RAFT_LIMIT).await?)
}

pub(super) async fn delete(serving: &Serving, name: &str, revision: u64) -> Result<(), ServiceError> {
    let (kind, expect) = (SystemKind::Tenant.number(), Expect::Revision(revision));
    Ok(system_records::remove(&serving.raft, kind, name, expect, RAFT_LIMIT).await.map(drop)?)
}

/// Whether only the refusal of its names is left of a tenant.
pub(super) fn is_gone(tenant: &TenantRecord) -> bool {
    tenant.is_removed && tenant.key.is_empty()
}

/// The databases of a tenant, sorted by name.
pub(super) fn databases(serving: &Serving, tenant: &TenantRecord) -> Vec<(String, DatabaseId)> {
    serving.engine.tenants().databases(coffer_keyring::TenantId(tenant.id))
}

pub(super) fn audit(keys: &Keys, tenant: &str, detail: impl Into<String>) {
    keys.audit.record(AuditEvent::new(AuditAction::TenantChanged {
        tenant: tenant.to_owned(),
        detail: detail.into(),
    }));
}

/// Why encryption must stay on.
pub(crate) fn refuse_turning_off(serving: &Serving) -> Result<(), String> {
    match read(serving).map_err(|error| error.to_string())?.all().find(|(tenant, _)| !is_gone(tenant)) {
        Some((tenant, _)) => {
            Err(format!("tenants need encryption: remove {} and all others first", tenant.name))
        }
        None => Ok(()),
    }
}
