//! The in-memory map of a member's databases, by id, by name and by tenant.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use coffer_keyring::{DatabaseId, TenantId};

use super::{DatabaseSlot, Lock};
use crate::error::StorageError;

/// The databases of the live generation, and their names.
///
/// Slots and names are added and removed separately. The admin database has a slot but no name.
#[derive(Default)]
pub struct DatabaseMap {
    slots: BTreeMap<DatabaseId, Arc<DatabaseSlot>>,
    names: BTreeMap<String, DatabaseId>,
    names_by_id: BTreeMap<DatabaseId, String>,
    /// The names with their ASCII letters in lower case, for searches that ignore case.
    folded_names: BTreeSet<(String, DatabaseId)>,
    /// The databases that belong to tenants, sorted by tenant.
    of_tenants: BTreeSet<(TenantId, DatabaseId)>,
}

impl DatabaseMap {
    /// The slot of a database.
    ///
    /// # Errors
    /// `DatabaseNotFound` if the database does not exist.
    pub fn get(&self, id: DatabaseId) -> Result<Arc<DatabaseSlot>, StorageError> {
        self.slots.get(&id).cloned().ok_or(StorageError::DatabaseNotFound(id))
    }

    /// Whether this very slot is still in the map. Comparing ids is not enough, because a snapshot replaces slots by
    /// new ones with the same ids.
    pub fn holds(&self, slot: &Arc<DatabaseSlot>) -> bool {
        self.slots.get(&slot.id()).is_some_and(|held| Arc::ptr_eq(held, slot))
    }

    /// The id of the database with this name, if there is one.
    pub fn id(&self, name: &str) -> Option<DatabaseId> {
        self.names.get(name).copied()
    }

    /// The name of the database with this id, if the catalog has one.
    pub fn name(&self, id: DatabaseId) -> Option<&str> {
        self.names_by_id.get(&id).map(String::as_str)
    }

    /// The names and ids of all databases except the admin database, sorted by name.
    pub fn names(&self) -> impl ExactSizeIterator<Item = (&str, DatabaseId)> {
        self.names.iter().map(|(name, id)| (name.as_str(), *id))
    }

    /// The databases whose names equal `stem`, or, with `is_prefix`, begin with `stem`. The case of ASCII letters is
    /// ignored.
    pub fn similar(&self, stem: &str, is_prefix: bool) -> impl Iterator<Item = (&str, DatabaseId)> {
        let stem = stem.to_ascii_lowercase();
        let later = self.folded_names.range((stem.clone(), DatabaseId(0))..);
        let found = later
            .take_while(move |(name, _)| if is_prefix { name.starts_with(&stem) } else { *name == stem });
        found.filter_map(|(_, id)| Some((self.name(*id)?, *id)))
    }

    /// The databases whose names match any of a tenant's `patterns`. A pattern is a name, or a prefix followed by `*`.
    /// The case of ASCII letters is ignored.
    pub fn matching(&self, patterns: &[String]) -> BTreeMap<String, DatabaseId> {
        let stems = patterns
            .iter()
            .map(|pattern| pattern.strip_suffix('*').map_or((pattern.as_str(), false), |stem| (stem, true)));
        let found = stems.flat_map(|(stem, is_prefix)| self.similar(stem, is_prefix));
        found.map(|(name, id)| (name.to_owned(), id)).collect()
    }

    /// The slots of all databases, sorted by id.
    pub fn slots(&self) -> Vec<Arc<DatabaseSlot>> {
        self.slots.values().cloned().collect()
    }

    /// The slots of a tenant's databases, sorted by id.
    pub fn of_tenant(&self, tenant: TenantId) -> Vec<Arc<DatabaseSlot>> {
        let ids = self.of_tenants.range((tenant, DatabaseId(0))..=(tenant, DatabaseId(u64::MAX)));
        ids.filter_map(|(_, id)| self.slots.get(id).cloned()).collect()
    }

    /// Adds the slot of a database. [`DatabaseMap::enter`] adds its name.
    pub fn insert(&mut self, slot: DatabaseSlot) {
        self.of_tenants.extend(slot.lock().map(|lock| (lock.key_state.id(), slot.id())));
        self.slots.insert(slot.id(), Arc::new(slot));
    }

    /// Makes the database of `slot` a tenant's. `lock` is its new lock state, and names the tenant.
    pub(crate) fn convert(&mut self, slot: &DatabaseSlot, lock: Lock) {
        self.of_tenants.insert((lock.key_state.id(), slot.id()));
        slot.convert(lock);
    }

    /// Removes the slot of a database and returns it. The name stays until [`DatabaseMap::remove_name`].
    pub fn remove(&mut self, id: DatabaseId) -> Option<Arc<DatabaseSlot>> {
        let slot = self.slots.remove(&id)?;
        if let Some(lock) = slot.lock() {
            self.of_tenants.remove(&(lock.key_state.id(), id));
        }
        Some(slot)
    }

    /// Adds the name of the database `id`.
    pub fn enter(&mut self, name: String, id: DatabaseId) {
        self.names_by_id.insert(id, name.clone());
        self.folded_names.insert((name.to_ascii_lowercase(), id));
        self.names.insert(name, id);
    }

    /// Adds the names of all databases in the admin database's `catalog`.
    pub fn enter_all(&mut self, catalog: Vec<(String, DatabaseId)>) {
        catalog.into_iter().for_each(|(name, id)| self.enter(name, id));
    }

    /// Removes the name of a database. The slot stays until [`DatabaseMap::remove`].
    pub fn remove_name(&mut self, name: &str) {
        if let Some(id) = self.names.remove(name) {
            self.names_by_id.remove(&id);
            self.folded_names.remove(&(name.to_ascii_lowercase(), id));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_find_names_in_any_case() {
        let mut map = DatabaseMap::default();
        for (id, name) in (1..).zip(["Acme", "acme_EU", "ACME_us", "acme_gone", "acmf", "acm"]) {
            map.enter(name.to_owned(), DatabaseId(id));
        }
        map.remove_name("acme_gone");
        let names = |pattern: &str| Vec::from_iter(map.matching(&[pattern.to_owned()]).into_keys());
        assert_eq!(names("acme"), ["Acme"]);
        assert_eq!(names("Acme_*"), ["ACME_us", "acme_EU"]);
        assert!(names("b*").is_empty());
    }
}
