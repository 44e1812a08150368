//! The parameters of a find.

use std::sync::Arc;

use bson::Document;
use bytes::Bytes;
use coffer_document::{Collation, Hint, Variables};
use coffer_keyring::DatabaseId;

use crate::engine::ReadState;
use crate::engine::state::Cancel;

/// A find as sent by the caller. Also used for counts and distinct values.
#[derive(Clone)]
pub struct FindQuery {
    /// The database.
    pub database: DatabaseId,
    /// Its state; `None` for the newest.
    pub state: Option<ReadState>,
    /// The collection; a missing one is empty.
    pub collection: String,
    /// Which documents.
    pub filter: Document,
    /// The projection; `None` returns whole documents.
    pub projection: Option<Document>,
    /// Returns the index key of each document instead of its fields.
    pub return_key: bool,
    /// Adds `$recordId` to each document.
    pub show_record_id: bool,
    /// The sort order; `None`: any, which is the collection's own without an index. `{$natural: 1}` and `{$natural: -1}` are
    /// hints.
    pub sort: Option<Document>,
    /// The number of matches to skip.
    pub skip: u64,
    /// The maximum number of documents; 0 for all.
    pub limit: u64,
    /// The index to use; `None` lets the planner choose.
    pub hint: Option<Hint>,
    /// The time, the random seed and the `let` of the command, for expressions.
    pub variables: Arc<Variables>,
    /// The source of that `let`, which is evaluated again if a collation applies; no bytes for none.
    pub definitions: Bytes,
    /// How strings compare; `None` for the default of the collection.
    pub collation: Option<Collation>,
    /// Whether a sort may spill to disk; otherwise it fails with error 292 at the memory limit.
    pub allow_disk_use: bool,
    /// Cancels the find.
    pub cancel: Cancel,
}

impl FindQuery {
    /// Finds all documents of a collection.
    pub fn new(database: DatabaseId, collection: impl Into<String>) -> Self {
        Self {
            database,
            state: None,
            collection: collection.into(),
            filter: Document::new(),
            projection: None,
            return_key: false,
            show_record_id: false,
            sort: None,
            skip: 0,
            limit: 0,
            hint: None,
            variables: Arc::default(),
            definitions: Bytes::new(),
            collation: None,
            allow_disk_use: true,
            cancel: Cancel::default(),
        }
    }
}
