//! Iterates over the keys of a version and its overlay, as one sequence.

use std::{cmp::Ordering, ops::Range};

use bytes::Bytes;
use coffer_document::Direction;
use rocksdb::DBRawIterator;

use super::seek::seek_first;
use crate::{
    error::StorageError,
    instance::{ChangedKeys, Changes, DatabaseInstance, Version},
};

/// Steps from key to key that take as long as a seek.
pub(super) const STEPS_IN_SEEK: u64 = 12;

/// A key and its value.
type Item<'a> = (&'a [u8], &'a [u8]);

/// See the module.
///
/// # Invariant
/// Between calls, the next change is a value if it is not behind the next stored key.
pub struct KeyScan<'a> {
    instance: &'a DatabaseInstance,
    direction: Direction,
    stored: DBRawIterator<'a>,
    changes: ChangedKeys<'a>,
    next_change: Option<(&'a Bytes, &'a Option<Bytes>)>,
}

impl<'a> KeyScan<'a> {
    pub(super) fn new(
        instance: &'a DatabaseInstance,
        version: &'a Version,
        overlay: Option<&'a Changes>,
        range: Range<Vec<u8>>,
        direction: Direction,
        is_long: bool,
    ) -> Self {
        let changes = overlay.map(|overlay| overlay.range(&range.start, &range.end)).unwrap_or_default();
        let stored = seek_first(instance, version, range, direction, is_long);
        let mut scan = Self { instance, direction, stored, changes, next_change: None };
        scan.advance_changes();
        scan.pass_hidden();
        scan
    }

    /// The current key and value; `None` at the end.
    ///
    /// # Errors
    /// The disk fails.
    #[inline]
    pub fn item(&self) -> Result<Option<Item<'_>>, StorageError> {
        let stored = self.stored.item();
        if stored.is_none() {
            self.stored.status().map_err(|error| self.instance.engine(error))?;
        }
        Ok(match self.next_change {
            Some((key, Some(value))) if self.compare(key).is_lt() => Some((key, value)),
            _ => stored,
        })
    }

    /// Moves past the current key.
    #[inline]
    pub fn advance(&mut self) {
        match self.next_change {
            Some((key, _)) if self.compare(key).is_lt() => self.advance_changes(),
            _ => self.advance_stored(),
        }
        self.pass_hidden();
    }

    /// As [`KeyScan::seek`], for a key that may be near.
    ///
    /// # Errors
    /// The disk fails.
    pub fn move_to(&mut self, key: &[u8]) -> Result<(), StorageError> {
        for _ in 0..STEPS_IN_SEEK {
            // Most steps need no value, which takes two more calls into RocksDB.
            let found = match (self.next_change, self.stored.key()) {
                (None, Some(stored)) => Some(stored),
                _ => self.item()?.map(|(found, _)| found),
            };
            if !found.is_some_and(|found| self.precedes(found, key)) {
                return Ok(());
            }
            self.advance();
        }
        self.seek(key);
        Ok(())
    }

    /// Moves on to `key`, or to the first one beyond it.
    pub fn seek(&mut self, key: &[u8]) {
        // Otherwise it would return to keys that the passed changes hide.
        if self.compare(key).is_gt() {
            match self.direction {
                Direction::Forward => self.stored.seek(key),
                Direction::Backward => self.stored.seek_for_prev(key),
            }
        }
        while self.next_change.is_some_and(|(changed, _)| self.precedes(changed, key)) {
            self.advance_changes();
        }
        self.pass_hidden();
    }

    fn precedes(&self, a: &[u8], b: &[u8]) -> bool {
        if self.direction == Direction::Forward { a < b } else { a > b }
    }

    /// Passes deletions, and stored keys that have a change.
    #[inline]
    fn pass_hidden(&mut self) {
        while let Some((key, value)) = self.next_change {
            match self.compare(key) {
                Ordering::Equal => self.advance_stored(),
                Ordering::Less if value.is_none() => self.advance_changes(),
                Ordering::Less | Ordering::Greater => return,
            }
        }
    }

    /// Whether a changed key comes before or after the next stored one.
    fn compare(&self, changed: &[u8]) -> Ordering {
        match (self.stored.key(), self.direction) {
            (None, _) => Ordering::Less,
            (Some(stored), Direction::Forward) => changed.cmp(stored),
            (Some(stored), Direction::Backward) => stored.cmp(changed),
        }
    }

    fn advance_stored(&mut self) {
        match self.direction {
            Direction::Forward => self.stored.next(),
            Direction::Backward => self.stored.prev(),
        }
    }

    fn advance_changes(&mut self) {
        self.next_change = match self.direction {
            Direction::Forward => self.changes.next(),
            Direction::Backward => self.changes.next_back(),
        };
    }
}

impl Iterator for KeyScan<'_> {
    type Item = Result<(Vec<u8>, Vec<u8>), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        let item = self.item().transpose()?.map(|(key, value)| (key.to_vec(), value.to_vec()));
        if item.is_ok() {
            self.advance();
        }
        Some(item)
    }
}
