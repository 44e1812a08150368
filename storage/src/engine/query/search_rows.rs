//! The rows of `$search`, `$searchMeta`, `$vectorSearch` and `$listSearchIndexes`.

use bson::Document;
use coffer_document::DocumentError;

use super::search::Reader;
use crate::{engine::state::State, error::StorageError};

/// An encoded row, with its score unless it describes an index or counts.
pub struct ScoredRow {
    /// The document.
    pub document: Vec<u8>,
    /// Higher is better.
    pub score: Option<f64>,
}

/// The rows of one stage, best first.
pub struct SearchRows;

impl SearchRows {
    /// Starts the stage with this name. `wanted` is the number of rows that the later stages need, if it is known.
    ///
    /// # Errors
    /// The stage is invalid, or the disk fails.
    pub fn open(
        _state: &State,
        _collection: &str,
        stage: &str,
        _specification: &Document,
        _wanted: Option<u64>,
        _reader: &Reader,
    ) -> Result<Self, StorageError> {
        Err(DocumentError::location(31082, format!("the stage {stage} is not supported yet")).into())
    }

    /// The next row.
    ///
    /// # Errors
    /// The disk fails, or the read was cancelled.
    pub fn next_row(&mut self) -> Result<Option<ScoredRow>, StorageError> {
        Ok(None)
    }

    /// What `explain` shows of the stage, with the work done so far.
    pub fn explain(&self) -> Document {
        Document::new()
    }
}
