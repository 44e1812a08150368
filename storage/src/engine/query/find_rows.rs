//! The results of a find.

use super::{
    cursor::Batch,
    find_shape::FindShape,
    search::{Found, Search},
};
use crate::engine::state::State;
use crate::error::StorageError;

/// A search with a projection.
pub struct FindRows {
    search: Search,
    shape: Option<FindShape>,
    skip: u64,
    /// `None` for no limit.
    left: Option<u64>,
}

impl FindRows {
    /// Returns the matches of `search` after the first `skip`, at most this many; 0 for all.
    pub fn new(search: Search, shape: Option<FindShape>, skip: u64, limit: u64) -> Self {
        Self { search, shape, skip, left: (limit > 0).then_some(limit) }
    }

    /// What is read.
    pub fn database(&self) -> &State {
        self.search.database()
    }

    /// Whether nothing is left.
    pub fn is_done(&self) -> bool {
        self.search.is_done() || self.left == Some(0)
    }

    /// Fills a batch.
    ///
    /// # Errors
    /// Those of the search and of the projection.
    pub fn fill(&mut self, batch: &mut Batch) -> Result<(), StorageError> {
        if self.is_done() {
            return Ok(());
        }
        let Self { search, shape, skip, left } = self;
        search.pass(std::mem::take(skip))?;
        let shape = shape.as_ref();
        let prepare = |document: &[u8], out: &mut Vec<u8>| {
            shape.and_then(|shape| shape.apply_lightly(document)).map(|shown| *out = shown).is_some()
        };
        search.run(&prepare, |found| {
            let shown = match (found, shape) {
                (Found::Prepared(shown), _) => shown.to_vec().into(),
                (Found::Stored(mut document), Some(shape)) => shape.apply_stored(&mut document, None)?,
                (Found::WithMetadata(mut document, metadata), Some(shape)) => {
                    shape.apply_stored(&mut document, Some(*metadata))?
                }
                (Found::Stored(document) | Found::WithMetadata(document, _), None) => {
                    document.into_bytes()?
                }
            };
            let wants_more = batch.push(shown);
            if let Some(left) = left {
                *left -= 1;
                return Ok(wants_more && *left > 0);
            }
            Ok(wants_more)
        })
    }
}
