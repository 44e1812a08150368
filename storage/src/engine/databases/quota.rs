//! The storage quotas of tenants. Only the leader enforces them, and it measures a tenant's size in its own files.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use coffer_document::{DocumentError, ErrorCode};
use coffer_keyring::{DatabaseId, TenantId};

use super::{DatabaseSlot, Databases};
use crate::{
    engine::records::{ADMIN, stored_bytes},
    error::StorageError,
    instance::{DatabaseInstance, rewrite::compact},
};

/// How long a measurement of a tenant's size is reused. A tenant can exceed its quota by what it writes in this time.
const MEASUREMENT_MAX_AGE: Duration = Duration::from_millis(250);

/// For this long after a write was refused for the quota, the tenant's databases are compacted when they change, so
/// that deletes free space.
const COMPACTING_TIME: Duration = Duration::from_mins(10);

/// After a compaction for the quota, the database's next one waits this many times as long as the compaction took. So a
/// database is compacted at most a tenth of the time.
const PAUSE_FACTOR: u32 = 9;

/// The last comparison of a tenant's size with its quota.
#[derive(Clone)]
pub struct Measurement {
    taken: Instant,
    /// The error for writes that add data; `None` while the tenant is within its quota.
    refusal: Option<DocumentError>,
}

/// The last compaction of a database whose tenant was over its quota.
#[derive(Clone, Copy)]
pub struct Compaction {
    /// The database's log position when the compaction began. Another compaction is useful only after later writes.
    writes_end: u64,
    /// The earliest time for the next compaction.
    rests_until: Instant,
}

/// A guard that suspends a tenant's storage quota on this member until it is dropped.
#[derive(Debug)]
pub struct QuotaWaiver {
    _held: Arc<()>,
}

/// Suspends a tenant's quota on this member until the returned waiver is dropped. Any earlier waiver for the tenant
/// loses its effect.
pub fn waive_quota(databases: &Databases, tenant: TenantId) -> QuotaWaiver {
    let held = Arc::new(());
    *databases.key_state(tenant).quota_waiver.lock() = Arc::downgrade(&held);
    QuotaWaiver { _held: held }
}

/// About how many bytes the documents and indexes of a tenant take on this member. Opens no database.
pub fn tenant_bytes(databases: &Databases, tenant: TenantId) -> u64 {
    let slots = databases.map().of_tenant(tenant);
    slots.iter().map(|slot| bytes_of(databases, slot)).sum()
}

/// About how many bytes the documents and indexes of one database take. An open database is measured. For one that is
/// closed, locked or unreadable, the size comes from its note.
fn bytes_of(databases: &Databases, slot: &DatabaseSlot) -> u64 {
    let measured = slot.instance().and_then(|instance| stored_bytes(&databases.published(instance)).ok());
    measured.unwrap_or_else(|| {
        let noted = slot.note().closed_stats.unwrap_or_default();
        noted.stored_bytes.unwrap_or(noted.size_on_disk)
    })
}

/// Checks that the quota of a database's tenant allows a write that adds data. A database that belongs to no tenant
/// always passes.
///
/// # Errors
/// `DiskFull` with the code `TenantQuotaExceeded` if the tenant has reached its quota; the tenant's record can't be
/// read.
pub fn check_quota(databases: &Databases, database: DatabaseId) -> Result<(), StorageError> {
    let Ok(slot) = databases.map().get(database) else { return Ok(()) };
    let Some(key_state) = slot.lock().map(|lock| &lock.key_state) else { return Ok(()) };
    if key_state.quota_waiver.lock().strong_count() > 0 {
        return Ok(());
    }
    let known =
        key_state.measurement.lock().clone().filter(|known| known.taken.elapsed() < MEASUREMENT_MAX_AGE);
    let measurement = match known {
        Some(known) => known,
        None => {
            let measured = measure(databases, database)?;
            key_state.measurement.lock().insert(measured).clone()
        }
    };
    measurement.refusal.map_or(Ok(()), |refusal| Err(StorageError::DiskFull(refusal)))
}

/// Compares the size of all databases of the tenant that owns `database` with that tenant's quota. A quota of 0 means
/// no limit.
fn measure(databases: &Databases, database: DatabaseId) -> Result<Measurement, StorageError> {
    let tenants = databases.tenant_records(&databases.state(ADMIN)?)?;
    let name = databases.name(database).unwrap_or_default();
    let limited = tenants.owner(&name).filter(|tenant| tenant.quota_bytes > 0);
    let refusal = limited.filter(|tenant| tenant_bytes(databases, TenantId(tenant.id)) >= tenant.quota_bytes).map(|tenant| {
        let message = format!(
            "the tenant {} has reached its storage quota of {} bytes: delete documents or drop collections, or ask the operator \
             to raise the quota",
            tenant.name, tenant.quota_bytes
        );
        DocumentError::new(ErrorCode::TenantQuotaExceeded, message)
    });
    Ok(Measurement { taken: Instant::now(), refusal })
}

/// Compacts a database that has changed while its tenant is over its quota. Deleted documents count towards the quota
/// until a compaction removes them. RocksDB would compact only after more writes, and those writes are refused. Blocks.
pub(super) fn compact_if_over_quota(slot: &DatabaseSlot, instance: &DatabaseInstance) {
    let Some(lock) = slot.lock() else { return };
    let is_over = |last: &Measurement| last.refusal.is_some() && last.taken.elapsed() < COMPACTING_TIME;
    let began = Instant::now();
    let writes_end = instance.writes_end();
    let is_due = |last: Compaction| last.writes_end != writes_end && last.rests_until <= began;
    if lock.key_state.measurement.lock().as_ref().is_some_and(is_over)
        && lock.quota_compaction.lock().is_none_or(is_due)
    {
        compact(instance.db());
        let rests_until = Instant::now() + began.elapsed() * PAUSE_FACTOR;
        *lock.quota_compaction.lock() = Some(Compaction { writes_end, rests_until });
    }
}
