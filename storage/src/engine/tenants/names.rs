//! What the name of a database says of its tenant: whose key it is under, and what may be done with it now.

use std::sync::Arc;

use coffer_document::DocumentError;
use coffer_keyring::{DatabaseId, TenantId};
use coffer_proto::internal::v1::TenantRecord;
use tokio::time::timeout_at;

use super::Tenants;
use crate::engine::databases::{DatabaseSlot, Lock, TenantKeyState};

impl Tenants {
    /// The databases of a tenant, sorted by name.
    pub fn databases(&self, tenant: TenantId) -> Vec<(String, DatabaseId)> {
        let mut all: Vec<_> = self
            .slots(tenant)
            .iter()
            .filter_map(|slot| Some((self.databases.name(slot.id())?, slot.id())))
            .collect();
        all.sort();
        all
    }

    /// The databases that have a tenant's names and await their conversion, sorted by name.
    pub fn unconverted(&self, tenant: &TenantRecord) -> Vec<(String, DatabaseId)> {
        if tenant.is_converting { self.plain_with_names_of(tenant) } else { Vec::new() }
    }

    /// The databases that have a tenant's names, but not its key, sorted by name.
    pub fn plain_with_names_of(&self, tenant: &TenantRecord) -> Vec<(String, DatabaseId)> {
        let map = self.databases.map();
        let is_plain = |id| map.get(id).is_ok_and(|slot| slot.lock().is_none());
        map.matching(&tenant.databases).into_iter().filter(|(_, id)| is_plain(*id)).collect()
    }

    /// Notes a request for the database of this name, and waits while its tenant's key is fetched or its backlog applied.
    pub async fn await_opening(&self, name: &str, until: tokio::time::Instant) {
        if self.is_opening(name) {
            drop(timeout_at(until, self.changes().wait_for(|()| !self.is_opening(name))).await);
        }
    }

    fn is_opening(&self, name: &str) -> bool {
        if !self.databases.has_tenants() {
            return false;
        }
        match self.slot_named(name) {
            Some(slot) => slot.lock().inspect(|lock| lock.key_state.want()).is_some_and(Lock::is_opening),
            None => self
                .owner(name)
                .inspect(|key_state| key_state.want())
                .is_some_and(|key_state| key_state.is_undecided()),
        }
    }

    /// Whether memory may keep nothing of the database with this name: it is being locked, or is locked and not about to open. Nobody would
    /// notice the revocation of an idle tenant.
    pub fn is_shut(&self, name: &str) -> bool {
        // A cursor can outlive a drop.
        let Some(slot) = self.slot_named(name) else { return self.check_new_name(name).is_err() };
        slot.is_refused()
            || slot.lock().is_some_and(|lock| lock.key_state.refusal_while_locking().is_some())
            || slot.lock().is_some_and(|lock| lock.is_locked() && lock.key_state.last_wanted().is_none())
    }

    /// The error that requests for the database with this name get, if its tenant is locked.
    pub fn refusal(&self, name: &str) -> Option<DocumentError> {
        let key_state = self.databases.key_state(self.of_name(name)?);
        key_state.refusal_while_locking().or_else(|| key_state.refusal())
    }

    /// The tenant under whose key the database with this name is, or would be created.
    pub fn of_name(&self, name: &str) -> Option<TenantId> {
        match self.slot_named(name) {
            Some(slot) => slot.lock().map(|lock| lock.key_state.id()),
            None => self.owner(name).map(|key_state| key_state.id()),
        }
    }

    /// The record of [that tenant](Self::of_name).
    pub fn record_of_name(&self, name: &str) -> Option<TenantRecord> {
        self.of_name(name).and_then(|_| self.system.tenants().ok()?.owner(name).cloned())
    }

    /// Refuses the name of a new database if its tenant's key is missing, so that a refused write leaves nothing.
    ///
    /// # Errors
    /// The reason of the lock.
    pub fn check_new_name(&self, name: &str) -> Result<(), DocumentError> {
        self.owner(name).and_then(|key_state| key_state.refusal()).map_or(Ok(()), Err)
    }

    /// Refuses to copy documents of a tenant's database to one under another key.
    ///
    /// # Errors
    /// That.
    pub fn check_copy(&self, from: Option<TenantId>, to: &str) -> Result<(), DocumentError> {
        if from.is_none() || from == self.of_name(to) {
            return Ok(());
        }
        let why = "the source is a tenant's database, and a copy in the target would not be under the tenant's key: \
                   choose one of the tenant's databases";
        Err(DocumentError::illegal_operation(why))
    }

    fn owner(&self, name: &str) -> Option<Arc<TenantKeyState>> {
        let tenants = self.system.tenants().ok()?;
        let owner = tenants.owner(name).filter(|tenant| !tenant.is_removed)?;
        Some(self.databases.key_state(TenantId(owner.id)))
    }

    fn slot_named(&self, name: &str) -> Option<Arc<DatabaseSlot>> {
        let map = self.databases.map();
        map.get(map.id(name)?).ok()
    }
}
