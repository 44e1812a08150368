//! The databases and their names.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use coffer_keyring::{DatabaseId, TenantId};

use super::DatabaseSlot;
use crate::error::StorageError;

/// The databases of the live generation.
#[derive(Default)]
pub struct DatabaseMap {
    slots: BTreeMap<DatabaseId, Arc<DatabaseSlot>>,
    names: BTreeMap<String, DatabaseId>,
    of_tenants: BTreeSet<(TenantId, DatabaseId)>,
}

impl DatabaseMap {
    /// A database.
    ///
    /// # Errors
    /// It does not exist.
    pub fn get(&self, id: DatabaseId) -> Result<Arc<DatabaseSlot>, StorageError> {
        self.slots.get(&id).cloned().ok_or(StorageError::DatabaseNotFound(id))
    }

    /// Whether this database still exists: another one can have replaced it, for example through a snapshot.
    pub fn holds(&self, slot: &Arc<DatabaseSlot>) -> bool {
        self.slots.get(&slot.id()).is_some_and(|held| Arc::ptr_eq(held, slot))
    }

    /// The id behind a name.
    pub fn id(&self, name: &str) -> Option<DatabaseId> {
        self.names.get(name).copied()
    }

    /// The name of an id in the catalog.
    pub fn name(&self, id: DatabaseId) -> Option<&str> {
        self.names.iter().find(|(_, known)| **known == id).map(|(name, _)| name.as_str())
    }

    /// All names in order.
    pub fn names(&self) -> impl Iterator<Item = (&str, DatabaseId)> {
        self.names.iter().map(|(name, id)| (name.as_str(), *id))
    }

    /// All databases, sorted by id.
    pub fn slots(&self) -> Vec<Arc<DatabaseSlot>> {
        self.slots.values().cloned().collect()
    }

    /// The databases of a tenant, sorted by id.
    pub fn of_tenant(&self, tenant: TenantId) -> Vec<Arc<DatabaseSlot>> {
        let ids = self.of_tenants.range((tenant, DatabaseId(0))..=(tenant, DatabaseId(u64::MAX)));
        ids.filter_map(|(_, id)| self.slots.get(id).cloned()).collect()
    }

    /// Adds a database.
    pub fn insert(&mut self, slot: DatabaseSlot) {
        self.of_tenants.extend(slot.lock().map(|lock| (lock.custody.id(), slot.id())));
        self.slots.insert(slot.id(), Arc::new(slot));
    }

    /// Takes a database out.
    pub fn remove(&mut self, id: DatabaseId) -> Option<Arc<DatabaseSlot>> {
        self.of_tenants.retain(|(_, other)| *other != id);
        self.slots.remove(&id)
    }

    /// Enters a name.
    pub fn enter(&mut self, name: String, id: DatabaseId) {
        self.names.insert(name, id);
    }

    /// Adds all names of a catalog.
    pub fn enter_all(&mut self, catalog: Vec<(String, DatabaseId)>) {
        self.names.extend(catalog);
    }

    /// Removes a name.
    pub fn remove_name(&mut self, name: &str) {
        self.names.remove(name);
    }
}
