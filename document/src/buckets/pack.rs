//! Packs measurements into buckets of version 1, which every MongoDB restores.

use std::cmp::Ordering;

use bson::{Bson, DateTime, Document, doc, oid::ObjectId};

use super::BucketLayout;
use crate::{Collation, DocumentError, compare::TypeClass, decode::measure};

/// MongoDB's own limits.
const MEASUREMENTS: usize = 1000;
const BYTES: usize = 125 << 10;

/// Takes measurements in any order. Sorted by meta value and time, they give the fewest buckets.
pub struct BucketPacker {
    layout: BucketLayout,
    collation: Collation,
    /// The end of the last `_id`.
    number: u64,
    open: Option<Bucket>,
}

struct Bucket {
    /// `{meta}`, or empty.
    meta: Document,
    start_ms: i64,
    min: Bson,
    max: Bson,
    data: Document,
    count: usize,
    bytes: usize,
}

impl BucketPacker {
    /// A random `seed` keeps the `_id`s of different dumps apart.
    pub fn new(layout: BucketLayout, collation: Collation, seed: u64) -> Self {
        Self { layout, collation, number: seed, open: None }
    }

    /// Adds a measurement. Returns the bucket before it, if it begins another.
    ///
    /// # Errors
    ///
    /// `BadValue` if it has no time.
    pub fn add(&mut self, mut measurement: Document) -> Result<Option<Document>, DocumentError> {
        let BucketLayout { time_field, meta_field, span_seconds, rounding_seconds } = &self.layout;
        let time = measurement
            .get_datetime(time_field)
            .map_err(|_| DocumentError::bad_value("a measurement has no time"))?;
        let time_ms = time.timestamp_millis();
        let start_ms = time_ms.saturating_sub(time_ms.rem_euclid(i64::from(*rounding_seconds).max(1) * 1000));
        let meta = (!meta_field.is_empty()).then(|| measurement.remove(meta_field)).flatten();
        let meta: Document = meta.map(|meta| ("meta".to_owned(), meta)).into_iter().collect();
        let bytes = measure(&measurement)?;
        let whole = Bson::Document(measurement.clone());
        let fits = self.open.as_ref().is_some_and(|open| {
            open.count < MEASUREMENTS
                && open.bytes + bytes <= BYTES
                && (0..i64::from(*span_seconds) * 1000).contains(&time_ms.saturating_sub(open.start_ms))
                && open.meta.to_vec().ok() == meta.to_vec().ok()
                && has_same_types(&open.min, &whole)
        });
        let closed = if fits { None } else { self.finish() };
        let open = self.open.get_or_insert_with(|| {
            let min = whole.clone();
            let max = whole.clone();
            Bucket { meta, start_ms, min, max, data: Document::new(), count: 0, bytes: 0 }
        });
        widen(&mut open.min, &whole, Ordering::Less, &self.collation);
        widen(&mut open.max, &whole, Ordering::Greater, &self.collation);
        for (name, value) in measurement {
            if let Bson::Document(column) = open.data.entry(name).or_insert_with(|| doc! {}.into()) {
                column.insert(open.count.to_string(), value);
            }
        }
        open.count += 1;
        open.bytes += bytes;
        Ok(closed)
    }

    /// The bucket that is not yet full, if any.
    pub fn finish(&mut self) -> Option<Document> {
        let Bucket { meta, start_ms, mut min, max, data, .. } = self.open.take()?;
        min.as_document_mut()?.insert(&self.layout.time_field, DateTime::from_millis(start_ms));
        self.number = self.number.wrapping_add(1);
        // MongoDB finds buckets by the time in their `_id`.
        let mut id = [0; 12];
        id[..4].copy_from_slice(&((start_ms / 1000) as u32).to_be_bytes());
        id[4..].copy_from_slice(&self.number.to_be_bytes());
        let mut bucket =
            doc! { "_id": ObjectId::from_bytes(id), "control": { "version": 1, "min": min, "max": max } };
        bucket.extend(meta);
        bucket.insert("data", data);
        Some(bucket)
    }
}

/// MongoDB skips buckets by their bounds, so it refuses one in which a path has values that don't compare.
fn has_same_types(bound: &Bson, value: &Bson) -> bool {
    match (bound, value) {
        (Bson::Document(bounds), Bson::Document(fields)) => fields
            .iter()
            .all(|(name, value)| bounds.get(name).is_none_or(|bound| has_same_types(bound, value))),
        (Bson::Array(bounds), Bson::Array(values)) => {
            bounds.iter().zip(values).all(|(bound, value)| has_same_types(bound, value))
        }
        _ => TypeClass::of(bound) == TypeClass::of(value),
    }
}

/// Each path has a bound of its own.
fn widen(bound: &mut Bson, value: &Bson, beyond: Ordering, collation: &Collation) {
    match (bound, value) {
        (Bson::Document(bounds), Bson::Document(fields)) => {
            for (name, value) in fields {
                match bounds.get_mut(name) {
                    Some(bound) => widen(bound, value, beyond, collation),
                    None => drop(bounds.insert(name, value)),
                }
            }
        }
        (Bson::Array(bounds), Bson::Array(values)) => {
            bounds.iter_mut().zip(values).for_each(|(bound, value)| widen(bound, value, beyond, collation));
            bounds.extend_from_slice(values.get(bounds.len()..).unwrap_or_default());
        }
        (bound, value) if collation.compare(value, bound) == beyond => *bound = value.clone(),
        _ => {}
    }
}
