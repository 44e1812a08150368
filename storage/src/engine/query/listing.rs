//! Lists databases, collections and indexes.

use std::{sync::Arc, time::Instant};

use bson::{Document, doc};
use coffer_document::decode_document;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CollectionDefinition;

use super::Catalogs;
use crate::{
    engine::{
        databases::{DatabaseSlot, OPENING_LIMIT},
        records::{CollectionSummary, collection_definition, collections_of, list_search_indexes, summary},
        state::{ReadState, State},
    },
    error::StorageError,
    instance::{CollectionId, SearchIndex},
};

/// A database in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseSummary {
    /// Its id.
    pub id: DatabaseId,
    /// Its name.
    pub name: String,
    /// The number of collections.
    pub collections: u64,
    /// The number of documents in all collections.
    pub documents: u64,
    /// The size of its live files on this member.
    pub size_on_disk: u64,
    /// It is a tenant's that this member can't read now. Its numbers may be old, or 0.
    pub is_locked: bool,
}

/// An index in a list.
#[derive(Clone, PartialEq)]
pub struct IndexSummary {
    /// Its specification.
    pub specification: Document,
    /// The progress of its build; `None` if it is ready.
    pub progress: Option<BuildProgress>,
}

/// The progress of an index build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BuildProgress {
    /// The build's id, the result of the command that created the index.
    pub build: u64,
    /// The number of documents processed.
    pub documents: u64,
    /// Of how many.
    pub of: u64,
}

impl Catalogs {
    /// All databases except the admin database, sorted by name. Blocks.
    ///
    /// # Errors
    /// The disk fails, or the databases are closed.
    pub fn list_databases(&self) -> Result<Vec<DatabaseSummary>, StorageError> {
        let names: Vec<_> = self.databases.map().names().map(|(name, id)| (name.to_owned(), id)).collect();
        self.open_outdated()?;
        let mut databases = Vec::with_capacity(names.len());
        for (name, id) in names {
            // Databases dropped in the meantime are omitted.
            let Ok(slot) = self.databases.map().get(id) else { continue };
            let stats = match slot.instance_beyond_note() {
                // Don't open or read thousands of databases for a list. Compactions change an open one's size without a write.
                None => {
                    let mut noted = slot.note().closed_stats.unwrap_or_default();
                    noted.size_on_disk =
                        slot.instance().map_or(noted.size_on_disk, |open| open.size_on_disk());
                    noted
                }
                Some(instance) => match collections_of(&self.databases.published(instance.clone())) {
                    Err(StorageError::Locked(_)) => slot.note().closed_stats.unwrap_or_default(),
                    collections => summary(&instance, &collections?),
                },
            };
            databases.push(DatabaseSummary {
                id,
                name,
                collections: stats.collections,
                documents: stats.documents,
                size_on_disk: stats.size_on_disk,
                // An idle tenant's database opens for the next request, and its numbers are current.
                is_locked: slot.is_refused()
                    || (slot.is_locked() && (slot.has_work() || slot.has_outdated_note())),
            });
        }
        // During a shutdown, the list is empty although there are databases.
        self.databases.admin()?;
        Ok(databases)
    }

    /// Opens the closed databases whose notes lack deferred writes, so that a list counts those writes. A tenant's database is
    /// left out if it can't be unlocked soon.
    fn open_outdated(&self) -> Result<(), StorageError> {
        let mut outdated = self.databases.slots();
        outdated.retain(|slot| slot.has_outdated_note() && !slot.has_work() && !slot.is_refused());
        let locks = || outdated.iter().filter_map(|slot| slot.lock()).filter(|lock| lock.is_locked());
        locks().for_each(|lock| lock.key_state.want());
        let until = Instant::now() + OPENING_LIMIT;
        locks().for_each(|lock| lock.key_state.wait_while(until, || lock.is_opening()));
        let open = |slot: &Arc<DatabaseSlot>| match self.databases.reopen(slot) {
            Ok(_) | Err(StorageError::Locked(_) | StorageError::DatabaseNotFound(_)) => Ok(()),
            Err(error) => Err(error),
        };
        outdated.iter().try_for_each(open)
    }

