//! The storage quotas of tenants. Only the leader enforces them, and it measures a tenant's size in its own files.
//!
//! | what a tenant stores | how its quota limits that |
//! | --- | --- |
//! | documents, indexes and definitions, also in the temporary collections of `$out` | writes that add data are refused at the quota |
//! | the entries of an index that is being built | a step that doesn't fit is refused, and the build then fails |
//! | events of change streams | the oldest are trimmed to the room that is left; writes are refused at twice the quota |
//! | copies that a restore has made beside the databases | they count only for writes to a copy |
//!
//! Events don't cause a refusal at the quota itself, because deletes record events too, and would then free no room.

use std::time::{Duration, Instant};

use coffer_document::{DocumentError, ErrorCode};
use coffer_keyring::{DatabaseId, TenantId};
use coffer_proto::internal::v1::TenantRecord;

use super::{DatabaseSlot, Databases, Work, note::stats_end};
use crate::{
    blocking::blocking,
    engine::{
        records::{EventLog, stored_bytes},
        state::State,
    },
    error::StorageError,
    instance::{DatabaseInstance, Key, rewrite::compact},
};

/// How long a measurement of a tenant's size is reused, unless the writes since then may have filled the quota.
const MEASUREMENT_MAX_AGE: Duration = Duration::from_millis(250);

/// However large the documents are, events may take the quota divided by this, so that streams work at the quota too.
const EVENT_RESERVE_DIVISOR: u64 = 10;

/// For this long after a write was refused for the quota, the tenant's databases are compacted when they change, so
/// that deletes free space.
const COMPACTING_TIME: Duration = Duration::from_mins(10);

/// After a compaction for the quota, the database's next one waits this many times as long as the compaction took. So a
/// database is compacted at most a tenth of the time.
const PAUSE_FACTOR: u32 = 9;

/// About how many bytes some databases take on this member.
#[derive(Clone, Copy, Default)]
struct Size {
    /// Documents, indexes and definitions.
    data: u64,
    events: u64,
}

/// The size of a tenant that has a quota.
#[derive(Clone, Copy)]
pub struct Measurement {
    taken: Instant,
    /// Of all databases of the tenant.
    size: Size,
    /// The part of `size.data` that is in copies which a restore has made.
    copy_bytes: u64,
    /// The uncompressed bytes of the writes that were evaluated since the measurement.
    written_bytes: u64,
    /// Whether a write was refused because of this measurement.
    has_refused: bool,
}

impl Measurement {
    /// Whether a write must be refused if the tenant has grown by `growth` bytes since the measurement.
    fn is_full(&self, quota: u64, counts_copies: bool, growth: u64) -> bool {
        let data = self.size.data - if counts_copies { 0 } else { self.copy_bytes } + growth;
        data >= quota || data + self.size.events >= quota.saturating_mul(2)
    }

    /// The bytes that the tenant's events may take.
    fn room_for_events(&self, quota: u64) -> u64 {
        quota.saturating_sub(self.size.data - self.copy_bytes).max(quota / EVENT_RESERVE_DIVISOR)
    }
}

/// The last compaction of a database whose tenant was over its quota.
#[derive(Clone, Copy)]
pub struct Compaction {
    /// The database's log position when the compaction began. Another compaction is useful only after later writes.
    writes_end: u64,
    /// The earliest time for the next compaction.
    rests_until: Instant,
}

/// About how many bytes the documents, indexes and events of a tenant take on this member. Opens no database.
pub fn tenant_bytes(databases: &Databases, tenant: TenantId) -> u64 {
    let slots = databases.map().of_tenant(tenant);
    slots.iter().map(|slot| size_of_database(databases, slot)).map(|size| size.data + size.events).sum()
}

/// The size of one database. An open database is measured. For one that is closed, locked or unreadable, the size comes from
/// its note.
fn size_of_database(databases: &Databases, slot: &DatabaseSlot) -> Size {
    let measured = slot.instance().and_then(|instance| size_of_state(&databases.published(instance)).ok());
    measured.unwrap_or_else(|| {
        let note = slot.note();
        let noted = note.closed_stats.unwrap_or_default();
        let data = noted.stored_bytes.unwrap_or(noted.size_on_disk);
        let deferred = if slot.has_work() { 0 } else { slot.backlog().bytes_beyond(stats_end(&note)) };
        Size { data: data + deferred, events: noted.event_bytes.min(noted.size_on_disk.saturating_sub(data)) }
    })
}

