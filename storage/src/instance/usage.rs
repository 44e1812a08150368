//! How the documents of each collection were found, on this member and since its database was opened.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::RwLock;

use super::{CollectionId, catalog::IndexUsage};

/// The counts of one collection. Those of its other indexes are in the catalog.
#[derive(Default)]
pub struct CollectionUsage {
    /// Searches by `_id`.
    pub by_id: IndexUsage,
    /// Scans of all documents.
    pub scans: IndexUsage,
}

/// The counts of a database's collections.
#[derive(Default)]
pub struct Usage(RwLock<BTreeMap<CollectionId, Arc<CollectionUsage>>>);

impl Usage {
    /// Those of an existing collection.
    pub fn of(&self, collection: CollectionId) -> Arc<CollectionUsage> {
        let known = self.0.read().get(&collection).cloned();
        known.unwrap_or_else(|| self.0.write().entry(collection).or_default().clone())
    }

    /// Forgets a dropped collection.
    pub fn forget(&self, collection: CollectionId) {
        self.0.write().remove(&collection);
    }
}
