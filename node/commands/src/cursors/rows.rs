//! What a cursor reads.

use std::collections::VecDeque;

use bytes::Bytes;
use coffer_replica::ServiceError;
use coffer_storage::{Cursor, Engine, StorageError};

/// Documents in a row, of one state of a database.
pub trait Rows: Send {
    /// The next documents: at most `documents`, and no further one once `bytes` are reached. Blocks.
    ///
    /// # Errors
    /// The disk fails, the request turns out to be wrong, or the database is gone.
    fn next_batch(&mut self, documents: usize, bytes: usize) -> Result<Vec<Bytes>, ServiceError>;

    /// Whether there are no more; it may only be seen by a batch that is empty.
    fn is_done(&self) -> bool;

    /// Bytes of documents that are in memory.
    fn held_bytes(&self) -> usize;

    /// Bytes of the parsed query, which stay in memory.
    fn query_bytes(&self) -> usize {
        0
    }

    /// Whether the database is gone, so that nothing more can be read.
    fn is_gone(&self) -> bool {
        false
    }

    /// Moves buffered documents to disk as far as possible, after `first`, which was taken from here. Returns `first`
    /// if it must stay in memory. Blocks.
    fn spill(&mut self, _: &Engine, first: Option<Bytes>) -> Option<Bytes> {
        first
    }
}

impl Rows for Cursor {
    fn next_batch(&mut self, documents: usize, bytes: usize) -> Result<Vec<Bytes>, ServiceError> {
        Self::next_batch(self, documents, bytes).map_err(|error| match error {
            // The result so far is incomplete.
            StorageError::DatabaseNotFound(_) => ServiceError::ReadNotConfirmed(
                "the database was dropped or replaced by a snapshot during the query; retry the query",
            ),
            error => ServiceError::from_storage("read a cursor", &error),
        })
    }

    fn is_done(&self) -> bool {
        Self::is_done(self)
    }

    fn held_bytes(&self) -> usize {
        Self::held_bytes(self)
    }

    fn query_bytes(&self) -> usize {
        Self::query_bytes(self)
    }

    fn is_gone(&self) -> bool {
        Self::is_gone(self)
    }

    fn spill(&mut self, engine: &Engine, first: Option<Bytes>) -> Option<Bytes> {
        engine.queries().spill(self, first);
        None
    }
}

/// Documents that are known already, such as the list of a database's collections.
pub struct Listed(VecDeque<Bytes>);

impl From<Vec<Bytes>> for Listed {
    fn from(documents: Vec<Bytes>) -> Self {
        Self(documents.into())
    }
}

impl Rows for Listed {
    fn next_batch(&mut self, documents: usize, bytes: usize) -> Result<Vec<Bytes>, ServiceError> {
        let mut batch = Vec::new();
        let mut taken = 0;
        while batch.len() < documents
            && taken < bytes
            && let Some(document) = self.0.pop_front()
        {
            taken += document.len();
            batch.push(document);
        }
        Ok(batch)
    }

    fn is_done(&self) -> bool {
        self.0.is_empty()
    }

    fn held_bytes(&self) -> usize {
        self.0.iter().map(Bytes::len).sum()
    }
}
