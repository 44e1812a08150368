//! Documents for a pipeline, one at a time.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    vec,
};

use bson::Document;
use coffer_document::{FieldReader, Lent};

use super::{demand::Demand, search::Search};
use crate::error::StorageError;

/// The initial and the maximum number of documents to read at once: few are wasted if the pipeline needs few, and the
/// search rarely has to be resumed.
const CHUNK: (usize, usize) = (16, 1024);

/// Bytes per read.
const CHUNK_BYTES: usize = 1 << 20;

/// The minimum of bytes to read, even if the batch needs fewer.
const MIN_CHUNK_BYTES: usize = 64 << 10;

/// Documents for a pipeline, one at a time.
pub enum HostRows {
    /// The matches of a search.
    Search(Box<SearchRows>),
    /// Rows read ahead.
    Ready(vec::IntoIter<Document>),
}

/// A search with the documents that it has read ahead.
pub struct SearchRows {
    search: Search,
    /// Of the fields that the pipeline reads.
    fields: FieldReader,
    read: VecDeque<Document>,
    chunk: usize,
    demand: Arc<Demand>,
    /// [`Demand::given`] at the last read.
    given: usize,
}

impl HostRows {
    /// The matches of `search` for a pipeline that reads the paths `needed` and the first `wanted` of them, as far as
    /// known.
    pub fn new(
        search: Search,
        needed: Option<&BTreeSet<String>>,
        wanted: Option<u64>,
        demand: &Arc<Demand>,
    ) -> Self {
        let fields = FieldReader::of_needed(needed);
        let wanted = wanted.map(|wanted| usize::try_from(wanted).unwrap_or(usize::MAX));
        let chunk = wanted.unwrap_or(CHUNK.0).clamp(1, CHUNK.1);
        let (read, demand, given) = (VecDeque::new(), demand.clone(), demand.given());
        Self::Search(Box::new(SearchRows { search, fields, read, chunk, demand, given }))
    }

    /// See [`coffer_document::Host::pass`].
    ///
    /// # Errors
    /// Those of the search.
    pub fn pass(&mut self, most: u64) -> Result<u64, StorageError> {
        let rows = match self {
            Self::Ready(rows) => return Ok((0..most).zip(rows).count() as u64),
            Self::Search(rows) => rows,
        };
        if most > 0 {
            // It was sized for the passed rows too.
            rows.chunk = rows.chunk.min(CHUNK.0);
        }
        rows.search.pass(most).inspect(|passed| rows.search.reader().examined.found(*passed))
    }

    /// Lends all remaining rows to `take`.
    ///
    /// # Errors
    /// Those of the search, and of `take`.
    pub fn lend(
        &mut self,
        mut take: impl FnMut(Lent<'_>) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let rows = match self {
            Self::Ready(rows) => return rows.try_for_each(|row| take(Lent::Decoded(&row))),
            Self::Search(rows) => rows,
        };
        rows.read.drain(..).try_for_each(|row| take(Lent::Decoded(&row)))?;
        let mut matches = 0;
        rows.search.run(|found| {
            matches += 1;
            take(found.lent()).map(|()| true)
        })?;
        rows.search.reader().examined.found(matches);
        Ok(())
    }
}

impl SearchRows {
    fn read_on(&mut self) -> Result<(), StorageError> {
        let Self { search, fields, read, chunk, demand, given } = self;
        let (mut most, mut most_bytes) = (*chunk, CHUNK_BYTES);
        let given_before = std::mem::replace(given, demand.given());
        // If the last ones produced no rows, as while grouping, read as many as possible.
        if *given != given_before {
            let (rows, bytes) = demand.left();
            most = most.min(rows.max(CHUNK.0));
            most_bytes = most_bytes.min(bytes.max(MIN_CHUNK_BYTES));
        }
        let mut bytes = 0;
        search.run(|found| {
            bytes += found.len();
            read.push_back(found.into_document(fields)?);
            Ok(read.len() < most && bytes < most_bytes)
        })?;
        search.reader().examined.found(read.len() as u64);
        *chunk = (*chunk * 4).min(CHUNK.1);
        Ok(())
    }
}

impl Iterator for HostRows {
    type Item = Result<Document, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Ready(rows) => rows.next().map(Ok),
            Self::Search(rows) => {
                if rows.read.is_empty()
                    && !rows.search.is_done()
                    && let Err(error) = rows.read_on()
                {
                    return Some(Err(error));
                }
                rows.read.pop_front().map(Ok)
            }
        }
    }
}
