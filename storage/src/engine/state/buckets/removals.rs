//! Takes the keys that a command changes or deletes out of their buckets, and rewrites each of those once.

use std::collections::BTreeMap;

use super::{Bucket, BucketFinder, NewBucket};
use crate::{
    engine::state::{Changes, State},
    error::StorageError,
    instance::Key,
};

/// Those of one command.
#[derive(Default)]
pub struct Removals {
    /// By the prefix of a collection or an index.
    finders: BTreeMap<Vec<u8>, BucketFinder>,
    /// By their keys in RocksDB, with a bit for each removed position.
    buckets: BTreeMap<Vec<u8>, (Bucket, u128)>,
}

impl Removals {
    /// Removes `key`, if it is in a bucket of `state`. Returns the bytes that this adds to the rewrites.
    ///
    /// # Errors
    /// As [`BucketFinder::locate`].
    pub fn remove(&mut self, state: &State, key: &[u8]) -> Result<usize, StorageError> {
        if let Some((_, (bucket, removed))) = self.buckets.range_mut(Key::bucket(key)..).next()
            && let Some(position) = bucket.position(key)
        {
            *removed |= 1 << position;
            return Ok(0);
        }
        let finder = self.finders.entry(Key::prefix_of(key).to_vec()).or_default();
        let Some(found) = finder.locate(state, key)? else { return Ok(0) };
        self.buckets.insert(found.key.to_vec(), (found.bucket.clone(), 1 << found.position));
        Ok(found.bucket.size())
    }

    /// Adds what is left of the buckets to `changes`.
    pub fn rewrite(self, changes: &mut Changes) {
        let mut new = None::<NewBucket>;
        for (key, (bucket, removed)) in self.buckets {
            let kept = (0..bucket.count()).filter(|position| removed & 1 << position == 0);
            match new.get_or_insert_default().encode(kept.map(|position| bucket.item(position))) {
                Some(rest) => changes.put(key, rest),
                None => changes.delete(key),
            }
        }
    }
}