fn size_of_state(state: &State) -> Result<Size, StorageError> {
    let in_files = state.instance.stored_bytes([Key::EVENTS.to_vec(), Key::ORIGINALS.to_vec()])?;
    // Both numbers can be too high. The files keep trimmed events until a compaction, and the event log counts documents that
    // its events share with a collection.
    let log = EventLog::of(state)?;
    let logged = log.oldest()?.map_or(0, |(_, oldest)| log.end_offset() - oldest.offset);
    Ok(Size { data: stored_bytes(state)?, events: logged.min(in_files) })
}

/// Measures all databases of `tenant`, and remembers the result.
fn measure(databases: &Databases, tenant: &TenantRecord) -> Measurement {
    let mut total = Size::default();
    let mut copy_bytes = 0;
    let slots = databases.map().of_tenant(TenantId(tenant.id));
    for slot in &slots {
        let size = blocking(|| size_of_database(databases, slot));
        total.data += size.data;
        if tenant.copy_databases.contains(&slot.id().0) {
            copy_bytes += size.data;
        }
        total.events += size.events;
    }
    let measurement =
        Measurement { taken: Instant::now(), size: total, copy_bytes, written_bytes: 0, has_refused: false };
    *databases.key_state(TenantId(tenant.id)).measurement.lock() = Some(measurement);
    slots.iter().for_each(|slot| databases.work_queues().add_for(Work::Space, slot.id()));
    measurement
}

/// The size of a write that adds data.
#[derive(Clone, Copy)]
pub enum Growth {
    /// A write of so many bytes, which passes as long as the quota has any room.
    Write(usize),
    /// A step of an index build, which must fit into the quota. A step can be many times larger than the request that has caused it.
    Build(usize),
}

/// Checks that the quota of the tenant that has the database `name` allows a write that adds data, and notes the write's
/// `growth`. The database need not exist. A database that belongs to no tenant, or awaits its conversion, always passes.
///
/// # Errors
/// `DiskFull` with the code `TenantQuotaExceeded` if the tenant has reached its quota; the tenant's record can't be read.
pub fn check_quota(databases: &Databases, name: &str, growth: Growth) -> Result<(), StorageError> {
    let (bytes, needed_bytes) = match growth {
        Growth::Write(bytes) => (bytes as u64, 0),
        Growth::Build(bytes) => (bytes as u64, bytes as u64),
    };
    let tenants = databases.gate().tenants()?;
    let Some(tenant) = tenants.owner(name).filter(|tenant| tenant.quota_bytes > 0 && !tenant.is_removed)
    else {
        return Ok(());
    };
    let id = databases.id(name);
    if id.is_some_and(|id| databases.tenant_of(id).is_none()) {
        return Ok(());
    }
    let quota = tenant.quota_bytes;
    let is_copy = id.is_some_and(|id| tenant.copy_databases.contains(&id.0));
    let key_state = databases.key_state(TenantId(tenant.id));
    let is_conclusive = |known: &Measurement| {
        known.taken.elapsed() < MEASUREMENT_MAX_AGE
            && known.is_full(quota, is_copy, needed_bytes)
                == known.is_full(quota, is_copy, needed_bytes + known.written_bytes)
    };
    let known = key_state.measurement.lock().filter(is_conclusive);
    let measurement = known.unwrap_or_else(|| measure(databases, tenant));
    let is_full = measurement.is_full(quota, is_copy, needed_bytes);
    if let Some(last) = key_state.measurement.lock().as_mut() {
        last.has_refused |= is_full;
        last.written_bytes += if is_full { 0 } else { bytes };
    }
    if !is_full {
        return Ok(());
    }
    let problem =
        if measurement.is_full(quota, is_copy, 0) { "has reached" } else { "has no room for the index in" };
    let message = format!(
        "the tenant {} {problem} its storage quota of {quota} bytes: delete documents or drop collections, or ask the operator \
         to raise the quota",
        tenant.name
    );
    Err(StorageError::DiskFull(DocumentError::new(ErrorCode::TenantQuotaExceeded, message)))
}

