//! Gathers the new keys of a time series in buckets.

use std::ops::Range;

use bytes::Bytes;

use super::run::{NewKey, Run};
use crate::{
    engine::state::{BucketFinder, NewBucket, State},
    error::StorageError,
    instance::Key,
};

/// Fewer keys save too little.
const MIN_KEYS: usize = 4;

/// The encoded date with which the fields of both indexes end.
const TIME_BYTES: usize = 9;

/// The buckets of one thread.
pub struct Bucketing<'a> {
    state: &'a State,
    finder: BucketFinder,
    new: NewBucket,
    /// From the first key of each to its last.
    pub spans: Vec<Range<Vec<u8>>>,
}

impl<'a> Bucketing<'a> {
    pub fn new(state: &'a State) -> Self {
        Self { state, finder: BucketFinder::default(), new: NewBucket::default(), spans: Vec::new() }
    }

    /// What is stored for the keys of `run`, in order.
    ///
    /// # Errors
    /// The disk fails.
    pub fn of(&mut self, mut run: Run) -> Result<Vec<NewKey>, StorageError> {
        let mut plain = Vec::new();
        let mut buckets = Vec::new();
        // A bucket of two series would span the place for the later measurements of the first.
        let series = |fields: &'_ [u8]| fields.len().saturating_sub(TIME_BYTES);
        let items = Vec::from_iter(run.in_order().map(|(fields, item)| (&fields[..series(fields)], item)));
        for mut rest in items.chunk_by(|a, b| a.0 == b.0) {
            while !rest.is_empty() {
                let sizes = rest.iter().map(|(_, (key, value))| key.len() + value.len());
                let count = NewBucket::fitting(sizes, self.state.instance.thresholds().bucket_bytes);
                let some = rest.split_off(..count.max(1)).unwrap_or_default().iter().map(|(_, item)| *item);
                if count >= MIN_KEYS
                    && let Some(((first, _), (last, _))) = some.clone().next().zip(some.clone().next_back())
                    && self.finder.is_free(self.state, first, last)?
                {
                    buckets
                        .extend(self.new.encode(some).map(|stored| NewKey::whole(Key::bucket(last), stored)));
                    self.spans.push(first.to_vec()..last.to_vec());
                } else {
                    plain.extend(some.map(|(key, value)| {
                        NewKey::whole(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))
                    }));
                }
            }
        }
        plain.append(&mut buckets);
        Ok(plain)
    }
}

/// Whether the buckets of all threads can be stored together, as they can if the measurements came in the order of time.
pub fn are_disjoint(spans: &mut [Range<Vec<u8>>]) -> bool {
    spans.sort_by(|a, b| a.start.cmp(&b.start));
    spans.is_sorted_by(|a, b| a.end < b.start)
}
