//! Keys that are used for a while and then abandoned, and other shared parts of workloads.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bson::Document;
use coffer_client::{ClientOptions, Collection, Error, FindOptions};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::sleep;

use crate::history::Value;

/// Pause between attempts of a final read.
const FINAL_PAUSE: Duration = Duration::from_millis(250);

/// Keys, some of which are in use at any time. A key gets a limited number of operations, which limits the work of
/// checkers per key.
#[derive(Debug)]
pub(super) struct Keys {
    picked: AtomicI64,
    /// The number in use at the same time.
    width: i64,
    /// Average number of operations per key.
    operations: i64,
}

impl Keys {
    pub(super) fn new(width: i64, operations: i64) -> Self {
        Self { picked: AtomicI64::new(0), width, operations }
    }

    /// A key for one operation.
    pub(super) fn pick(&self, rng: &mut ChaCha8Rng) -> i64 {
        let picked = self.picked.fetch_add(1, Ordering::Relaxed);
        picked / (self.width * self.operations) * self.width + rng.random_range(0..self.width)
    }

    /// A key that is or was in use.
    pub(super) fn pick_old(&self, rng: &mut ChaCha8Rng) -> i64 {
        rng.random_range(0..self.used())
    }

    /// One more than the highest key used so far.
    pub(super) fn used(&self) -> i64 {
        let picked = self.picked.load(Ordering::Relaxed);
        (picked / (self.width * self.operations) + 1) * self.width
    }
}

/// Unique numbers.
#[derive(Debug, Default)]
pub(super) struct Unique(AtomicI64);

impl Unique {
    pub(super) fn next(&self) -> i64 {
        self.0.fetch_add(1, Ordering::Relaxed)
    }

    /// How many were given.
    pub(super) fn given(&self) -> i64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The timeout of the first attempt of a shortened call in microseconds; the driver doubles it for each retry. A write
/// takes a round trip and a sync, so the first attempts time out while they are in progress, on fast and slow machines,
/// and a later one succeeds.
const FIRST_TRY_US: std::ops::RangeInclusive<u64> = 200..=3000;

/// A driver that retries its calls before they can have been answered.
pub(super) fn cut_short(options: ClientOptions, rng: &mut ChaCha8Rng) -> ClientOptions {
    let first_try = Some(Duration::from_micros(rng.random_range(FIRST_TRY_US)));
    let first_backoff = Duration::from_millis(1);
    let max_backoff = Duration::from_millis(100);
    ClientOptions { first_try, first_backoff, max_backoff, ..options }
}

/// The pause between attempts of a final read, which is retried until it succeeds, since only a read can find a loss.
/// The caller sets a timeout.
pub(super) async fn pause() {
    sleep(FINAL_PAUSE).await;
}

/// `[k v]`.
pub(super) fn pair(key: i64, value: Value) -> Value {
    Value::list([Value::Int(key), value])
}

/// The document with that `_id`, after all previously acknowledged writes.
pub(super) async fn by_id(collection: &Collection, id: i64) -> Result<Option<Document>, Error> {
    collection.find_one(&bson::doc! { "_id": id }, FindOptions::default()).await
}

/// An integer field of a document. If it is missing or has another type, the document is corrupted; this returns `nil`,
/// which every checker rejects.
pub(super) fn number(document: &Document, field: &str) -> Value {
    document.get_i64(field).map_or(Value::Nil, Value::Int)
}

/// A list of integers in a document; likewise.
pub(super) fn numbers(document: &Document, field: &str) -> Value {
    let item = |item: &bson::Bson| item.as_i64().map_or(Value::Nil, Value::Int);
    document.get_array(field).map_or(Value::Nil, |items| Value::list(items.iter().map(item)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use coffer_testkit::seeded;

    #[test]
    fn a_key_is_left_after_some_operations() {
        let mut rng = seeded();
        let keys = Keys::new(4, 100);
        assert_eq!(keys.used(), 4);
        let mut counts = BTreeMap::new();
        for _ in 0..4000 {
            *counts.entry(keys.pick(&mut rng)).or_insert(0) += 1;
        }
        assert_eq!(counts.len(), 40);
        assert!(counts.values().all(|count| (30..250).contains(count)), "{counts:?}");
        assert!(counts.keys().all(|key| *key < keys.used()));
        assert!((0..100).all(|_| keys.pick_old(&mut rng) < keys.used()));
    }
}
