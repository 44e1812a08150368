//! A pipeline at work.

use std::{fmt, sync::Arc, vec};

use bson::Document;

use super::{Host, chain::Chain, context::Context, foreign_table::ForeignTable, sink::LentRow};
use crate::{
    DocumentError, FieldReader, Metadata,
    decode::measure,
    limits::{DEFAULT_PIPELINE_MEMORY_BYTES, MAX_DOCUMENT_BYTES},
};

/// The rows of a pipeline, each computed on request. After an error there are no more.
pub struct Execution<H: Host> {
    context: Context<H>,
    feed: Feed<H>,
    chain: Chain<H>,
    /// Whether rows can be larger than a document and must be checked.
    limited: bool,
    reads_all: bool,
    /// Whether rows have metadata that must be removed.
    hides_metadata: bool,
    ended: bool,
}

/// The source of the rows for the first stage.
pub(super) enum Feed<H: Host> {
    /// A collection.
    Rows(H::Rows),
    /// A collection for a first stage that is a sink, and the reader of the needed fields.
    Lent(H::Rows, Box<FieldReader>),
    /// `$documents`.
    Documents(vec::IntoIter<Document>),
    /// Places in a table.
    Table(Arc<ForeignTable>, vec::IntoIter<u32>),
}

impl<H: Host> Execution<H> {
    pub(super) fn new(context: Context<H>, feed: Feed<H>, chain: Chain<H>) -> Self {
        Self { context, feed, chain, limited: false, reads_all: false, hides_metadata: false, ended: false }
    }

    /// Rejects rows that are larger than a document may be.
    pub(super) fn with_limited_rows(self) -> Self {
        Self { limited: true, ..self }
    }

    /// Sets whether [`Metadata::FIELD`] is removed from its rows. A find still needs it for its projection.
    #[must_use]
    pub fn hiding_metadata(self, hides_metadata: bool) -> Self {
        Self { hides_metadata, ..self }
    }

    /// Records whether the store scans the whole collection: [`super::ScanRows::reads_all`].
    pub(super) fn reading_all(self, reads_all: bool) -> Self {
        Self { reads_all, ..self }
    }

    /// The value recorded by [`Execution::reading_all`].
    pub(super) fn reads_all(&self) -> bool {
        self.reads_all
    }

    /// The memory of its stages in bytes.
    pub fn held_bytes(&self) -> usize {
        self.context.memory.held()
    }

    /// Whether its stages may write temporary records.
    pub fn may_spill(&self) -> bool {
        self.context.memory.may_spill()
    }

    /// The store that it reads.
    pub fn host(&self) -> &H {
        &self.context.host
    }

    /// The next row if it is at hand as BSON; otherwise the iterator has it.
    ///
    /// # Errors
    ///
    /// Those of the host.
    pub fn next_encoded(&mut self) -> Result<Option<Vec<u8>>, H::Error> {
        if self.ended || self.limited || self.hides_metadata {
            return Ok(None);
        }
        self.chain.next_encoded(&self.context).inspect_err(|_| self.ended = true)
    }

    fn advance(&mut self) -> Result<Option<Document>, H::Error> {
        loop {
            if let Some(row) = self.chain.next(&self.context)? {
                return Ok(Some(row));
            }
            if !self.chain.is_open() {
                return Ok(None);
            }
            self.context.host.check()?;
            let row = match &mut self.feed {
                Feed::Rows(rows) => rows.next().transpose()?,
                Feed::Lent(rows, needed) => {
                    if let Some(sink) = self.chain.sink() {
                        H::lend(rows, |stored| {
                            self.context.host.check()?;
                            sink.take_lent(LentRow { stored, needed }, &self.context)
                        })?;
                    }
                    needed.clear();
                    None
                }
                Feed::Documents(documents) => documents.next(),
                Feed::Table(table, places) => places.next().map(|place| table.document(place)).transpose()?,
            };
            match row {
                Some(row) => {
                    if let Some(row) = self.chain.push(row, &self.context)? {
                        return Ok(Some(row));
                    }
                }
                None => self.chain.close(&self.context)?,
            }
        }
    }

    fn check_size(&self, row: &Document) -> Result<(), DocumentError> {
        if !self.limited {
            return Ok(());
        }
        let bytes = measure(row)?;
        if bytes > MAX_DOCUMENT_BYTES {
            return Err(DocumentError::bson_object_too_large(format!(
                "a document of the result has {bytes} bytes; the limit is {MAX_DOCUMENT_BYTES}: $unwind \
                 long arrays, or $project fewer fields"
            )));
        }
        Ok(())
    }
}

impl<H: Host> Iterator for Execution<H> {
    type Item = Result<Document, H::Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }
        let next = self.advance().and_then(|mut row| {
            if let Some(row) = &mut row {
                if self.hides_metadata {
                    row.remove(Metadata::FIELD);
                }
                self.check_size(row)?;
            }
            Ok(row)
        });
        self.ended = !matches!(next, Ok(Some(_)));
        next.transpose()
    }
}

impl<H: Host> fmt::Debug for Execution<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Execution").field("ended", &self.ended).finish_non_exhaustive()
    }
}

/// Limits of one execution of a pipeline.
#[derive(Clone, Copy, Debug)]
pub struct ExecutionOptions {
    /// Memory in bytes that its stages can use together before they write to temporary records. If several stages use
    /// much memory at once, each keeps an equal share, so that the total can reach twice this limit.
    pub memory_bytes: usize,
    /// Whether stages may write temporary records (`allowDiskUse`); otherwise error 292 at the memory limit.
    pub allow_disk_use: bool,
}

impl Default for ExecutionOptions {
    fn default() -> Self {
        Self { memory_bytes: DEFAULT_PIPELINE_MEMORY_BYTES, allow_disk_use: true }
    }
}
