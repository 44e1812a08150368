//! The parameters of an aggregation.

use std::sync::Arc;

use bson::Document;
use bytes::Bytes;
use coffer_document::{Collation, Hint, Variables};
use coffer_keyring::DatabaseId;

use super::Observer;
use crate::engine::ReadState;
use crate::engine::state::Cancel;

/// An aggregation as the caller sent it.
#[derive(Clone)]
pub struct AggregateQuery {
    /// The database, which contains everything that the pipeline reads.
    pub database: DatabaseId,
    /// Its state; `None` for the newest.
    pub state: Option<ReadState>,
    /// The collection; a nonexistent one is empty. Without one (`aggregate: 1`), the pipeline must start with
    /// `$documents`.
    pub collection: Option<String>,
    /// The stages.
    pub pipeline: Vec<Document>,
    /// The index for the first stages; `None` lets the planner choose.
    pub hint: Option<Hint>,
    /// The time, the random seed and the `let` of the command, for expressions.
    pub variables: Arc<Variables>,
    /// The source of that `let`, which is evaluated again if a collation applies; no bytes for none.
    pub definitions: Bytes,
    /// How strings compare; `None` for the default of the collection.
    pub collation: Option<Collation>,
    /// Whether stages may spill to disk; otherwise they fail with error 292 at the memory limit.
    pub allow_disk_use: bool,
    /// For `$collStats` and `$indexStats`.
    pub observer: Option<Arc<dyn Observer>>,
    /// Cancels the aggregation.
    pub cancel: Cancel,
}

impl AggregateQuery {
    /// An aggregation over a collection.
    pub fn new(database: DatabaseId, collection: impl Into<String>, pipeline: Vec<Document>) -> Self {
        Self {
            database,
            state: None,
            collection: Some(collection.into()),
            pipeline,
            hint: None,
            variables: Arc::default(),
            definitions: Bytes::new(),
            collation: None,
            allow_disk_use: true,
            observer: None,
            cancel: Cancel::default(),
        }
    }
}
