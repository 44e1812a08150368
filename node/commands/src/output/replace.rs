//! `$out`: writes the rows into a temporary collection, which then replaces the target.
//!
//! The temporary collection gets the options and indexes that the target has at the start. The rename specifies these,
//! and fails if they have changed: a concurrently created index would otherwise be lost.

use std::time::Duration;

use coffer_document::DocumentError;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{
    CollectionDefinition, CollectionOptions, CreateCollection, CreateIndexes, DropCollection,
    InsertDocuments, RenameCollection,
};
use coffer_replica::{Refusal, ServiceError, propose_system};

use super::{Namespace, OutputRows};
use crate::maintenance::temporary_collection;
use crate::write::{IdSource, InsertBatch, Write};

/// How long it may take to drop what an error has left. The next leader does it otherwise.
const DROP_LIMIT: Duration = Duration::from_secs(5);

/// Replaces the documents of the target by the rows.
pub(super) async fn run(
    write: &mut Write,
    mut rows: OutputRows,
    target: &Namespace,
    bypass_validation: bool,
) -> Result<u64, ServiceError> {
    let database = write.database_or_new(&target.database).await?;
    let term = write.within_term();
    let unique = getrandom::u64().map_err(|error| ServiceError::internal("make a name", &error))?;
    let temporary = temporary_collection(term, unique);
    let filled = fill(write, &mut rows, database, &temporary, target, bypass_validation).await;
    if filled.is_err() {
        let drop = DropCollection { database_id: database.0, name: temporary };
        // Where that fails too, the next leader finds it.
        let _ = propose_system(write.serving(), Action::DropCollection(drop), DROP_LIMIT).await;
    }
    filled
}

async fn fill(
    write: &mut Write,
    rows: &mut OutputRows,
    database: DatabaseId,
    temporary: &str,
    target: &Namespace,
    bypass_validation: bool,
) -> Result<u64, ServiceError> {
    let database_id = database.0;
    let definition = write.serving().engine.collection_definition(database, &target.collection);
    let definition =
        definition.map_err(|error| ServiceError::from_storage("look up a collection", &error))?;
    let CollectionDefinition { options, indexes, .. } = definition.clone();
    if options.as_ref().is_some_and(|options| options.cap.is_some()) {
        return Err(
            DocumentError::location(17152, "$out can't replace a capped collection: use $merge").into()
        );
    }
    let options = options.filter(|options| *options != CollectionOptions::default());
    write
        .put(Action::CreateCollection(CreateCollection { database_id, name: temporary.to_owned(), options }))
        .await?;
    if !indexes.is_empty() {
        let collection = temporary.to_owned();
        let create = CreateIndexes { database_id, collection, specifications: indexes };
        write.put(Action::CreateIndexes(create)).await?;
    }
    loop {
        let next = rows.next().await?;
        if next.is_empty() {
            break;
        }
        let batch = InsertBatch::prepare(next, 0, &IdSource::Fresh, true);
        if let Some((_, refusal)) = batch.refused.into_iter().next() {
            return Err(refusal.within("$out").into());
        }
        let action = InsertDocuments {
            database_id,
            collection: temporary.to_owned(),
            documents: batch.documents,
            ordered: true,
            bypass_validation,
            ids_ms: 0,
            ids_number: 0,
        };
        let result = write.put(Action::Insert(action)).await?;
        if let Some(failure) = result.failures.into_iter().next() {
            return Err(Refusal::from_command(failure.error.unwrap_or_default()).within("$out").into());
        }
    }
    let rename = RenameCollection {
        database_id,
        name: temporary.to_owned(),
        to: target.collection.clone(),
        drop_target: true,
        target: Some(definition),
    };
    Ok(write.put(Action::RenameCollection(rename)).await?.applied_index)
}
