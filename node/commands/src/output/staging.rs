//! A temporary collection that gets its name when it is full.

use std::time::Duration;

use bytes::Bytes;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{
    ChangeSearchIndexes, CollectionDefinition, CollectionOptions, CreateCollection, CreateIndexes,
    DropCollection, InsertDocuments, RenameCollection,
};
use coffer_replica::{Refusal, ServiceError};

use crate::maintenance::temporary_collection;
use crate::write::Write;

/// How long it may take to undo what an error has left.
pub(super) const UNDO_LIMIT: Duration = Duration::from_secs(5);

pub(super) struct Staging {
    pub database: DatabaseId,
    name: String,
}

impl Staging {
    /// Chooses its name, and binds `write` to the present term.
    pub async fn new(write: &mut Write, database: &str) -> Result<Self, ServiceError> {
        let database = write.database_or_new(database).await?;
        let unique = getrandom::u64().map_err(|error| ServiceError::internal("make a name", &error))?;
        Ok(Self { database, name: temporary_collection(write.within_term(), unique) })
    }

    pub async fn create(
        &self,
        write: &mut Write,
        definition: CollectionDefinition,
    ) -> Result<(), ServiceError> {
        let database_id = self.database.0;
        let options = definition.options.filter(|options| *options != CollectionOptions::default());
        write
            .put(Action::CreateCollection(CreateCollection {
                database_id,
                name: self.name.clone(),
                options,
                ..Default::default()
            }))
            .await?;
        if !definition.indexes.is_empty() {
            let create = CreateIndexes {
                database_id,
                collection: self.name.clone(),
                specifications: definition.indexes,
            };
            write.put(Action::CreateIndexes(create)).await?;
        }
        if !definition.search_indexes.is_empty() {
            let create = ChangeSearchIndexes {
                database_id,
                collection: self.name.clone(),
                indexes: definition.search_indexes,
                ..ChangeSearchIndexes::default()
            };
            write.put(Action::ChangeSearchIndexes(create)).await?;
        }
        Ok(())
    }

    /// Returns why a document was refused, if one was.
    pub async fn insert(
        &self,
        write: &mut Write,
        documents: Vec<Bytes>,
        bypass_validation: bool,
    ) -> Result<Option<Refusal>, ServiceError> {
        let database_id = self.database.0;
        let collection = self.name.clone();
        let action = InsertDocuments {
            database_id,
            collection,
            documents,
            ordered: true,
            bypass_validation,
            ids_ms: 0,
            ids_number: 0,
        };
        let failure = write.put(Action::Insert(action)).await?.failures.into_iter().next();
        Ok(failure.map(|failure| Refusal::from_command(failure.error.unwrap_or_default())))
    }

    /// Replaces the collection `to`, unless that has another definition than `expected` by now.
    pub async fn publish(
        &self,
        write: &mut Write,
        to: &str,
        expected: CollectionDefinition,
    ) -> Result<u64, ServiceError> {
        let database_id = self.database.0;
        let name = self.name.clone();
        let rename = RenameCollection {
            database_id,
            name,
            to: to.to_owned(),
            drop_target: true,
            target: Some(expected),
        };
        Ok(write.put(Action::RenameCollection(rename)).await?.applied_index)
    }

    pub async fn discard(self, write: &Write) {
        let drop = DropCollection { database_id: self.database.0, name: self.name };
        write.abandoned.discard(write.serving(), drop, UNDO_LIMIT).await;
    }
}

pub(super) fn definition(
    write: &Write,
    database: DatabaseId,
    collection: &str,
) -> Result<CollectionDefinition, ServiceError> {
    let definition = write.serving().engine.catalogs().collection_definition(database, collection);
    definition.map_err(|error| ServiceError::from_storage("look up a collection", &error))
}
