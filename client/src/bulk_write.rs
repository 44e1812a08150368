//! Several writes of different kinds in one call.

use std::collections::BTreeMap;

use bson::{Bson, Document, doc};
use coffer_proto::wire::{MAX_BATCH_BYTES, MAX_BATCH_DOCUMENTS};

use crate::batch::encode_with_id;
use crate::command::{Reply, part};
use crate::update::{check_replacement, check_update};
use crate::{Collection, Error, Result, UpdateModifications, WriteError};

/// Limits of a batch: its results, including the `_id`s of upserts, must fit into one reply.
const BATCH: (usize, usize) = (MAX_BATCH_BYTES / 5, MAX_BATCH_DOCUMENTS / 2);

/// One write of a bulk.
#[derive(Clone, Debug, PartialEq)]
pub enum WriteModel {
    /// Inserts a document, with a new ObjectId as its `_id` if it has none.
    InsertOne(Document),
    /// Updates the first match with operators or a pipeline.
    UpdateOne {
        /// The filter.
        filter: Document,
        /// The update.
        update: UpdateModifications,
        /// Whether to insert a document if none matches.
        upsert: bool,
    },
    /// Updates all matches with operators or a pipeline.
    UpdateMany {
        /// The filter.
        filter: Document,
        /// The update.
        update: UpdateModifications,
        /// Whether to insert a document if none matches.
        upsert: bool,
    },
    /// Replaces the first match.
    ReplaceOne {
        /// The filter.
        filter: Document,
        /// The new document.
        replacement: Document,
        /// Whether to insert it if none matches.
        upsert: bool,
    },
    /// Deletes the first match.
    DeleteOne(Document),
    /// Deletes all matches.
    DeleteMany(Document),
}

/// Options of a bulk write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BulkWriteOptions {
    /// True: continue after a refused write. False: stop at the first.
    pub unordered: bool,
}

/// The result of a bulk write.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BulkWriteResult {
    /// Inserted documents, excluding upserts.
    pub inserted: u64,
    /// Documents that matched an update or a replacement.
    pub matched: u64,
    /// Documents that were changed.
    pub modified: u64,
    /// Deleted documents.
    pub deleted: u64,
    /// The `_id`s of upserted documents, by the position of the write.
    pub upserted_ids: BTreeMap<usize, Bson>,
    /// Refused writes, by position. An ordered bulk stops at the first one.
    pub errors: Vec<WriteError>,
    /// The log index of the last change.
    pub applied_index: u64,
}

impl Collection {
    /// Executes the writes in order, in batches. Refused writes are listed in the result.
    ///
    /// # Errors
    /// [`Error::Partial`] if earlier batches were written before the call failed.
    pub async fn bulk_write(
        &self,
        writes: impl IntoIterator<Item = WriteModel>,
        options: BulkWriteOptions,
    ) -> Result<BulkWriteResult> {
        let mut result = BulkWriteResult::default();
        let mut batch = Vec::new();
        let mut bytes = 0;
        let mut start = 0;
        let mut writes = writes.into_iter().enumerate().peekable();
        while let Some((position, write)) = writes.next() {
            let operation = operation(write, position)?;
            bytes += operation
                .to_vec()
                .map_err(|error| {
                    Error::Invalid(format!("write {position} of the call cannot be encoded as BSON: {error}"))
                })?
                .len();
            batch.push(operation);
            // A single write can be as large as a document; a batch has room for it above its limit.
            let is_full = bytes >= BATCH.0 || batch.len() == BATCH.1;
            if !is_full && writes.peek().is_some() {
                continue;
            }
            let sent = std::mem::take(&mut batch);
            let length = sent.len();
            let done = result.inserted + result.modified + result.deleted + result.upserted_ids.len() as u64;
            match self.write_batch(sent, options).await {
                Ok(reply) => result.add(&reply, start)?,
                Err(source) if done > 0 => return Err(Error::Partial { done, source: Box::new(source) }),
                Err(source) => return Err(source),
            }
            if !options.unordered && !result.errors.is_empty() {
                break;
            }
            (bytes, start) = (0, start + length);
        }
        Ok(result)
    }

    async fn write_batch(&self, operations: Vec<Document>, options: BulkWriteOptions) -> Result<Reply> {
        let command = doc! {
            "bulkWrite": 1,
            "ops": operations,
            "nsInfo": [{ "ns": format!("{}.{}", self.database, self.name()) }],
            "ordered": !options.unordered,
            // All results in one reply: see `BATCH`.
            "cursor": { "batchSize": i32::MAX },
        };
        self.run_command(&command).await
    }
}

