//! The result of a find or an aggregation, in batches.

use std::{collections::VecDeque, fmt, sync::Arc};

use bytes::Bytes;
use coffer_document::{DocumentError, ErrorCode, Output, Variables};

use super::{find_rows::FindRows, pipeline_rows::PipelineRows, set_aside::SetAside};
use crate::engine::state::State;
use crate::error::StorageError;

/// An open read. All its results are from one snapshot, and it never blocks a write. Sorts and groups that exceed the
/// memory limit are in encrypted files, which are deleted with the cursor.
pub struct Cursor {
    applied_index: u64,
    query_bytes: usize,
    output: Option<(Output, Arc<Variables>)>,
    /// Come before `rows`.
    pub(super) aside: SetAside,
    /// The instance that was read: the cursor ends with its database.
    pub(super) aside_of: Option<State>,
    rows: Rows,
    /// The database's last switch to restored collections when the cursor was opened. A later switch ends the cursor.
    known_switch: u64,
}

pub(super) enum Rows {
    /// Documents that were already found.
    Ready(VecDeque<Bytes>),
    /// Matches in the order in which they are found.
    Find(Box<FindRows>),
    /// What a pipeline gives.
    Pipeline(Box<PipelineRows>),
}

impl Cursor {
    pub(super) fn new(applied_index: u64, rows: Rows) -> Self {
        let mut cursor = Self {
            applied_index,
            query_bytes: 0,
            output: None,
            aside: SetAside::default(),
            aside_of: None,
            rows,
            known_switch: 0,
        };
        cursor.known_switch = cursor.database().map_or(0, |state| state.instance.last_switch());
        cursor
    }

    /// A cursor without documents.
    pub(super) fn empty(applied_index: u64) -> Self {
        Self::new(applied_index, Rows::Ready(VecDeque::new()))
    }

    pub(super) fn with_output(self, output: Option<(Output, Arc<Variables>)>) -> Self {
        Self { output, ..self }
    }

    /// Notes what the request holds now, before the first row, as the memory of the query.
    pub(super) fn opened(self) -> Self {
        Self { query_bytes: coffer_memory::held(), ..self }
    }

    /// Bytes of its parsed query and its plan, which stay in memory until its end.
    pub fn query_bytes(&self) -> usize {
        self.query_bytes
    }

    /// Its state includes at least this log index.
    pub fn applied_index(&self) -> u64 {
        self.applied_index
    }

    /// The target of the documents, if the pipeline ends with `$out` or `$merge`.
    pub fn output(&self) -> Option<&Output> {
        self.output.as_ref().map(|(output, _)| output)
    }

    /// For a pipeline with an output: its variables, with the collation that applies.
    pub fn output_variables(&self) -> Option<&Arc<Variables>> {
        self.output.as_ref().map(|(_, variables)| variables)
    }

    /// Whether it is exhausted: known after a batch that reached the end.
    pub fn is_done(&self) -> bool {
        self.aside.is_empty() && self.rows_are_done()
    }

    fn rows_are_done(&self) -> bool {
        match &self.rows {
            Rows::Ready(documents) => documents.is_empty(),
            Rows::Find(rows) => rows.is_done(),
            Rows::Pipeline(rows) => rows.is_done(),
        }
    }

    /// The next documents: at most `max_documents`, and no more after `max_bytes` are reached. Empty at the end.
    /// Blocks. Nothing follows an error.
    ///
    /// # Errors
    /// Errors of the request that occur while reading; the read was cancelled, the database was dropped or restored,
    /// or the disk fails.
    pub fn next_batch(&mut self, max_documents: usize, max_bytes: usize) -> Result<Vec<Bytes>, StorageError> {
        let mut batch =
            Batch { documents: Vec::new(), bytes: 0, max_documents: max_documents.max(1), max_bytes };
        // For a dropped database, the remaining rows would look like the complete result.
        self.check_database()?;
        if !self.aside.fill(&mut batch)? {
            return Ok(batch.documents);
        }
        match &mut self.rows {
            Rows::Ready(documents) => {
                while let Some(document) = documents.pop_front() {
                    if !batch.push(document) {
                        break;
                    }
                }
            }
            Rows::Find(rows) => rows.fill(&mut batch)?,
            Rows::Pipeline(rows) => rows.fill(&mut batch)?,
        }
        // For its copy in the reply.
        coffer_memory::reserve(batch.bytes)?;
        Ok(batch.documents)
    }
}

impl Cursor {
    /// Size in bytes of the rows that the idle cursor keeps in memory.
    pub fn held_bytes(&self) -> usize {
        let rows = match &self.rows {
            Rows::Ready(documents) => documents.iter().map(Bytes::len).sum(),
            Rows::Find(_) => 0,
            Rows::Pipeline(rows) => rows.held_bytes(),
        };
        self.aside.held_bytes() + rows
    }

    /// Whether its database was dropped, restored, or replaced by a snapshot: it then returns an error instead of rows.
    pub fn is_gone(&self) -> bool {
        self.check_database().is_err()
    }

    fn check_database(&self) -> Result<(), StorageError> {
        let Some(state) = self.database() else { return Ok(()) };
        state.instance.check_open()?;
        state.instance.tenant_key().map_or(Ok(()), |key| key.check_client())?;
        if state.instance.last_switch() > self.known_switch.max(state.index) {
            let why =
                "the database was restored to another moment while this cursor was open: retry the query";
            return Err(DocumentError::new(ErrorCode::QueryPlanKilled, why).into());
        }
        Ok(())
    }

    fn database(&self) -> Option<&State> {
        let read = match &self.rows {
            Rows::Ready(_) => None,
            Rows::Find(rows) => Some(rows.database()),
            Rows::Pipeline(rows) => rows.database(),
        };
        read.or(self.aside_of.as_ref())
    }

    /// The rows that can be moved to disk.
    pub(super) fn rows_in_memory(&mut self) -> Option<&mut PipelineRows> {
        match &mut self.rows {
            Rows::Pipeline(rows) if rows.may_spill() => Some(rows),
            _ => None,
        }
    }
}

impl fmt::Debug for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cursor").field("applied_index", &self.applied_index).finish_non_exhaustive()
    }
}

/// A batch of documents.
pub(super) struct Batch {
    documents: Vec<Bytes>,
    bytes: usize,
    max_documents: usize,
    max_bytes: usize,
}

impl Batch {
    /// Adds a document. False if the batch is full.
    pub(super) fn push(&mut self, document: Bytes) -> bool {
        self.bytes += document.len();
        self.documents.push(document);
        self.documents.len() < self.max_documents && self.bytes < self.max_bytes
    }
}
