//! How many rows the current batch still needs.
//!
//! Pipelines read many documents ahead. Those left when a batch is full stay in memory while the cursor is idle, and a
//! member holds thousands of cursors. If each input document yields one row, a search therefore reads only what the
//! batch needs.

use std::sync::atomic::{AtomicUsize, Ordering};

/// How many rows the current batch still needs. Set by the code that fills a batch, read by the code that supplies it.
#[derive(Debug, Default)]
pub struct Demand {
    rows: AtomicUsize,
    bytes: AtomicUsize,
    given: AtomicUsize,
}

impl Demand {
    /// Sets the remaining demand, and counts the row that was just returned.
    pub fn set(&self, rows: usize, bytes: usize) {
        self.rows.store(rows, Ordering::Relaxed);
        self.bytes.store(bytes, Ordering::Relaxed);
        self.given.fetch_add(1, Ordering::Relaxed);
    }

    /// The remaining rows and bytes.
    pub fn left(&self) -> (usize, usize) {
        (self.rows.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed))
    }

    /// Changes with each returned row.
    pub fn given(&self) -> usize {
        self.given.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use bson::{Document, doc};
    use coffer_keyring::DatabaseId;

    use super::super::{
        AggregateQuery,
        aggregate::{execute, parse},
        cursor::{Cursor, Rows},
        pipeline_rows::PipelineRows,
        search::Reader,
    };
    use crate::testing::{
        TestNode,
        commands::{create_database, insert},
    };

    #[test]
    fn a_pipeline_reads_no_more_than_its_batch_wants() {
        let dir = tempfile::tempdir().unwrap();
        let mut node = TestNode::open(dir.path(), 1);
        node.append(openraft::EntryPayload::Blank);
        let db = node.run(create_database("shop")).database_id;
        let text = "x".repeat(1000);
        let documents: Vec<_> = (0..3000).map(|n| doc! {"_id": n, "n": n, "text": text.as_str()}).collect();
        for part in documents.chunks(1000) {
            node.run(insert(db, "c", part));
        }
        let read = |stage: Document, documents, bytes| {
            let query = AggregateQuery::new(DatabaseId(db), "c", vec![stage]);
            let reader = Reader::default();
            let (queries, pipeline) = (node.engine.queries(), parse(&query).unwrap());
            let host = queries.host(query.clone().start(node.engine.databases()).unwrap(), &query, &reader);
            let execution = execute(&pipeline, &query, host, queries.execution_options(true)).unwrap();
            let rows = PipelineRows::new(execution, None);
            let mut cursor = Cursor::new(0, Rows::Pipeline(Box::new(rows)));
            let rows = cursor.next_batch(documents, bytes).unwrap().len() as u64;
            (rows, reader.examined.matches())
        };
        let set = || doc! {"$set": {"m": "$n"}};
        assert_eq!(read(set(), 101, usize::MAX), (101, 101));
        assert_eq!(read(set(), 1000, usize::MAX), (1000, 1000));
        let (rows, matches) = read(set(), usize::MAX, 1 << 20);
        assert!(rows < 1100 && matches < rows + 100, "{rows} rows of {matches} documents");
        let group = doc! {"$group": {"_id": {"$mod": ["$n", 7]}, "n": {"$sum": 1}}};
        assert_eq!(read(group, 3, usize::MAX), (3, 3000));
    }
}