    /// The collections of a database, sorted by name. Blocks.
    ///
    /// # Errors
    /// The database does not exist, or the disk fails.
    pub fn list_collections(&self, database: DatabaseId) -> Result<Vec<CollectionSummary>, StorageError> {
        collections_of(&self.databases.state(database)?)
    }

    /// The indexes of a collection, `_id` first; `None` if the collection does not exist. Blocks.
    ///
    /// # Errors
    /// The database does not exist, or the disk fails.
    pub fn list_indexes(
        &self,
        database: DatabaseId,
        collection: &str,
    ) -> Result<Option<Vec<IndexSummary>>, StorageError> {
        indexes_of(&self.databases.state(database)?, collection)
    }

    /// The collections of a database in a snapshot, sorted by name, each with its indexes. Blocks.
    ///
    /// # Errors
    /// The database was dropped, or the disk fails.
    pub fn describe(
        &self,
        state: &ReadState,
    ) -> Result<Vec<(CollectionSummary, Vec<IndexSummary>)>, StorageError> {
        let with_indexes = |collection: CollectionSummary| {
            let has_indexes = collection.options.view.is_none();
            let indexes = has_indexes.then(|| indexes_of(&state.0, &collection.name)).transpose()?;
            Ok((collection, indexes.flatten().unwrap_or_default()))
        };
        collections_of(&state.0)?.into_iter().map(with_indexes).collect()
    }

    /// The name, the type and the latest definition of each search index of a collection in `state`, as `createSearchIndexes` takes them.
    ///
    /// # Errors
    /// The disk fails.
    pub fn search_definitions(
        &self,
        state: &ReadState,
        collection: &str,
    ) -> Result<Vec<Document>, StorageError> {
        let Some(record) = state.0.collection_or_view(collection)? else { return Ok(Vec::new()) };
        let catalog = state.0.catalog().collection(CollectionId(record.id));
        let model = |index: &SearchIndex| {
            let given = &index.given;
            Ok(
                doc! { "name": &given.name, "type": &given.r#type, "definition": decode_document(&given.definition)? },
            )
        };
        catalog.latest_search_indexes().map(model).collect()
    }

    /// Whether a collection or a view exists.
    ///
    /// # Errors
    /// The database does not exist, or the disk fails.
    pub fn has_collection(&self, database: DatabaseId, name: &str) -> Result<bool, StorageError> {
        Ok(self.databases.state(database)?.collection_or_view(name)?.is_some())
    }

    /// The current options and indexes of a collection, or that it does not exist, for a command that expects them.
    /// Blocks.
    ///
    /// # Errors
    /// The database does not exist, or the disk fails.
    pub fn collection_definition(
        &self,
        database: DatabaseId,
        name: &str,
    ) -> Result<CollectionDefinition, StorageError> {
        collection_definition(&self.databases.state(database)?, name)
    }

    /// The search indexes of a collection, as `$listSearchIndexes` shows them; `None` if the collection doesn't exist.
    ///
    /// # Errors
    /// The database doesn't exist or is locked; the disk fails.
    pub fn list_search_indexes(
        &self,
        database: DatabaseId,
        collection: &str,
    ) -> Result<Option<Vec<bson::Document>>, StorageError> {
        let state = self.databases.state(database)?;
        state.collection(collection)?.map(|record| list_search_indexes(&state, &record)).transpose()
    }
}

fn indexes_of(state: &State, collection: &str) -> Result<Option<Vec<IndexSummary>>, StorageError> {
    let Some(record) = state.collection(collection)? else { return Ok(None) };
    let catalog = state.catalog().collection(CollectionId(record.id));
    let of_id = catalog.id_index().map(|specification| IndexSummary { specification, progress: None });
    let others = catalog.secondary_indexes().map(|index| IndexSummary {
        specification: index.spec.to_document(),
        progress: index.record.build.as_ref().map(|build| BuildProgress {
            build: build.id,
            documents: build.documents,
            of: record.documents,
        }),
    });
    Ok(Some(of_id.into_iter().chain(others).collect()))
}
