//! The one gate through which the requests of clients reach the databases of tenants.
//!
//! The gate refuses a request while the tenant is suspended, or is being locked, removed, erased or brought back. It adds the tenant to the
//! [`Bill`] of each request that it admits. A request passes the gate wherever it takes the state of a database
//! ([`Databases::state`]), looks a database up by name, continues a cursor, or is shown a document in an event. A write passes it once more in
//! its sequencer. The member's own work, such as backups, restores and index builds, has no bill and is never refused here.
//!
//! Invariants:
//! - Callers authorize a request first, because a refusal reveals the tenant's state.
//! - No write of a client follows a refusing record of its tenant in the log. The leader [closes](Gate::close) the gate, lets each
//!   of the tenant's sequencers pass on what it has admitted, and only then proposes the record.
//! - No write of a client that [depends on](Gate::check_not_restored) the state before a restore in place follows that restore's switch.

use std::sync::Arc;

use coffer_document::{DocumentError, ErrorCode};
use coffer_keyring::{DatabaseId, TenantId, planted};
use coffer_memory::Bill;
use coffer_proto::internal::v1::TenantRecord;
use parking_lot::Mutex;

use super::{Databases, quota};
use crate::{
    engine::records::{ADMIN, SystemKind, TenantRecords, switches::last_restore_id, system_record},
    error::StorageError,
};

/// What the gate remembers between requests.
#[derive(Default)]
pub(super) struct GateState {
    /// The published records, with the number of changes to system records at which they were read.
    published: Mutex<Option<(u64, Arc<TenantRecords>)>>,
    /// The refusing records that this member is proposing.
    proposed: Arc<Mutex<Vec<Arc<TenantRecord>>>>,
}

/// The gate of a member's databases.
#[derive(Clone, Copy)]
pub struct Gate<'a>(pub(super) &'a Databases);

/// Keeps the gate closed for one tenant until it is dropped. See [`Gate::close`].
pub struct ClosedGate {
    proposed: Arc<Mutex<Vec<Arc<TenantRecord>>>>,
    record: Arc<TenantRecord>,
    /// The databases whose sequencers may have admitted a write before the gate was closed.
    pub databases: Vec<DatabaseId>,
}

impl Drop for ClosedGate {
    fn drop(&mut self) {
        self.proposed.lock().retain(|record| !Arc::ptr_eq(record, &self.record));
    }
}

