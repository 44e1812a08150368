//! A copy of collections that is built from events alone.

use std::collections::BTreeMap;

use bson::Document;
use sha2::{Digest as _, Sha256};

/// Documents by database and `_id`.
#[derive(Debug, Default)]
pub(super) struct Mirror(BTreeMap<(String, Option<i64>), Document>);

impl Mirror {
    pub(super) fn put(&mut self, database: &str, document: Document) {
        self.0.insert((database.to_owned(), document.get_i64("_id").ok()), document);
    }

    /// Applies an event, and returns the number of its change; `None` if no client can have caused it.
    pub(super) fn apply(&mut self, event: &Document) -> Option<i64> {
        let database = event.get_document("ns").ok()?.get_str("db").ok()?;
        let id = event.get_document("documentKey").ok()?.get_i64("_id").ok()?;
        let key = (database.to_owned(), Some(id));
        let fields = match event.get_str("operationType").ok()? {
            "insert" | "replace" => {
                let document = event.get_document("fullDocument").ok()?;
                self.0.insert(key, document.clone());
                document
            }
            "update" => {
                // Updates only set fields at the top level.
                let fields =
                    event.get_document("updateDescription").ok()?.get_document("updatedFields").ok()?;
                self.0.entry(key).or_default().extend(fields.clone());
                fields
            }
            "delete" => {
                self.0.remove(&key);
                return Some(-id);
            }
            _ => return None,
        };
        fields.get_i64("change").ok()
    }

    /// A hash of all documents, with the order and the types of their fields.
    pub(super) fn hash(&self) -> String {
        let mut hash = Sha256::new();
        for ((database, _), document) in &self.0 {
            hash.update(format!("{database} {document:?}\n"));
        }
        hex::encode(&hash.finalize()[..16])
    }
}
