//! The storage quotas of tenants. Only the leader enforces them, by its own files.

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

/// How long a measurement holds. A tenant can exceed its quota by what it writes in this time.
const MEASUREMENT_LIFE: Duration = Duration::from_millis(250);

/// How long after a refused write the tenant's deletes are followed by compactions.
const COMPACTING_TIME: Duration = Duration::from_mins(10);

/// Those compactions pause this many times as long as the last one took.
const PAUSE_FACTOR: u32 = 9;

/// The last comparison of a tenant's size with its quota.
#[derive(Clone)]
pub struct Measurement {
    taken: Instant,
    /// Absent while the tenant is within its quota.
    refusal: Option<DocumentError>,
}

/// The last compaction of a database whose tenant was over its quota.
#[derive(Clone, Copy)]
pub struct Compaction {
    writes_end: u64,
    rests_until: Instant,
}

/// While it exists, this member doesn't enforce a tenant's quota.
#[derive(Debug)]
pub struct QuotaWaiver {
    _held: Arc<()>,
}

/// Replaces any earlier waiver for this tenant.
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

fn bytes_of(databases: &Databases, slot: &DatabaseSlot) -> u64 {
    let measured = slot.instance().and_then(|instance| stored_bytes(&databases.published(instance)).ok());
    measured.unwrap_or_else(|| {
        let noted = slot.note().closed_stats.unwrap_or_default();
        noted.stored_bytes.unwrap_or(noted.size_on_disk)
    })
}

/// Checks that a database may grow.
///
/// # Errors
/// `DiskFull`: it is a tenant's that has reached its quota.
pub fn check_quota(databases: &Databases, database: DatabaseId) -> Result<(), StorageError> {
    let Ok(slot) = databases.map().get(database) else { return Ok(()) };
    let Some(key_state) = slot.lock().map(|lock| &lock.key_state) else { return Ok(()) };
    if key_state.quota_waiver.lock().strong_count() > 0 {
        return Ok(());
    }
    let known = key_state.measurement.lock().clone().filter(|known| known.taken.elapsed() < MEASUREMENT_LIFE);
    let measurement = match known {
        Some(known) => known,
        None => {
            let measured = measure(databases, database)?;
            key_state.measurement.lock().insert(measured).clone()
        }
    };
    measurement.refusal.map_or(Ok(()), |refusal| Err(StorageError::DiskFull(refusal)))
}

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

/// Compacts a database that has changed while its tenant is over its quota. Deleted documents would otherwise count until later
/// writes cause a compaction, and those writes are refused. Blocks.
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
