//! Iterates over the keys of a range that are in buckets.

use std::ops::Range;

use coffer_document::Direction;

use super::{Bucket, damaged};
use crate::{
    engine::state::{State, plain_keys::PlainKeys, stored_keys::Item},
    error::StorageError,
    instance::Key,
};

/// Iterates over the keys of a range that are in buckets.
///
/// # Invariant
/// Between calls, `rest` is empty only at the end and after an error.
pub struct BucketScan<'a> {
    state: &'a State,
    direction: Direction,
    is_long: bool,
    /// Seeks narrow it.
    range: Range<Vec<u8>>,
    /// At the bucket after the open one.
    later: PlainKeys<'a>,
    open: Bucket,
    /// Its positions in the range that have not been passed.
    rest: Range<usize>,
    /// Whether the range ends in it.
    is_last: bool,
    is_damaged: bool,
}

impl<'a> BucketScan<'a> {
    /// For a range within one collection or index.
    pub fn new(state: &'a State, range: Range<Vec<u8>>, direction: Direction, is_long: bool) -> Self {
        let mut stored = Key::bucket(&range.start)..Key::buckets(&range.start).end;
        if direction == Direction::Backward {
            // The bound of the last bucket can be beyond the range.
            let beyond = Key::bucket(&range.end)..stored.end.clone();
            if let Some(last) = state.plain_keys(beyond, Direction::Forward, is_long).key() {
                stored.end = [last, &[0]].concat();
            }
        }
        let later = state.plain_keys(stored, direction, is_long);
        let open = Bucket::default();
        let rest = 0..0;
        let mut scan =
            Self { state, direction, is_long, range, later, open, rest, is_last: false, is_damaged: false };
        scan.fill();
        scan
    }

    /// The current key and value; `None` at the end and after an error.
    #[inline]
    pub fn current(&self) -> Option<Item<'_>> {
        let mut rest = self.rest.clone();
        let position = if self.direction == Direction::Forward { rest.next() } else { rest.next_back() };
        position.map(|position| self.open.item(position))
    }

    /// Why there is no current key, unless that is the end.
    ///
    /// # Errors
    /// The disk fails, or a bucket is corrupted.
    pub fn status(&self) -> Result<(), StorageError> {
        match (self.is_damaged, self.is_last) {
            (true, _) => Err(damaged(self.state)),
            (false, true) => Ok(()),
            (false, false) => self.later.item().map(drop),
        }
    }

    /// Moves past the current key.
    #[inline]
    pub fn advance(&mut self) {
        let _ = if self.direction == Direction::Forward { self.rest.next() } else { self.rest.next_back() };
        if self.rest.is_empty() {
            self.fill();
        }
    }

    /// Moves on to `key`, or to the first one beyond it.
    pub fn seek(&mut self, key: &[u8]) {
        let Some((current, _)) = self.current() else { return };
        match self.direction {
            Direction::Forward if current < key => {
                self.range.start = key.min(&self.range.end).to_vec();
                self.rest.start = self.open.rank(key);
                if self.rest.is_empty() {
                    self.later.seek(&Key::bucket(&self.range.start));
                    self.fill();
                }
            }
            Direction::Backward if current > key => {
                self.range.end = [key, &[0]].concat().max(self.range.start.clone());
                self.rest.end = self.open.rank(&self.range.end);
                if self.rest.is_empty() && !self.is_last {
                    *self = Self::new(self.state, self.range.clone(), self.direction, self.is_long);
                }
            }
            Direction::Forward | Direction::Backward => {}
        }
    }

    /// Opens buckets until one has a key in the range.
    fn fill(&mut self) {
        while self.rest.is_empty()
            && !self.is_last
            && let Ok(Some((_, stored))) = self.later.item()
        {
            let Some(open) = Bucket::decode(stored) else {
                (self.is_damaged, self.is_last) = (true, true);
                return;
            };
            self.rest = open.rank(&self.range.start)..open.rank(&self.range.end);
            self.is_last = match self.direction {
                Direction::Forward => self.rest.end < open.count(),
                Direction::Backward => self.rest.start > 0,
            };
            self.open = open;
            self.later.advance();
        }
    }
}