impl Gate<'_> {
    /// Admits a request to the database `name`, which need not exist, and bills the request to the database's tenant.
    ///
    /// # Errors
    /// `TenantSuspended`, or the reason why the tenant is being locked.
    pub fn admit(self, name: &str) -> Result<(), DocumentError> {
        // The proposed records come first: a record leaves that list only after it is published.
        let proposed = self.0.gate.proposed.lock().clone();
        for tenant in proposed.iter().filter(|tenant| TenantRecords::covers(tenant, name)) {
            self.check_state(tenant, name)?;
        }
        // Unreadable records stop the member, and then no database answers.
        let Ok(tenants) = self.tenants() else { return Ok(()) };
        let Some(tenant) = tenants.owner(name) else { return Ok(()) };
        self.check_state(tenant, name)?;
        if tenant.is_removed || !self.is_own(tenant, name) {
            return Ok(());
        }
        let key_state = self.0.key_state(TenantId(tenant.id));
        // Locking the databases waits for the disk, and no request may be served meanwhile.
        if let Some(refusal) = key_state.refusal_until_withdrawn() {
            return Err(refusal);
        }
        // A tenant without its key is refused by the database's lock, and doesn't pay for that.
        if key_state.refusal().is_none() {
            Bill::add_to_current(tenant.id);
        }
        Ok(())
    }

    /// As [`Self::admit`], for the database with this id. A database that doesn't exist passes.
    ///
    /// # Errors
    /// `Locked`, with the code `TenantSuspended`.
    pub(crate) fn admit_id(self, id: DatabaseId) -> Result<(), StorageError> {
        self.0.name(id).map_or(Ok(()), |name| self.admit(&name).map_err(StorageError::Locked))
    }

    /// As [`Self::admit_id`] if this thread works for the request of a client. The member's own work always passes.
    pub(crate) fn admit_current(self, id: DatabaseId) -> Result<(), StorageError> {
        if id == ADMIN || Bill::current().is_none() { Ok(()) } else { self.admit_id(id) }
    }

    /// As [`Self::admit_id`], as the last check before the write or the commit of a client is proposed.
    pub(crate) fn admit_write(self, id: DatabaseId) -> Result<(), StorageError> {
        // Planted: what was admitted when it began is not checked again.
        if planted!(WriteAfterRemoval) { Ok(()) } else { self.admit_id(id) }
    }

    /// Refuses a write that depends on the state at the log index `since`, if `tenant` was restored in place after that index. The
    /// write would mix the replaced state with the restored one. The check covers the whole tenant, because a write can create
    /// a database that the switch didn't know.
    ///
    /// # Errors
    /// `Locked`, with the code `TenantRestored`; the disk fails.
    pub fn check_not_restored(self, tenant: TenantId, since: u64) -> Result<(), StorageError> {
        let last_restore =
            system_record(&self.0.state(ADMIN)?, SystemKind::Backup, &last_restore_id(tenant))?;
        if last_restore.is_none_or(|record| record.revision <= since) {
            return Ok(());
        }
        let why = "the tenant was restored to another moment after this write or transaction began, which has undone its \
                   changes: check the restored data before you send it again";
        Err(StorageError::Locked(DocumentError::new(ErrorCode::TenantRestored, why)))
    }

    /// As [`Self::check_not_restored`], for the tenant of the database `id`. A database without a tenant passes.
    ///
    /// # Errors
    /// As [`Self::check_not_restored`].
    pub(crate) fn admit_since(self, id: DatabaseId, since: u64) -> Result<(), StorageError> {
        let Some(tenant) = self.0.tenant_of(id) else { return Ok(()) };
        self.check_not_restored(tenant, since)
    }

    /// Checks that the quota of the tenant that has the name `name` allows a new database.
    ///
    /// # Errors
    /// `DiskFull` with the code `TenantQuotaExceeded`; the tenants' records can't be read.
    pub fn check_room_for_database(self, name: &str) -> Result<(), StorageError> {
        quota::check_quota(self.0, name, quota::Growth::Write(0))
    }

    /// Refuses requests as if `record` were published, until the result is dropped. The caller holds the result until Raft has
    /// applied or discarded the record. Returns `None` if the record refuses no requests.
    pub fn close(self, record: &TenantRecord) -> Option<ClosedGate> {
        reason_to_refuse(record)?;
        let record = Arc::new(record.clone());
        let proposed = self.0.gate.proposed.clone();
        proposed.lock().push(record.clone());
        // The list is made after the gate is closed, so a database that it lacks has no admitted write.
        let databases = self.0.map().matching(&record.databases).into_values().collect();
        Some(ClosedGate { proposed, record, databases })
    }

    /// The name of the tenant for which grants on `tenant/NAME` reach the database `name`. That database may have been dropped.
    pub(crate) fn tenant_name(self, name: &str) -> Option<String> {
        let tenants = self.tenants().ok()?;
        tenants.owner(name).filter(|tenant| self.is_own(tenant, name)).map(|tenant| tenant.name.clone())
    }

    /// The records of all tenants in the published state.
    ///
    /// # Errors
    /// The engine is closing, or a record is unreadable.
    pub(crate) fn tenants(self) -> Result<Arc<TenantRecords>, StorageError> {
        let changes = self.0.system_change_count();
        if let Some((_, records)) = self.0.gate.published.lock().as_ref().filter(|(then, _)| *then == changes)
        {
            return Ok(records.clone());
        }
        let records = self.0.tenant_records(&self.0.state(ADMIN)?)?;
        *self.0.gate.published.lock() = Some((changes, records.clone()));
        Ok(records)
    }

    /// Whether the database `name`, which matches the patterns of `tenant`, is under that tenant's key or doesn't exist.
    /// Otherwise the database awaits its conversion.
    fn is_own(self, tenant: &TenantRecord, name: &str) -> bool {
        self.0.id(name).is_none_or(|id| self.0.tenant_of(id) == Some(TenantId(tenant.id)))
    }

    /// Refuses the database `name` if the state of `tenant`, whose patterns match that name, demands it.
    fn check_state(self, tenant: &TenantRecord, name: &str) -> Result<(), DocumentError> {
        let Some(why) = reason_to_refuse(tenant) else { return Ok(()) };
        // A removal leaves the databases in service that the tenant has never converted. A database that the removal has dropped
        // reads as empty, and apply refuses to create it again.
        let is_under_its_key = || self.0.id(name).is_some_and(|id| self.0.tenant_of(id).is_some());
        if tenant.is_removed && tenant.erasure.is_none() && !is_under_its_key() {
            return Ok(());
        }
        Err(DocumentError::new(ErrorCode::TenantSuspended, format!("the tenant {} {why}", tenant.name)))
    }
}

/// Why the requests of a tenant are refused, as the end of a sentence that begins with the tenant; `None` if they are served.
fn reason_to_refuse(tenant: &TenantRecord) -> Option<&'static str> {
    Some(match tenant.erasure {
        Some(erasure) if !erasure.has_begun() => {
            "is going to be erased: until then, its operator can cancel that"
        }
        Some(_) => "was erased: its operator must release its names before they can be used again",
        None if tenant.is_removed => "is being removed",
        None if tenant.is_returning => "is being restored: retry when that is complete",
        None if tenant.is_suspended => "is suspended: ask its operator to resume it",
        None => return None,
    })
}
