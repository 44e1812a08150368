//! Scans a collection in the order of insertion. Its morsels are ranges of sequence numbers.

use std::time::{Duration, Instant};

use coffer_document::{Direction, KeyRange, sequence_key, sequence_of};
use coffer_proto::internal::v1::CollectionRecord;

use super::{
    CollectionReader, ParallelScan, Progress, Scanned, document_scan,
    parallel_scan::{MORSEL_BYTES, Morsel, Paused, Take, can_help},
};
use crate::error::StorageError;

/// Fewer morsels are not worth a thread.
const MIN_MORSELS: u64 = 3;

/// Many times what it takes to open an iterator. The size of a document doesn't show how much of it is read.
const MORSEL_TIME: Duration = Duration::from_micros(120);

impl ParallelScan<'_> {
    /// Passes the documents after `progress` to `take` until it returns false.
    ///
    /// # Errors
    /// Those of `take`; the read was cancelled, the database was dropped, or the disk fails.
    pub fn by_sequence(&self, collection: &CollectionRecord, progress: &Progress, take: Take<'_>) -> Paused {
        let rest =
            |progress: &Progress| progress.rest_of(&[KeyRange::insertion_order()], Direction::Forward).pop();
        let Some(range) = rest(progress) else { return Ok(None) };
        let view = (self.view)();
        let began = Instant::now();
        let morsel_documents = view.state.instance.thresholds().morsel_documents;
        let mut documents = 0;
        let mut bytes = 0;
        let mut wants_more = true;
        let paused = range.read(&view, None, |_, document| {
            documents += 1;
            bytes += document.len();
            wants_more = take(Scanned::Untested(document))?;
            Ok(wants_more
                && documents < morsel_documents
                && (bytes < MORSEL_BYTES || began.elapsed() < MORSEL_TIME))
        })?;
        let Some(range) = paused.as_ref().filter(|_| wants_more).and_then(rest) else { return Ok(paused) };
        let first = sequence_of(&range.lower);
        let span = collection.next_sequence.saturating_sub(first);
        // Deleted documents have left numbers unused.
        let step = documents * (span / collection.documents.max(1)).max(1);
        let count = span / step;
        if count < MIN_MORSELS || !can_help(bytes / documents as usize) {
            return range.read(&view, None, |_, document| take(Scanned::Untested(document)));
        }
        let start = |number: u64| match number {
            0 => range.lower.clone(),
            _ if number == count => range.upper.clone(),
            _ => sequence_key(first + number * step),
        };
        self.in_morsels(
            (0..count).map(|number| Ok(KeyRange { lower: start(number), upper: start(number + 1) })),
            take,
        )
    }
}

impl Morsel for KeyRange {
    fn read(
        &self,
        view: &CollectionReader<'_>,
        from: Option<&[u8]>,
        each: impl FnMut(&[u8], &[u8]) -> Result<bool, StorageError>,
    ) -> Paused {
        let rest = KeyRange { lower: from.unwrap_or(&self.lower).to_vec(), upper: self.upper.clone() };
        document_scan::each(view, Direction::Forward, vec![rest], each)
    }
}
