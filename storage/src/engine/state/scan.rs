//! Iterates over the keys of a state, plain or in buckets, as one sequence.

use std::ops::Range;

use coffer_document::Direction;

use super::{
    State,
    buckets::BucketScan,
    plain_keys::PlainKeys,
    stored_keys::{Item, SharedIterator},
};
use crate::{error::StorageError, instance::Key};

/// Iterates over the keys of a state, plain or in buckets, as one sequence.
pub struct KeyScan<'a> {
    plain: PlainKeys<'a>,
    /// Only in a time series.
    buckets: Option<Box<BucketScan<'a>>>,
}

impl<'a> KeyScan<'a> {
    /// `open` gets the part of `range` in which plain keys can be.
    pub(super) fn new(
        state: &'a State,
        mut range: Range<Vec<u8>>,
        (direction, is_long): (Direction, bool),
        open: impl FnOnce(Range<Vec<u8>>) -> PlainKeys<'a>,
    ) -> Self {
        let mut buckets = None;
        if state.catalog().may_be_in_bucket(&range.start) && !range.is_empty() {
            range.end = range.end.min(Key::buckets(&range.start).start);
            buckets = Some(Box::new(BucketScan::new(state, range.clone(), direction, is_long)));
        }
        Self { plain: open(range), buckets }
    }

    /// Its iterator, if that can serve another range.
    pub(super) fn into_shared(self) -> Option<SharedIterator<'a>> {
        self.plain.into_shared()
    }

    /// The current key and value; `None` at the end.
    ///
    /// # Errors
    /// The disk fails, or a bucket is corrupted.
    #[inline]
    pub fn item(&self) -> Result<Option<Item<'_>>, StorageError> {
        let plain = self.plain.item()?;
        let Some(buckets) = &self.buckets else { return Ok(plain) };
        match (buckets.current(), plain) {
            (None, _) => buckets.status().map(|()| plain),
            (Some((key, _)), Some((other, _))) if self.plain.precedes(other, key) => Ok(plain),
            (in_bucket, _) => Ok(in_bucket),
        }
    }

    /// Whether there is an [item](KeyScan::item), without the calls into RocksDB that it takes.
    ///
    /// # Errors
    /// The same.
    #[inline]
    pub fn has_item(&self) -> Result<bool, StorageError> {
        Ok(self.buckets.is_none() && self.plain.has_stored_key() || self.item()?.is_some())
    }

    /// Moves past the current key.
    #[inline]
    pub fn advance(&mut self) {
        if let Some(buckets) = &mut self.buckets
            && let Some((key, _)) = buckets.current()
            && self.plain.key().is_none_or(|other| self.plain.precedes(key, other))
        {
            return buckets.advance();
        }
        self.plain.advance();
    }

    /// As [`KeyScan::seek`], for a key that may be near.
    ///
    /// # Errors
    /// The disk fails.
    pub fn move_to(&mut self, key: &[u8]) -> Result<(), StorageError> {
        self.buckets.iter_mut().for_each(|buckets| buckets.seek(key));
        self.plain.move_to(key)
    }

    /// Moves on to `key`, or to the first one beyond it.
    pub fn seek(&mut self, key: &[u8]) {
        self.buckets.iter_mut().for_each(|buckets| buckets.seek(key));
        self.plain.seek(key);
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
