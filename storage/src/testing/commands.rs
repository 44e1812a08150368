//! Creates commands as a leader proposes them.

use bson::Document;
use coffer_document::DocumentError;
use coffer_proto::internal::v1::{
    BuildIndex, CommandResult, CreateIndexes, DropIndexes, IndexReference, PutSystemRecord, ScanWindow,
    command::Action,
};

use crate::engine::{FindQuery, SystemKind};
pub use crate::simulation::commands::{
    bytes, create_database, delete, drop_database, insert, update, with_retry,
};

use super::TestNode;

pub fn put_system(kind: SystemKind, id: &str, expected_revision: u64, value: &[u8]) -> PutSystemRecord {
    PutSystemRecord {
        kind: kind.number(),
        id: id.to_owned(),
        expected_revision,
        unconditional: false,
        value: value.to_vec().into(),
        remove: false,
    }
}

pub fn window(after: &[u8], max_documents: u32) -> Option<ScanWindow> {
    Some(ScanWindow { after: after.to_vec().into(), max_documents, max_bytes: 0 })
}

pub fn code(result: &CommandResult) -> i32 {
    result.error.as_ref().map_or(0, |error| error.code)
}

pub fn create_indexes(database_id: u64, collection: &str, specifications: &[Document]) -> Action {
    let specifications = specifications.iter().map(bytes).collect();
    Action::CreateIndexes(CreateIndexes { database_id, collection: collection.to_owned(), specifications })
}

/// Identifies an index by its name, or by its key pattern.
pub fn index(name: &str, keys: Option<Document>) -> IndexReference {
    let key_pattern = keys.as_ref().map(bytes).unwrap_or_default();
    IndexReference { name: name.to_owned(), key_pattern }
}

pub fn drop_indexes(database_id: u64, collection: &str, indexes: Vec<IndexReference>) -> Action {
    let all = indexes.is_empty();
    Action::DropIndexes(DropIndexes { database_id, collection: collection.to_owned(), indexes, all })
}

/// The same part, with at most this many documents.
pub fn stretch(build: BuildIndex, max_documents: u32) -> BuildIndex {
    BuildIndex { max_documents, ..build }
}

/// Continues index builds with this many documents at a time, until all are complete or one fails.
pub fn build_all(node: &mut TestNode, max_documents: u32) -> CommandResult {
    let mut last = CommandResult::default();
    while let Some(stretch) = node.engine.catalogs().next_build_stretch() {
        last = node.run(Action::BuildIndex(self::stretch(stretch, max_documents)));
        if last.error.is_some() {
            break;
        }
    }
    last
}

/// All documents of a find.
pub fn find(
    node: &TestNode,
    database: u64,
    collection: &str,
    filter: Document,
    adjust: impl FnOnce(&mut FindQuery),
) -> Result<Vec<Document>, DocumentError> {
    let mut query = FindQuery { filter, ..FindQuery::new(coffer_keyring::DatabaseId(database), collection) };
    adjust(&mut query);
    let mut cursor =
        node.engine.queries().find(query).map_err(|error| error.document_error().cloned().unwrap())?;
    let mut documents = Vec::new();
    loop {
        // Small batches, so that a find is resumed many times.
        let batch = cursor.next_batch(3, usize::MAX).unwrap();
        if batch.is_empty() {
            return Ok(documents);
        }
        documents.extend(batch.iter().map(|raw| coffer_document::decode_document(raw).unwrap()));
    }
}

/// The number of matching documents.
pub fn count(
    node: &TestNode,
    database: u64,
    collection: &str,
    filter: Document,
    skip: u64,
    limit: u64,
) -> u64 {
    let database = coffer_keyring::DatabaseId(database);
    let query = FindQuery { filter, skip, limit, ..FindQuery::new(database, collection) };
    node.engine.queries().count(query).unwrap().0
}
