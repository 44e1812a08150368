//! Reads the documents that the entries of an index name, in a collection that stores them in insertion order.
//!
//! Equal keys, dates and most `_id`s follow that order. So the next document is often near the last, and an iterator has it
//! for a fraction of the cost of a lookup.

use coffer_document::{Direction, sequence_of};
use rocksdb::DBPinnableSlice;

use super::{BucketFinder, DocumentBytes, KeyScan, State};
use crate::{
    error::StorageError,
    instance::{CollectionId, Key},
};

/// Near documents in a row after which an iterator is opened, which costs some lookups.
const RUN: i64 = 3;

/// Steps over so many bytes open as many blocks as a seek.
const BYTES_IN_SEEK: usize = 24 << 10;

/// Steps over so many small documents take as long as a lookup.
const DOCUMENTS_IN_SEEK: usize = 12;

/// Far ones in a row after which it is closed.
const MAX_JUMPS: u32 = 8;

/// Reads the documents that the entries of an index name, in a collection that stores them in insertion order.
pub struct Lookup<'a> {
    state: &'a State,
    /// The key of the last document, and the length of the collection's prefix in it.
    key: Vec<u8>,
    prefix_length: usize,
    /// Only in a time series.
    buckets: Option<BucketFinder>,
    /// At the last document.
    neighbours: Option<KeyScan<'a>>,
    /// The last document, if it was looked up alone.
    single: Option<DBPinnableSlice<'a>>,
    last_sequence: u64,
    last_bytes: usize,
    /// How many documents in a row were near; negative while they descend.
    run: i64,
    jumps: u32,
}

impl<'a> Lookup<'a> {
    pub fn new(state: &'a State, collection: CollectionId) -> Self {
        let key = Key::documents(collection);
        Self {
            state,
            prefix_length: key.len(),
            buckets: state.catalog().may_be_in_bucket(&key).then(BucketFinder::default),
            key,
            neighbours: None,
            single: None,
            last_sequence: 0,
            last_bytes: 0,
            run: 0,
            jumps: 0,
        }
    }

    /// The document whose record key has these two parts.
    ///
    /// # Errors
    /// The database was dropped, or the disk fails.
    pub fn document(
        &mut self,
        sequence: &[u8],
        id: &[u8],
    ) -> Result<Option<DocumentBytes<'_>>, StorageError> {
        self.key.truncate(self.prefix_length);
        self.key.extend_from_slice(sequence);
        self.key.extend_from_slice(id);
        let key = self.key.as_slice();
        let asks_cache = self.neighbours.is_none();
        let state = self.state;
        state.note_key(key);
        if let Some(changed) = state.changed(key) {
            return Ok(changed.map(|document| DocumentBytes::Borrowed(&document[..])));
        }
        if let Some(buckets) = &mut self.buckets
            && let Some(found) = buckets.locate(state, key)?
        {
            return Ok(Some(DocumentBytes::Borrowed(found.value())));
        }
        if asks_cache && let Some(cached) = state.instance.records().lend(key, state.writes_end()) {
            return Ok(cached.map(DocumentBytes::Cached));
        }
        let number = sequence_of(sequence);
        let step = number.wrapping_sub(std::mem::replace(&mut self.last_sequence, number)).cast_signed();
        let is_near = step.unsigned_abs()
            <= (BYTES_IN_SEEK / self.last_bytes.max(1)).clamp(2, DOCUMENTS_IN_SEEK) as u64;
        self.jumps = if is_near { 0 } else { self.jumps.saturating_add(1) };
        let allowed_jumps = if self.neighbours.is_some() { MAX_JUMPS } else { 0 };
        if step.signum() != self.run.signum() || self.jumps > allowed_jumps {
            (self.neighbours, self.run) = (None, 0);
        }
        self.run += step.signum();
        if self.run.abs() <= RUN {
            if !asks_cache {
                return Ok(self.state.get(key)?.map(DocumentBytes::Owned));
            }
            self.single = self.state.stored_in_place(key)?;
            self.last_bytes = self.single.as_deref().map_or(0, <[u8]>::len);
            return Ok(self.single.as_deref().map(DocumentBytes::Borrowed));
        }
        let prefix = &key[..self.prefix_length];
        let neighbours = self.neighbours.get_or_insert_with(|| scan_from(state, prefix, key, step > 0));
        if is_near {
            neighbours.move_to(key)?
        } else {
            neighbours.seek(key)
        }
        Ok(neighbours
            .item()?
            .filter(|(found, _)| *found == key)
            .map(|(_, document)| DocumentBytes::Borrowed(document)))
    }
}

fn scan_from<'a>(state: &'a State, prefix: &[u8], key: &[u8], ascends: bool) -> KeyScan<'a> {
    match ascends {
        true => state.scan_unnoted(key.to_vec()..Key::after_prefix(prefix), Direction::Forward, false),
        false => state.scan_unnoted(prefix.to_vec()..[key, &[0]].concat(), Direction::Backward, false),
    }
}
