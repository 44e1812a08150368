//! Finds the bucket of a key. It remembers the last one, because the next key is often near.

use std::ops::Range;

use coffer_document::Direction;

use super::{Bucket, damaged};
use crate::{engine::state::State, error::StorageError, instance::Key};

/// For the keys of one state.
#[derive(Default)]
pub struct BucketFinder {
    /// The keys for which `next` is the first bucket whose bound is not less.
    known: Range<Vec<u8>>,
    /// With its key in RocksDB.
    next: Option<(Vec<u8>, Bucket)>,
}

/// Where a key is.
pub struct Located<'b> {
    /// That of the bucket in RocksDB.
    pub key: &'b [u8],
    pub bucket: &'b Bucket,
    pub position: usize,
}

impl<'b> Located<'b> {
    pub fn value(&self) -> &'b [u8] {
        self.bucket.item(self.position).1
    }
}

impl BucketFinder {
    /// Where `key` is, if it is in a bucket.
    ///
    /// # Errors
    /// The database was dropped, the disk fails, or the bucket is corrupted.
    pub fn locate(&mut self, state: &State, key: &[u8]) -> Result<Option<Located<'_>>, StorageError> {
        self.seek(state, key, true)?;
        let Some((stored, bucket)) = &self.next else { return Ok(None) };
        Ok(bucket.position(key).map(|position| Located { key: stored, bucket, position }))
    }

    /// Whether a new bucket may span from `first` to `last`.
    ///
    /// # Errors
    /// As [`Self::locate`].
    pub fn is_free(&mut self, state: &State, first: &[u8], last: &[u8]) -> Result<bool, StorageError> {
        // New buckets ascend. A backward seek would also step through a dropped collection that is still in the memtable.
        self.seek(state, first, false)?;
        Ok(self.next.as_ref().is_none_or(|(_, bucket)| last < bucket.item(0).0))
    }

    fn seek(&mut self, state: &State, key: &[u8], may_descend: bool) -> Result<(), StorageError> {
        if (&self.known.start[..]..&self.known.end[..]).contains(&key) {
            return Ok(());
        }
        state.instance.check_open()?;
        let all = Key::buckets(key);
        let own = Key::bucket(key);
        let after = |stored: &[u8]| [&Key::bound_of(stored)[..], &[0]].concat();
        let later = state.plain_keys(own.clone()..all.end, Direction::Forward, false);
        let next = match later.item()? {
            Some((stored, value)) => {
                Some((stored.to_vec(), Bucket::decode(value).ok_or_else(|| damaged(state))?))
            }
            None => None,
        };
        let end = next.as_ref().map_or_else(|| all.start.clone(), |(stored, _)| after(stored));
        let start = match next.as_ref().map(|(_, bucket)| bucket.item(0).0).filter(|first| *first <= key) {
            Some(first) => first.to_vec(),
            None if !may_descend => key.to_vec(),
            // All of the gap, or each of many descending plain keys would take a seek.
            None => match state.plain_keys(all.start..own, Direction::Backward, false).item()? {
                Some((stored, _)) => after(stored),
                None => Key::prefix_of(key).to_vec(),
            },
        };
        *self = Self { known: start..end, next };
        Ok(())
    }
}
