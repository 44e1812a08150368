//! Inserts the documents of an import, and distinguishes those that are already there from conflicts.

use std::collections::HashMap;

use bson::{Bson, Document, doc};
use coffer_client::{Collection, Error, FindOptions, InsertManyOptions, InsertManyResult, WriteError};
use futures::TryStreamExt;

use super::tally::Tally;
use crate::ext_json::to_line;
use crate::failure::Failure;

/// Inserts a batch and counts the result of each document.
pub async fn insert(
    collection: &Collection,
    batch: Vec<(u64, Document)>,
    tally: &mut Tally,
) -> Result<(), Failure> {
    let documents = batch.iter().map(|(_, document)| document.clone());
    match collection.insert_many(documents, InsertManyOptions { unordered: true }).await {
        Ok(outcome) => settle(collection, &batch, outcome, tally).await,
        Err(Error::Partial { done, source }) => {
            tally.inserted += done;
            Err((*source).into())
        }
        Err(error) => Err(error.into()),
    }
}

/// Counts the result of each document of a write.
async fn settle(
    collection: &Collection,
    batch: &[(u64, Document)],
    outcome: InsertManyResult,
    tally: &mut Tally,
) -> Result<(), Failure> {
    tally.inserted += outcome.inserted;
    let mut duplicates = Vec::new();
    for error in outcome.errors {
        let (position, document) = &batch[error.index];
        let why = format!("{} ({})", error.message, error.code_name);
        if error.code == WriteError::DUPLICATE_KEY {
            duplicates.push((*position, document, why));
        } else {
            tally.refuse(*position, &why, || to_line(document.clone(), true))?;
        }
    }
    if duplicates.is_empty() {
        return Ok(());
    }
    let ids = duplicates.iter().filter_map(|(_, document, _)| document.get("_id"));
    let there = stored(collection, ids).await?;
    for (position, document, why) in duplicates {
        let why = match there.get(&key(document)) {
            Some(stored) if same(stored, document) => {
                tally.already_there += 1;
                continue;
            }
            Some(_) => "the collection holds a different document with this _id",
            // A duplicate in another unique index.
            None => &why,
        };
        tally.refuse(position, why, || to_line(document.clone(), true))?;
    }
    Ok(())
}

/// The documents with these ids, by id.
async fn stored(
    collection: &Collection,
    ids: impl Iterator<Item = &Bson>,
) -> Result<HashMap<Vec<u8>, Document>, Failure> {
    let ids: Vec<Bson> = ids.cloned().collect();
    let filter = doc! { "_id": { "$in": ids } };
    let mut cursor = collection.find(&filter, FindOptions::default()).await?;
    let mut documents = HashMap::new();
    while let Some(document) = cursor.try_next().await? {
        documents.insert(key(&document), document);
    }
    Ok(documents)
}

/// The id with its type, as a map key.
fn key(document: &Document) -> Vec<u8> {
    let mut id = Document::new();
    id.insert("_id", document.get("_id").cloned().unwrap_or(Bson::Null));
    id.to_vec().unwrap_or_default()
}

/// Compares types too: 1 is not 1.0. NaN equals NaN.
fn same(one: &Document, other: &Document) -> bool {
    matches!((one.to_vec(), other.to_vec()), (Ok(one), Ok(other)) if one == other)
        || to_line(one.clone(), true) == to_line(other.clone(), true)
}
