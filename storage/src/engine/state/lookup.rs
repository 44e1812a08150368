//! Reads the documents that the entries of an index name, in a collection that stores them in insertion order.
//!
//! Equal keys, dates and most `_id`s follow that order. So the next document is often near the last, and an iterator has it
//! for a fraction of the cost of a lookup.

use std::borrow::Cow;

use coffer_document::{Direction, sequence_of};
use rocksdb::DBPinnableSlice;

use super::{KeyScan, State, scan::STEPS_IN_SEEK};
use crate::{
    error::StorageError,
    instance::{CachedValue, CollectionId, Key},
};

/// Near documents in a row after which an iterator is opened, which costs some lookups.
const RUN: i64 = 3;

/// Steps over so many bytes open as many blocks as a seek.
const BYTES_IN_SEEK: usize = 24 << 10;

/// Far ones in a row after which it is closed.
const MAX_JUMPS: u32 = 8;

/// Reads the documents that the entries of an index name, in a collection that stores them in insertion order.
pub struct Lookup<'a> {
    state: &'a State,
    collection: CollectionId,
    /// At the last document.
    neighbours: Option<KeyScan<'a>>,
    /// The last document, if it was looked up alone.
    single: Option<DBPinnableSlice<'a>>,
    cached: Option<CachedValue>,
    last_sequence: u64,
    last_bytes: usize,
    /// How many documents in a row were near; negative while they descend.
    run: i64,
    jumps: u32,
}

impl<'a> Lookup<'a> {
    pub fn new(state: &'a State, collection: CollectionId) -> Self {
        Self {
            state,
            collection,
            neighbours: None,
            single: None,
            cached: None,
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
    pub fn document(&mut self, sequence: &[u8], id: &[u8]) -> Result<Option<Cow<'_, [u8]>>, StorageError> {
        let mut key = Key::document(self.collection, sequence);
        key.extend_from_slice(id);
        let asks_cache = self.neighbours.is_none();
        let state = self.state;
        state.note_key(&key);
        if let Some(changed) = state.changed(&key) {
            return Ok(changed.map(|document| Cow::Borrowed(&document[..])));
        }
        if asks_cache && let Some(cached) = state.instance.records().lend(&key, state.writes_end()) {
            self.cached = cached;
            return Ok(self.cached.as_deref().map(Cow::Borrowed));
        }
        let number = sequence_of(sequence);
        let step = number.wrapping_sub(std::mem::replace(&mut self.last_sequence, number)).cast_signed();
        let is_near = step.unsigned_abs()
            <= (BYTES_IN_SEEK / self.last_bytes.max(1)).clamp(2, STEPS_IN_SEEK as usize) as u64;
        self.jumps = if is_near { 0 } else { self.jumps.saturating_add(1) };
        let allowed_jumps = if self.neighbours.is_some() { MAX_JUMPS } else { 0 };
        if step.signum() != self.run.signum() || self.jumps > allowed_jumps {
            (self.neighbours, self.run) = (None, 0);
        }
        self.run += step.signum();
        if self.run.abs() <= RUN {
            if !asks_cache {
                return Ok(self.state.get(&key)?.map(Cow::Owned));
            }
            self.single = self.state.stored_in_place(&key)?;
            self.last_bytes = self.single.as_deref().map_or(0, <[u8]>::len);
            return Ok(self.single.as_deref().map(Cow::Borrowed));
        }
        let collection = self.collection;
        let neighbours = self.neighbours.get_or_insert_with(|| scan_from(state, collection, &key, step > 0));
        if is_near {
            neighbours.move_to(&key)?
        } else {
            neighbours.seek(&key)
        }
        Ok(neighbours.item()?.filter(|(found, _)| *found == key).map(|(_, document)| Cow::Borrowed(document)))
    }
}

fn scan_from<'a>(state: &'a State, collection: CollectionId, key: &[u8], ascends: bool) -> KeyScan<'a> {
    let all = Key::documents(collection);
    match ascends {
        true => state.scan_unnoted(key.to_vec()..Key::after_prefix(&all), Direction::Forward, false),
        false => state.scan_unnoted(all..[key, &[0]].concat(), Direction::Backward, false),
    }
}
