//! A pipeline at work.

use std::{fmt, vec};

use bson::Document;

use super::{Host, Lent, Preparation, Take, TakeRow, chain::Chain, context::Context, operator::check_row};
use crate::{
    DocumentError, RowBytes,
    decode::decode_own,
    limits::{DEFAULT_PIPELINE_MEMORY_BYTES, MAX_DOCUMENT_BYTES},
    raw::{append, encoded},
};

/// The rows of a pipeline, each computed on request. After an error there are no more.
pub struct Execution<H: Host> {
    context: Context<H>,
    feed: Feed<H>,
    chain: Chain<H>,
    /// Whether rows can be larger than a document and must be checked.
    limited: bool,
    reads_all: bool,
    ended: bool,
}

/// The source of the rows for the first stage.
pub(super) enum Feed<H: Host> {
    /// A collection.
    Rows(H::Rows, Preparation),
    /// `$documents`.
    Documents(vec::IntoIter<Document>),
}

impl<H: Host> Execution<H> {
    pub(super) fn new(context: Context<H>, mut feed: Feed<H>, mut chain: Chain<H>) -> Self {
        if let Feed::Rows(_, preparation) = &mut feed {
            preparation.keying = chain.sink(preparation.stages.len()).and_then(|sink| sink.keying());
        }
        Self { context, feed, chain, limited: false, reads_all: false, ended: false }
    }

    /// Rejects rows that are larger than a document may be.
    pub(super) fn with_limited_rows(self) -> Self {
        Self { limited: true, ..self }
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

    /// Whether it has no more rows: known after reaching the end.
    pub fn is_done(&self) -> bool {
        self.ended
    }

    /// Passes the next rows to `take`, until that returns false.
    ///
    /// # Errors
    ///
    /// Those of the stages, of the host, and of `take`.
    pub fn run(&mut self, take: Take<'_, H>) -> Result<(), H::Error> {
        self.run_with_metadata(&mut |row| take(row.document()))
    }

    /// As [`Execution::run`], for a caller that reads the metadata of the rows.
    ///
    /// # Errors
    ///
    /// As [`Execution::run`].
    pub fn run_with_metadata(&mut self, take: TakeRow<'_, H>) -> Result<(), H::Error> {
        if self.ended {
            return Ok(());
        }
        let limited = self.limited;
        let is_complete = self.advance(&mut |row| match row.document().len() {
            bytes if limited && bytes > MAX_DOCUMENT_BYTES => Err(too_large(bytes).into()),
            _ => take(row),
        });
        self.ended = !matches!(is_complete, Ok(false));
        self.chain.release_buffers();
        is_complete.map(drop)
    }

    /// Returns false if `take` has paused it.
    fn advance(&mut self, take: TakeRow<'_, H>) -> Result<bool, H::Error> {
        if !self.chain.drain(&self.context, take)? || self.chain.is_open() && !self.feed(take)? {
            return Ok(false);
        }
        self.chain.close(&self.context)?;
        self.chain.drain(&self.context, take)
    }

    /// Gives the first stage all rows that it needs. Returns false if `take` has paused that.
    fn feed(&mut self, take: TakeRow<'_, H>) -> Result<bool, H::Error> {
        let Self { context, feed, chain, .. } = self;
        let mut wants_more = true;
        let mut push = |chain: &mut Chain<H>, at: usize, row: RowBytes<'_>| {
            context.host.check()?;
            wants_more = chain.push(at, row, context, take)?;
            Ok(wants_more && chain.is_open())
        };
        match feed {
            Feed::Rows(rows, preparation) => {
                let mut needed = Vec::new();
                let at = preparation.stages.len();
                H::lend(rows, preparation, |lent| match (lent, &preparation.fields) {
                    (Lent::Prepared([]), _) => Ok(true),
                    (Lent::Prepared(row), _) => match preparation.split_keyed(row).zip(chain.sink(at)) {
                        Some(((key, record), sink)) => {
                            crate::memory::check()?;
                            sink.push_keyed(key, record, context).map(|()| true)
                        }
                        None => push(chain, at, RowBytes::plain(row)),
                    },
                    (Lent::Stored(document), None) => push(chain, 0, RowBytes::plain(document)),
                    (Lent::Stored(document), _) if preparation.rejects(document, &mut needed) => Ok(true),
                    (Lent::Stored(document), Some(fields)) => {
                        needed.clear();
                        fields.copy(document, &mut needed)?;
                        push(chain, 0, RowBytes::plain(&needed))
                    }
                    (Lent::WithMetadata(document, metadata), fields) => {
                        needed.clear();
                        match fields {
                            Some(fields) => fields.copy(document, &mut needed)?,
                            None => append(&mut needed, document)?,
                        }
                        append(&mut needed, &encoded(metadata)?)?;
                        push(chain, 0, RowBytes::split(&needed))
                    }
                })?;
            }
            Feed::Documents(documents) => {
                for document in documents {
                    let row = encoded(&document)?;
                    check_row(&row)?;
                    if !push(chain, 0, RowBytes::plain(&row))? {
                        break;
                    }
                }
            }
        }
        Ok(wants_more)
    }
}

fn too_large(bytes: usize) -> DocumentError {
    DocumentError::bson_object_too_large(format!(
        "a document of the result has {bytes} bytes; the limit is {MAX_DOCUMENT_BYTES}: $unwind long arrays, or \
         $project fewer fields"
    ))
}

/// For a few decoded rows. Each resumes the scan, which [`Execution::run`] does only once.
impl<H: Host> Iterator for Execution<H> {
    type Item = Result<Document, H::Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut next = None;
        let ran = self.run(&mut |row| {
            next = Some(decode_own(row)?);
            Ok(false)
        });
        ran.map(|()| next).transpose()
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
