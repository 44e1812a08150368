//! The results of a pipeline, as BSON.

use bytes::Bytes;
use coffer_document::{Execution, decode_stored};

use super::{cursor::Batch, find_shape::FindShape, read_host::ReadHost};
use crate::engine::state::{State, StoredDocument};
use crate::error::StorageError;

/// A running pipeline; for a find with a sort, with its projection.
pub struct PipelineRows {
    /// `None` at the end: its resources are released at once.
    execution: Option<Execution<ReadHost>>,
    shape: Option<FindShape>,
    /// The maximum number of rows, if known in advance.
    left: Option<u64>,
}

impl PipelineRows {
    /// Returns the rows of `execution`, with the `shape` of a find.
    pub fn new(execution: Execution<ReadHost>, shape: Option<FindShape>) -> Self {
        Self { execution: Some(execution), shape, left: None }
    }

    /// For a pipeline that returns at most `limit` rows, 0 for any number: it ends with the last of them.
    pub fn with_limit(self, limit: u64) -> Self {
        Self { left: (limit > 0).then_some(limit), ..self }
    }

    /// Whether nothing is left.
    pub fn is_done(&self) -> bool {
        self.execution.is_none()
    }

    /// The data that is read, until the end.
    pub fn database(&self) -> Option<&State> {
        self.execution.as_ref().map(|execution| &execution.host().database)
    }

    /// The memory of its stages.
    pub fn held_bytes(&self) -> usize {
        self.execution.as_ref().map_or(0, Execution::held_bytes)
    }

    /// Whether its stages may spill to disk.
    pub fn may_spill(&self) -> bool {
        self.execution.as_ref().is_some_and(Execution::may_spill)
    }

    /// Fills a batch.
    ///
    /// # Errors
    /// Those of the stages.
    pub fn fill(&mut self, batch: &mut Batch) -> Result<(), StorageError> {
        self.run(|row| batch.push(row))
    }

    /// The next row.
    ///
    /// # Errors
    /// Those of the stages.
    pub fn next_row(&mut self) -> Result<Option<Bytes>, StorageError> {
        let mut next = None;
        self.run(|row| {
            next = Some(row);
            false
        })?;
        Ok(next)
    }

    /// Passes rows to `take` until it returns false.
    fn run(&mut self, mut take: impl FnMut(Bytes) -> bool) -> Result<(), StorageError> {
        let Self { execution: Some(execution), shape, left } = self else { return Ok(()) };
        execution.run_with_metadata(&mut |row| {
            *left = left.map(|left| left.saturating_sub(1));
            coffer_memory::reserve(row.document().len())?;
            let shown = match shape {
                Some(shape) => {
                    let metadata = (!row.metadata().is_empty()).then(|| decode_stored(row.metadata()));
                    shape.apply_stored(&mut StoredDocument::new(row.document()), metadata.transpose()?)?
                }
                None => Bytes::copy_from_slice(row.document()),
            };
            Ok(take(shown) && *left != Some(0))
        })?;
        if execution.is_done() || *left == Some(0) {
            self.execution = None;
        }
        Ok(())
    }
}
