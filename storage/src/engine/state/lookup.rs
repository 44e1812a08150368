//! Reads the documents of a scan by `_id`, in a collection that stores them in insertion order.
//!
//! Most `_id`s ascend, so the next document is often the neighbour of the last, and an iterator has it for a fraction of
//! the cost of a lookup.

use coffer_document::Direction;

use super::{KeyScan, State};
use crate::{
    error::StorageError,
    instance::{CollectionId, Key},
};

/// Neighbours in a row after which an iterator is opened, which costs some lookups.
const RUN: u32 = 3;

/// See the module.
pub struct Lookup<'a> {
    state: &'a State,
    collection: CollectionId,
    /// At the last document.
    neighbours: Option<KeyScan<'a>>,
    /// The last byte of the last sequence number, and how many in a row differed by one.
    last: (u8, u32),
    fetched: Option<Vec<u8>>,
}

impl<'a> Lookup<'a> {
    pub fn new(state: &'a State, collection: CollectionId) -> Self {
        Self { state, collection, neighbours: None, last: (0, 0), fetched: None }
    }

    /// The document whose record key has these two parts.
    ///
    /// # Errors
    /// The database was dropped, or the disk fails.
    pub fn document(&mut self, sequence: &[u8], id: &[u8]) -> Result<Option<&[u8]>, StorageError> {
        let mut key = Key::document(self.collection, sequence);
        key.extend_from_slice(id);
        let low = sequence.last().copied().unwrap_or(0);
        let step = low.wrapping_sub(self.last.0).cast_signed();
        self.last = (low, if step.unsigned_abs() == 1 { self.last.1 + 1 } else { 0 });
        match &mut self.neighbours {
            Some(neighbours) => neighbours.advance(),
            None if self.last.1 >= RUN => self.neighbours = Some(self.scan_from(&key, step > 0)),
            None => {}
        }
        if let Some(neighbours) = &self.neighbours
            && neighbours.item()?.is_none_or(|(found, _)| found != key)
        {
            (self.neighbours, self.last.1) = (None, 0);
        }
        match &self.neighbours {
            Some(neighbours) => Ok(neighbours.item()?.map(|(_, document)| document)),
            None => {
                self.fetched = self.state.get(&key)?;
                Ok(self.fetched.as_deref())
            }
        }
    }

    fn scan_from(&self, key: &[u8], ascends: bool) -> KeyScan<'a> {
        let all = Key::documents(self.collection);
        match ascends {
            true => self.state.scan_unnoted(key.to_vec()..Key::after_prefix(&all), Direction::Forward, true),
            false => self.state.scan_unnoted(all..[key, &[0]].concat(), Direction::Backward, true),
        }
    }
}
