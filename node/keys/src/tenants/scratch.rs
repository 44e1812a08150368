//! Tracks whose data is in this member's scratch directories, into which restores and tests of backups load databases.
//!
//! Invariant: a member reports no erasure as done while one of its scratch directories has data of that tenant.
//!
//! Before a database is loaded, it is checked for an erasure and registered, both under one lock. So either that check
//! finds the erasure and the database is not loaded, or the erasure finds the database registered.

use std::collections::HashSet;
use std::sync::{Arc, Weak};

use coffer_keyring::{DatabaseId, TenantId};
use coffer_proto::internal::v1::TenantRecord;
use coffer_storage::TenantRecords;
use parking_lot::Mutex;

/// The scratch directories of a member.
#[derive(Default)]
pub struct ScratchDirectories(Mutex<Vec<Weak<ScratchContents>>>);

/// The databases in one scratch directory. Drop this only after the directory is deleted.
pub struct ScratchContents {
    /// For each database, its id in the running replica set if it has one, and its owner according to the backups. A database without
    /// an owner may have been converted to a tenant since the backup.
    databases: Mutex<HashSet<(Option<DatabaseId>, Option<TenantId>)>>,
    cancel_work: Box<dyn Fn() + Send + Sync>,
}

impl ScratchDirectories {
    /// Registers a new scratch directory. `cancel_work` must end the work that uses the directory, and so delete the directory.
    pub fn register(&self, cancel_work: impl Fn() + Send + Sync + 'static) -> Arc<ScratchContents> {
        let contents =
            Arc::new(ScratchContents { databases: Mutex::default(), cancel_work: Box::new(cancel_work) });
        let mut directories = self.0.lock();
        directories.retain(|known| known.strong_count() > 0);
        directories.push(Arc::downgrade(&contents));
        contents
    }

    /// Whether any scratch directory may have a database of `tenant`.
    pub fn has_data_of(&self, tenant: &TenantRecord) -> bool {
        self.all().iter().any(|contents| contents.has_data_of(tenant))
    }

    /// Cancels the work of each directory that has data of a tenant whose erasure was ordered.
    pub fn cancel_for_erasures(&self, records: &TenantRecords) {
        for contents in self.all().iter().filter(|contents| contents.has_erased_data(records)) {
            (contents.cancel_work)();
        }
    }

    /// Whether any directory has data of a tenant whose erasure was ordered.
    pub(super) fn has_erased_data(&self, records: &TenantRecords) -> bool {
        self.all().iter().any(|contents| contents.has_erased_data(records))
    }

    fn all(&self) -> Vec<Arc<ScratchContents>> {
        self.0.lock().iter().filter_map(Weak::upgrade).collect()
    }
}

impl ScratchContents {
    /// Registers a database that is about to be loaded, and returns whether loading it is allowed. That is not the case if the erasure
    /// of its tenant was ordered. `live_id` is the database's id in the running replica set, which a database of an abandoned
    /// history lacks. `owner` is the database's tenant in the backups, and `read_records` reads the member's present records.
    ///
    /// # Errors
    /// Any error of `read_records`.
    pub fn admit<E>(
        &self,
        live_id: Option<DatabaseId>,
        owner: Option<TenantId>,
        read_records: impl FnOnce() -> Result<Arc<TenantRecords>, E>,
    ) -> Result<bool, E> {
        let mut databases = self.databases.lock();
        let records = read_records()?;
        if with_erasure(&records).any(|tenant| belongs_to(tenant, live_id, owner)) {
            return Ok(false);
        }
        databases.insert((live_id, owner));
        Ok(true)
    }

    fn has_data_of(&self, tenant: &TenantRecord) -> bool {
        self.databases.lock().iter().any(|(live_id, owner)| belongs_to(tenant, *live_id, *owner))
    }

    fn has_erased_data(&self, records: &TenantRecords) -> bool {
        with_erasure(records).any(|tenant| self.has_data_of(tenant))
    }
}

fn belongs_to(tenant: &TenantRecord, live_id: Option<DatabaseId>, owner: Option<TenantId>) -> bool {
    owner == Some(TenantId(tenant.id)) || live_id.is_some_and(|id| tenant.converted_databases.contains(&id.0))
}

/// The tenants whose erasure was ordered, including those that were erased.
fn with_erasure(records: &TenantRecords) -> impl Iterator<Item = &TenantRecord> {
    records.with_history().map(|(tenant, _)| tenant).filter(|tenant| tenant.erasure.is_some())
}
