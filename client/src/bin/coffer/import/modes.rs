//! The modes of an import that change existing documents, as `mongoimport` has them.

use bson::{Bson, Document, doc};
use coffer_client::{BulkWriteOptions, Collection, WriteModel};

use super::ids::lookup;
use super::tally::Tally;
use crate::args::ImportMode;
use crate::ext_json::to_line;
use crate::failure::Failure;

/// The filter for the stored counterpart of `document`; `None` if that has none of the `fields`.
pub fn counterpart(document: &Document, fields: &[String]) -> Option<Document> {
    fields.iter().find_map(|field| lookup(document, field))?;
    // `$eq`, so that a value is never taken for an operator or a pattern.
    let equal = |field: &String| doc! { "$eq": lookup(document, field).cloned().unwrap_or(Bson::Null) };
    Some(fields.iter().map(|field| (field.clone(), equal(field).into())).collect())
}

/// Writes documents, each with its position and its [`counterpart`], and counts the result of each.
///
/// # Errors
/// The call fails.
pub async fn write(
    collection: &Collection,
    mode: ImportMode,
    batch: Vec<(u64, Document, Document)>,
    tally: &mut Tally,
) -> Result<(), Failure> {
    let writes = batch.iter().cloned().map(|(_, document, filter)| match mode {
        ImportMode::Insert => WriteModel::InsertOne(document),
        ImportMode::Upsert => WriteModel::ReplaceOne { filter, replacement: document, upsert: true },
        ImportMode::Merge => {
            WriteModel::UpdateOne { filter, update: doc! { "$set": document }.into(), upsert: true }
        }
        ImportMode::Delete => WriteModel::DeleteOne(filter),
    });
    let result = collection.bulk_write(writes, BulkWriteOptions { unordered: true }).await?;
    let upserted = result.upserted_ids.len() as u64;
    let refused = result.errors.len() as u64;
    let unchanged =
        (batch.len() as u64).saturating_sub(upserted + result.modified + result.deleted + refused);
    tally.inserted += upserted;
    tally.modified += result.modified;
    tally.deleted += result.deleted;
    *if mode == ImportMode::Delete { &mut tally.skipped } else { &mut tally.already_there } += unchanged;
    for error in result.errors {
        let (position, document, _) = &batch[error.index];
        let why = format!("{} ({})", error.message, error.code_name);
        tally.refuse(*position, &why, || to_line(document.clone(), true))?;
    }
    Ok(())
}