/// Encodes a write for the command.
fn operation(write: WriteModel, position: usize) -> Result<Document> {
    let update = |filter: Document, update: Bson, multi: bool, upsert: bool| {
        doc! { "update": 0, "filter": filter, "updateMods": update, "multi": multi, "upsert": upsert }
    };
    Ok(match write {
        WriteModel::InsertOne(document) => {
            // The `_id` is generated here, so that a retry inserts the same document.
            let bytes = encode_with_id(document).map_err(|unsendable| unsendable.fail(position))?.bytes;
            let document = Document::from_reader(bytes.as_ref()).map_err(|error| {
                Error::Invalid(format!("write {position} of the call cannot be encoded as BSON: {error}"))
            })?;
            doc! { "insert": 0, "document": document }
        }
        WriteModel::UpdateOne { filter, update: change, upsert } => {
            check_update(&change)?;
            update(filter, change.into(), false, upsert)
        }
        WriteModel::UpdateMany { filter, update: change, upsert } => {
            check_update(&change)?;
            update(filter, change.into(), true, upsert)
        }
        WriteModel::ReplaceOne { filter, replacement, upsert } => {
            check_replacement(&replacement)?;
            update(filter, replacement.into(), false, upsert)
        }
        WriteModel::DeleteOne(filter) => doc! { "delete": 0, "filter": filter, "multi": false },
        WriteModel::DeleteMany(filter) => doc! { "delete": 0, "filter": filter, "multi": true },
    })
}

impl BulkWriteResult {
    /// Adds the result of a batch that starts at `start` in the call.
    fn add(&mut self, reply: &Reply, start: usize) -> Result<()> {
        let Reply { document, applied_index } = reply;
        let count =
            |name: &str| part(name, document.get_i32(name)).map(|count| u64::try_from(count).unwrap_or(0));
        self.inserted += count("nInserted")?;
        self.matched += count("nMatched")?;
        self.modified += count("nModified")?;
        self.deleted += count("nDeleted")?;
        self.applied_index = self.applied_index.max(*applied_index);
        let cursor = part("cursor", document.get_document("cursor"))?;
        for result in part("firstBatch", cursor.get_array("firstBatch"))? {
            let Some(result) = result.as_document() else { continue };
            let index = usize::try_from(part("idx", result.get_i32("idx"))?).unwrap_or(0) + start;
            if let Ok(upserted) = result.get_document("upserted") {
                self.upserted_ids.insert(index, upserted.get("_id").cloned().unwrap_or(Bson::Null));
            }
            if let Ok(code) = result.get_i32("code") {
                let message = result.get_str("errmsg").unwrap_or_default().to_owned();
                let code_name = result.get_str("codeName").unwrap_or_default().to_owned();
                self.errors.push(WriteError { index, code, code_name, message });
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_those_of_the_call() {
        let results = vec![
            doc! { "ok": 1.0, "idx": 0, "n": 1, "nModified": 0, "upserted": { "_id": "x" } },
            doc! { "ok": 0.0, "idx": 1, "n": 0, "code": 11000, "codeName": "DuplicateKey", "errmsg": "taken" },
        ];
        let document = doc! {
            "cursor": { "id": 0_i64, "firstBatch": results }, "nInserted": 2, "nMatched": 1, "nModified": 1, "nDeleted": 3,
        };
        let mut result = BulkWriteResult::default();
        result.add(&Reply { document, applied_index: 7 }, 10).unwrap();
        assert_eq!((result.inserted, result.matched, result.modified, result.deleted), (2, 1, 1, 3));
        assert_eq!(result.upserted_ids, BTreeMap::from([(10, "x".into())]));
        assert_eq!((result.errors[0].index, result.errors[0].code), (11, 11000));
    }

    #[test]
    fn writes_are_checked_before_they_are_sent() {
        let filter = doc! {};
        let replaced =
            WriteModel::UpdateOne { filter: filter.clone(), update: doc! { "a": 1 }.into(), upsert: false };
        assert!(operation(replaced, 0).is_err());
        let updated =
            WriteModel::ReplaceOne { filter, replacement: doc! { "$set": { "a": 1 } }, upsert: false };
        assert!(operation(updated, 0).is_err());
        let inserted = operation(WriteModel::InsertOne(doc! { "a": 1 }), 0).unwrap();
        assert!(inserted.get_document("document").unwrap().contains_key("_id"));
    }
}
