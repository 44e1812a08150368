//! Iterates over the keys of a version and its overlay, as one sequence. A bucket is one key here.

use std::cmp::Ordering;

use bytes::Bytes;
use coffer_document::Direction;

use super::{
    pace::Pace,
    stored_keys::{Item, SharedIterator, StoredKeys},
};
use crate::{error::StorageError, instance::ChangedKeys};

/// Iterates over the keys of a version and its overlay, as one sequence.
///
/// # Invariant
/// Between calls, the next change is a value if it is not behind the next stored key.
pub struct PlainKeys<'a> {
    stored: StoredKeys<'a>,
    changes: ChangedKeys<'a>,
    next_change: Option<(&'a Bytes, &'a Option<Bytes>)>,
    pace: Pace,
}

impl<'a> PlainKeys<'a> {
    /// Both are of the same range.
    pub(super) fn new(changes: ChangedKeys<'a>, stored: StoredKeys<'a>) -> Self {
        let mut scan = Self { stored, changes, next_change: None, pace: Pace::default() };
        scan.advance_changes();
        scan.pass_hidden();
        scan
    }

    /// Its iterator, if that can serve another range.
    pub(super) fn into_shared(self) -> Option<SharedIterator<'a>> {
        self.stored.into_shared()
    }

    /// The current key and value; `None` at the end.
    ///
    /// # Errors
    /// The disk fails.
    #[inline]
    pub fn item(&self) -> Result<Option<Item<'_>>, StorageError> {
        let stored = self.stored.item()?;
        Ok(match self.next_change {
            Some((key, Some(value))) if self.compare(key).is_lt() => Some((key, value)),
            _ => stored,
        })
    }

    /// The current key; `None` at the end and after an error.
    #[inline]
    pub fn key(&self) -> Option<&[u8]> {
        match self.next_change {
            Some((key, _)) if self.compare(key).is_lt() => Some(key),
            _ => self.stored.key(),
        }
    }

    /// Whether a stored key is left, and no change.
    #[inline]
    pub fn has_stored_key(&self) -> bool {
        self.next_change.is_none() && self.stored.has_key()
    }

    /// The current key, if there is one and no change is left.
    #[inline(always)]
    fn unchanged_key(&self) -> Option<&[u8]> {
        if self.next_change.is_none() { self.stored.key() } else { None }
    }

    /// Moves past the current key.
    #[inline(always)]
    pub fn advance(&mut self) {
        if self.next_change.is_none() { self.stored.advance() } else { self.advance_among_changes() }
    }

    fn advance_among_changes(&mut self) {
        match self.next_change {
            Some((key, _)) if self.compare(key).is_lt() => self.advance_changes(),
            _ => self.stored.advance(),
        }
        self.pass_hidden();
    }

    /// As [`PlainKeys::seek`], for a key that may be near.
    ///
    /// # Errors
    /// The disk fails.
    pub fn move_to(&mut self, key: &[u8]) -> Result<(), StorageError> {
        for _ in 0..self.pace.steps() {
            // Most steps need no value, which takes two more calls into RocksDB.
            let found = match self.unchanged_key() {
                Some(stored) => Some(stored),
                None => self.item()?.map(|(found, _)| found),
            };
            if !found.is_some_and(|found| self.precedes(found, key)) {
                self.pace.note(true);
                return Ok(());
            }
            self.advance();
        }
        self.pace.note(false);
        self.seek(key);
        Ok(())
    }

    /// Moves on to `key`, or to the first one beyond it.
    pub fn seek(&mut self, key: &[u8]) {
        // Otherwise it would return to keys that the passed changes hide.
        if self.compare(key).is_gt() {
            self.stored.seek(key);
        }
        while self.next_change.is_some_and(|(changed, _)| self.precedes(changed, key)) {
            self.advance_changes();
        }
        self.pass_hidden();
    }

    /// Whether it passes `a` before `b`.
    pub fn precedes(&self, a: &[u8], b: &[u8]) -> bool {
        if self.stored.direction == Direction::Forward { a < b } else { a > b }
    }

    /// Passes deletions, and stored keys that have a change.
    #[inline]
    fn pass_hidden(&mut self) {
        while let Some((key, value)) = self.next_change {
            match self.compare(key) {
                Ordering::Equal => self.stored.advance(),
                Ordering::Less if value.is_none() => self.advance_changes(),
                Ordering::Less | Ordering::Greater => return,
            }
        }
    }

    /// Whether a changed key comes before or after the next stored one.
    fn compare(&self, changed: &[u8]) -> Ordering {
        match (self.stored.key(), self.stored.direction) {
            (None, _) => Ordering::Less,
            (Some(stored), Direction::Forward) => changed.cmp(stored),
            (Some(stored), Direction::Backward) => stored.cmp(changed),
        }
    }

    fn advance_changes(&mut self) {
        self.next_change = match self.stored.direction {
            Direction::Forward => self.changes.next(),
            Direction::Backward => self.changes.next_back(),
        };
    }
}
