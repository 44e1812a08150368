//! Finds the leader's background work in collections: builds, expired documents, evictions and temporary collections.

use std::sync::Arc;

use coffer_document::IndexSpec;
use coffer_document::Rules;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{BuildIndex, EvictDocuments};
use coffer_search::Format;

use super::Catalogs;
use crate::{
    Features,
    engine::{
        databases::Work,
        evaluate::search_format,
        records::{TEMPORARY_PREFIX, expiries, overfull_collections},
    },
    error::StorageError,
    instance::{DatabaseInstance, Key},
};

/// A TTL index.
pub struct TtlIndex {
    /// The database.
    pub database: DatabaseId,
    /// The name of the collection.
    pub collection: String,
    /// The index: its only field, and the TTL in seconds.
    pub spec: IndexSpec,
}

impl Catalogs {
    /// Passes the open databases that are queued for `work` to `look`, and yields what it finds in those that take writes. Work
    /// for any other would be refused, and hold up the work behind it.
    fn search<'a, T>(
        &'a self,
        work: Work,
        look: impl Fn(&Arc<DatabaseInstance>) -> Option<T> + 'a,
    ) -> impl Iterator<Item = T> + 'a {
        let found = self
            .databases
            .work_queues()
            .search(work, move |slot, instance| Some((slot.id(), look(instance)?)));
        found.filter(|(id, _)| self.databases.takes_writes(*id)).map(|(_, found)| found)
    }

    /// The temporary collections, each with its database. Blocks.
    pub fn temporary_collections(&self) -> Vec<(DatabaseId, String)> {
        // A database with a temporary collection stays open, unless it is locked.
        let found = self.search(Work::TemporaryCollections, |instance| {
            let state = self.databases.published(instance.clone());
            // A database that is dropped or locked just now fails. It is queued again when it is unlocked.
            let records = state.with_prefix(&Key::collection(TEMPORARY_PREFIX)).map_while(Result::ok);
            let names = records.filter_map(|(_, bytes)| instance.decode_collection(&bytes).ok());
            Some(Vec::from_iter(names.map(|record| (instance.id(), record.name))))
                .filter(|found| !found.is_empty())
        });
        found.flatten().collect()
    }

    /// The next part of an index build as a proposal; `None` if there is none. A duplicate proposal is harmless,
    /// because each continues from the current position.
    pub fn next_build_stretch(&self) -> Option<BuildIndex> {
        // A closed database has nothing to build.
        let mut stretches = self.search(Work::Builds, |instance| {
            let catalog = instance.catalog();
            let (id, collection) = catalog.iter().find(|(_, collection)| collection.is_building())?;
            let counts_toward_quota = instance.tenant_key().is_some() && !collection.is_rebuilding();
            Some(BuildIndex {
                database_id: instance.id().0,
                collection_id: id.0,
                counts_toward_quota,
                ..BuildIndex::default()
            })
        });
        stretches.next()
    }

    /// The proposal that starts to rebuild an index whose collation data, keys or format are older than those of `features`, if there is
    /// one. A duplicate proposal is harmless. Closed databases have their turn when they are used again.
    pub fn next_rebuild(&self, features: Features) -> Option<BuildIndex> {
        let rules = Rules::of_feature(features.version());
        self.next_rebuild_for((rules.collation_version(), rules.key_version(), search_format(features)))
    }

    /// The same for these versions of the collation data, of the keys, and of search indexes.
    pub(crate) fn next_rebuild_for(&self, versions: (u32, u32, Format)) -> Option<BuildIndex> {
        let (version, key_version, format) = versions;
        if self.rebuilt_for.lock().replace(versions) != Some(versions) {
            let queues = self.databases.work_queues();
            self.databases.open_ids().into_iter().for_each(|id| queues.add_for(Work::Rebuilds, id));
        }
        let mut rebuilds = self.search(Work::Rebuilds, |instance| {
            let catalog = instance.catalog();
            let mut idle = catalog.iter().filter(|(_, collection)| collection.oldest_build().is_none());
            idle.find_map(|(id, collection)| {
                let index = collection.indexes.iter().find(|index| index.is_outdated(version, key_version));
                let search_index = || collection.outdated_search_index(format).map(|index| index.id);
                Some(BuildIndex {
                    database_id: instance.id().0,
                    collection_id: id.0,
                    rebuild_index_id: index.map(|index| index.id).or_else(search_index)?.0,
                    collation_version: version,
                    ..BuildIndex::default()
                })
            })
        });
        rebuilds.next()
    }

    /// Whether the indexes of a build are still being built: `build` is the result of the command that created them.
    pub fn is_building(&self, database: DatabaseId, build: u64) -> bool {
        let Ok(slot) = self.databases.map().get(database) else { return false };
        let Some(instance) = slot.instance() else { return false };
        let catalog = instance.catalog();
        let mut builds = catalog.iter().flat_map(|(_, collection)| &collection.indexes);
        builds.any(|index| index.record.build.as_ref().is_some_and(|under_way| under_way.id == build))
    }

    /// The proposals for the capped collections that have more to evict. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn due_evictions(&self) -> Result<Vec<EvictDocuments>, StorageError> {
        // A closed database has nothing to evict.
        let found = self.databases.work_queues().search(Work::Evictions, |_, instance| {
            let database_id = instance.id().0;
            let overfull = overfull_collections(&self.databases.published(instance.clone()));
            let found = overfull.map(|names| (database_id, names));
            Some(found)
                .filter(|found| found.as_ref().is_ok_and(|(_, names)| !names.is_empty()) || found.is_err())
        });
        let mut due = Vec::new();
        for found in found {
            let (database_id, overfull) = found?;
            due.extend(overfull.into_iter().map(|collection| EvictDocuments { database_id, collection }));
        }
        Ok(due)
    }

    /// Whether a database is closed with writes that its note lacks, so that only opening it shows whether work is due.
    pub fn has_outdated_note(&self, database: DatabaseId) -> bool {
        let slot = self.databases.map().get(database);
        slot.is_ok_and(|slot| slot.has_outdated_note())
    }

    /// Opens a database if it is closed and not locked. Blocks.
    ///
    /// # Errors
    /// The database is locked or was dropped; the disk fails.
    pub fn open(&self, database: DatabaseId) -> Result<(), StorageError> {
        let slot = self.databases.map().get(database)?;
        self.databases.reopen(&slot).map(drop)
    }

    /// The databases in which a document has expired at `now_ms`, open or not. Blocks.
    pub fn databases_with_expiries(&self, now_ms: i64) -> Vec<DatabaseId> {
        self.databases.work_queues().due(
            &self.first_expiries,
            |state| Ok(expiries(state)?.iter().map(|(_, _, first_ms)| *first_ms).min()),
            |noted| noted.next_expiry_ms,
            |first_ms| *first_ms <= now_ms,
        )
    }

    /// The TTL indexes of a database by which a document has expired at `now_ms`. Opens the database, and wakes its tenant.
    /// Blocks.
    ///
    /// # Errors
    /// The database is locked or was dropped; the disk fails.
    pub fn due_expiries(&self, database: DatabaseId, now_ms: i64) -> Result<Vec<TtlIndex>, StorageError> {
        self.databases.wake(database);
        let found = expiries(&self.databases.state(database)?)?.into_iter();
        let due = found.filter(|(_, _, first_ms)| *first_ms <= now_ms);
        Ok(due.map(|(collection, spec, _)| TtlIndex { database, collection, spec }).collect())
    }
}
