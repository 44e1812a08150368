//! The databases and their names.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use coffer_keyring::{DatabaseId, TenantId};

use super::{DatabaseSlot, Lock};
use crate::error::StorageError;

/// The databases of the live generation.
#[derive(Default)]
pub struct DatabaseMap {
    slots: BTreeMap<DatabaseId, Arc<DatabaseSlot>>,
    names: BTreeMap<String, DatabaseId>,
    names_by_id: BTreeMap<DatabaseId, String>,
    /// The names with their ASCII letters in lower case.
    folded_names: BTreeSet<(String, DatabaseId)>,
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
        self.names_by_id.get(&id).map(String::as_str)
    }

    /// All names in order.
    pub fn names(&self) -> impl ExactSizeIterator<Item = (&str, DatabaseId)> {
        self.names.iter().map(|(name, id)| (name.as_str(), *id))
    }

    /// The databases whose names equal `stem`, or begin with it if it `is_prefix`. The case of ASCII letters is ignored.
    pub fn similar(&self, stem: &str, is_prefix: bool) -> impl Iterator<Item = (&str, DatabaseId)> {
        let stem = stem.to_ascii_lowercase();
        let later = self.folded_names.range((stem.clone(), DatabaseId(0))..);
        let found = later
            .take_while(move |(name, _)| if is_prefix { name.starts_with(&stem) } else { *name == stem });
        found.filter_map(|(_, id)| Some((self.name(*id)?, *id)))
    }

    /// The databases whose names match any of a tenant's `patterns`.
    pub fn matching(&self, patterns: &[String]) -> BTreeMap<String, DatabaseId> {
        let stems = patterns
            .iter()
            .map(|pattern| pattern.strip_suffix('*').map_or((pattern.as_str(), false), |stem| (stem, true)));
        let found = stems.flat_map(|(stem, is_prefix)| self.similar(stem, is_prefix));
        found.map(|(name, id)| (name.to_owned(), id)).collect()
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
        self.of_tenants.extend(slot.lock().map(|lock| (lock.key_state.id(), slot.id())));
        self.slots.insert(slot.id(), Arc::new(slot));
    }

    /// Makes one of its databases a tenant's.
    pub(crate) fn convert(&mut self, slot: &DatabaseSlot, lock: Lock) {
        self.of_tenants.insert((lock.key_state.id(), slot.id()));
        slot.convert(lock);
    }

    /// Takes a database out.
    pub fn remove(&mut self, id: DatabaseId) -> Option<Arc<DatabaseSlot>> {
        let slot = self.slots.remove(&id)?;
        if let Some(lock) = slot.lock() {
            self.of_tenants.remove(&(lock.key_state.id(), id));
        }
        Some(slot)
    }

    /// Enters a name.
    pub fn enter(&mut self, name: String, id: DatabaseId) {
        self.names_by_id.insert(id, name.clone());
        self.folded_names.insert((name.to_ascii_lowercase(), id));
        self.names.insert(name, id);
    }

    /// Adds all names of a catalog.
    pub fn enter_all(&mut self, catalog: Vec<(String, DatabaseId)>) {
        catalog.into_iter().for_each(|(name, id)| self.enter(name, id));
    }

    /// Removes a name.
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
