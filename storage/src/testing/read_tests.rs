//! Reads with a plan: same results with and without indexes, few examined documents, and encrypted temporary files.

mod agreement;
mod aside;
mod cancelled;
mod explain;
mod joins;
mod plans;
mod scans;
mod spill;
mod values;

use bson::Document;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::command::Action;

use super::{
    TestNode,
    commands::{build_all, create_database, create_indexes, insert},
};
use crate::{AggregateQuery, Cursor, FindQuery, StorageError};

/// A member with a database, and shortcuts for queries.
struct Reads {
    dir: tempfile::TempDir,
    node: TestNode,
    db: u64,
}

impl Reads {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let node = TestNode::open(dir.path(), 1);
        Self::over(dir, node)
    }

    fn over(dir: tempfile::TempDir, mut node: TestNode) -> Self {
        node.append(openraft::EntryPayload::Blank);
        let db = node.run(create_database("shop")).database_id;
        Self { dir, node, db }
    }

    fn run(&mut self, action: Action) {
        let result = self.node.run(action);
        assert!(result.error.is_none() && result.failures.is_empty(), "{result:?}");
    }

    fn insert(&mut self, collection: &str, documents: &[Document]) {
        for part in documents.chunks(1000) {
            self.run(insert(self.db, collection, part));
        }
    }

    fn index(&mut self, collection: &str, keys: &[Document]) {
        let specifications: Vec<Document> = keys
            .iter()
            .enumerate()
            .map(|(number, keys)| {
                let mut specification = keys.clone();
                if !keys.contains_key("key") {
                    specification = bson::doc! {"key": keys.clone()};
                }
                specification.insert("name", format!("index{number}"));
                specification
            })
            .collect();
        self.run(create_indexes(self.db, collection, &specifications));
        assert!(build_all(&mut self.node, 0).error.is_none());
    }

    fn query(&self, collection: &str) -> FindQuery {
        FindQuery::new(DatabaseId(self.db), collection)
    }

    fn find(&self, query: FindQuery, batch: usize) -> Result<Vec<Document>, i32> {
        drain(self.node.engine.queries().find(query), batch)
    }

    fn aggregate(&self, collection: &str, pipeline: &[Document]) -> Result<Vec<Document>, i32> {
        let query = AggregateQuery::new(DatabaseId(self.db), collection, pipeline.to_vec());
        drain(self.node.engine.queries().aggregate(query), 7)
    }
}

/// All documents of a cursor, or the error code.
pub fn drain(cursor: Result<Cursor, StorageError>, batch: usize) -> Result<Vec<Document>, i32> {
    let code = |error: StorageError| error.document_error().unwrap_or_else(|| panic!("{error}")).code;
    let mut cursor = cursor.map_err(code)?;
    let mut documents = Vec::new();
    while !cursor.is_done() {
        let batch = cursor.next_batch(batch, usize::MAX).map_err(code)?;
        documents.extend(batch.iter().map(|bytes| coffer_document::decode_document(bytes).unwrap()));
    }
    assert!(cursor.next_batch(1, 1).map_err(code)?.is_empty(), "it stays at its end");
    Ok(documents)
}