/// Compresses the unflushed writes of a tenant's `database` into its files, and has the next write measure the tenant again. Blocks.
///
/// # Errors
/// The disk fails.
pub fn flush_for_quota(databases: &Databases, database: DatabaseId) -> Result<(), StorageError> {
    let Ok(slot) = databases.map().get(database) else { return Ok(()) };
    if let Some(lock) = slot.lock().filter(|_| databases.has_room_for_flush()) {
        databases.flush(&slot)?;
        *lock.key_state.measurement.lock() = None;
    }
    Ok(())
}

/// Notes a write to `database` that no quota refuses, such as a delete, whose events need room nevertheless.
pub fn note_growth(databases: &Databases, database: DatabaseId, bytes: usize) {
    let Some(tenant) = databases.tenant_of(database) else { return };
    if let Some(last) = databases.key_state(tenant).measurement.lock().as_mut() {
        last.written_bytes += bytes as u64;
    }
}

/// The databases of the tenants whose events exceed the room that their quota leaves. Only tenants that have written under this
/// leader are measured. Blocks.
///
/// # Errors
/// The tenants' records can't be read.
pub fn databases_with_excess_events(databases: &Databases) -> Result<Vec<DatabaseId>, StorageError> {
    let mut found = Vec::new();
    let tenants = databases.gate().tenants()?;
    for (tenant, _) in tenants.all().filter(|(tenant, _)| tenant.quota_bytes > 0 && !tenant.is_removed) {
        let exceeds = |size: &Measurement| size.size.events > size.room_for_events(tenant.quota_bytes);
        let last = *databases.key_state(TenantId(tenant.id)).measurement.lock();
        let Some(last) = last.filter(|last| last.written_bytes > 0 || exceeds(last)) else { continue };
        let measured = measure(databases, tenant);
        // A tenant that was refused still needs its compactions.
        if let Some(now) = databases.key_state(TenantId(tenant.id)).measurement.lock().as_mut() {
            now.has_refused |= last.has_refused;
        }
        if exceeds(&measured) {
            let slots = databases.map().of_tenant(TenantId(tenant.id));
            let has_events =
                |slot: &DatabaseSlot| !slot.is_refused() && size_of_database(databases, slot).events > 0;
            found.extend(slots.iter().filter(|slot| has_events(slot)).map(|slot| slot.id()));
        }
    }
    found.retain(|id| databases.takes_writes(*id));
    Ok(found)
}

/// How many of the `logged_bytes` in the event log of `database` fit into its tenant's quota, if each database of the tenant
/// gives up the same fraction. `None` if all of them fit.
pub fn event_allowance(databases: &Databases, database: DatabaseId, logged_bytes: u64) -> Option<u64> {
    let tenants = databases.gate().tenants().ok()?;
    let tenant = tenants.owner(&databases.name(database)?).filter(|tenant| tenant.quota_bytes > 0)?;
    let last = (*databases.key_state(TenantId(tenant.id)).measurement.lock())?;
    let room = last.room_for_events(tenant.quota_bytes);
    let allowed = (u128::from(logged_bytes) * u128::from(room)).checked_div(last.size.events.into())?;
    u64::try_from(allowed).ok().filter(|allowed| *allowed < logged_bytes)
}

/// Compacts a database that has changed while its tenant is over its quota. Deleted documents count towards the quota
/// until a compaction removes them. RocksDB would compact only after more writes, and those writes are refused. Blocks.
///
/// Returns whether the tenant was measured lately, so that a compaction can become due without a write.
pub(super) fn compact_if_over_quota(slot: &DatabaseSlot, instance: &DatabaseInstance) -> bool {
    let Some(lock) = slot.lock() else { return false };
    let measurement = lock.key_state.measurement.lock().filter(|last| last.taken.elapsed() < COMPACTING_TIME);
    let began = Instant::now();
    let writes_end = instance.writes_end();
    let is_due = |last: Compaction| last.writes_end != writes_end && last.rests_until <= began;
    if measurement.is_some_and(|last| last.has_refused) && lock.quota_compaction.lock().is_none_or(is_due) {
        compact(instance.db());
        let rests_until = Instant::now() + began.elapsed() * PAUSE_FACTOR;
        *lock.quota_compaction.lock() = Some(Compaction { writes_end, rests_until });
    }
    measurement.is_some()
}
