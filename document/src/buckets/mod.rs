//! MongoDB's buckets, the form that a time series has in a dump.
//!
//! ```text
//! {_id, control: {version, min, max, count}, meta, data: {FIELD: COLUMN, …}}
//! ```
//!
//! In version 1, a column is a document whose names are the numbers of its rows. Later versions compress it: see `column`.

mod column;
mod pack;
mod simple8b;
#[cfg(test)]
mod tests;

use bson::{Bson, Document, spec::BinarySubtype};

pub use self::pack::BucketPacker;
use crate::{DocumentError, decode::value_length};

/// MongoDB puts 1,000 into a bucket, unless it is told otherwise.
const MAX_MEASUREMENTS: usize = 100_000;

/// Of the measurements of one bucket. A few bytes of a column can stand for thousands of values.
const MAX_UNPACKED_BYTES: usize = 64 << 20;

/// The options of a time series that shape its buckets.
#[derive(Clone)]
pub struct BucketLayout {
    /// `timeField`.
    pub time_field: String,
    /// `metaField`; empty for none.
    pub meta_field: String,
    /// The longest time that a bucket covers.
    pub span_seconds: i32,
    /// It starts at a multiple of this time.
    pub rounding_seconds: i32,
}

impl BucketLayout {
    /// The measurements of a bucket.
    ///
    /// # Errors
    ///
    /// `BadValue` if it is malformed or too large.
    pub fn unpack(&self, bucket: &Document) -> Result<Vec<Document>, DocumentError> {
        self.measurements(bucket).ok_or_else(|| {
            DocumentError::bad_value(
                "a bucket of the time series is damaged, or unpacks to more than 64 MiB: move this collection with `coffer migrate`",
            )
        })
    }

    fn measurements(&self, bucket: &Document) -> Option<Vec<Document>> {
        let data = bucket.get_document("data").ok()?;
        let mut room = MAX_UNPACKED_BYTES;
        let mut add = |row: &mut Document, name: &str, value: Bson| {
            room = room.checked_sub(name.len() + size_of::<Bson>() + value_length(&value).ok()?)?;
            row.insert(name, value).is_none().then_some(())
        };
        let mut rows: Vec<Document> = Vec::new();
        for_each_value(data.get(&self.time_field)?, &mut |number, time| {
            let mut row = Document::new();
            add(&mut row, &self.time_field, (*time.as_datetime()?).into())?;
            if let Some(meta) = bucket.get("meta").filter(|_| !self.meta_field.is_empty()) {
                add(&mut row, &self.meta_field, sorted_meta(meta))?;
            }
            (number == rows.len()).then(|| rows.push(row))
        })?;
        for (name, column) in data.iter().filter(|(name, _)| **name != self.time_field) {
            for_each_value(column, &mut |number, value| add(rows.get_mut(number)?, name, value))?;
        }
        let count = bucket.get_document("control").ok()?.get_i32("count").ok();
        count.is_none_or(|count| usize::try_from(count) == Ok(rows.len())).then_some(rows)
    }
}

/// A meta value as Coffer stores it: with sorted fields, since their order makes no other series.
pub fn sorted_meta(value: &Bson) -> Bson {
    match value {
        Bson::Document(fields) => {
            let mut fields: Vec<_> =
                fields.iter().map(|(name, value)| (name.clone(), sorted_meta(value))).collect();
            fields.sort_by(|a, b| a.0.cmp(&b.0));
            Bson::Document(fields.into_iter().collect())
        }
        Bson::Array(elements) => elements.iter().map(sorted_meta).collect(),
        other => other.clone(),
    }
}

/// Gives `take` each value with the number of its row.
fn for_each_value(column: &Bson, take: &mut dyn FnMut(usize, Bson) -> Option<()>) -> Option<()> {
    match column {
        Bson::Document(values) => {
            values.iter().try_for_each(|(row, value)| take(row.parse().ok()?, value.clone()))
        }
        Bson::Binary(binary) if binary.subtype == BinarySubtype::Column => {
            let mut rows = 0..MAX_MEASUREMENTS;
            column::decode(&binary.bytes, &mut |value| {
                let row = rows.next()?;
                value.map_or(Some(()), |value| take(row, value))
            })
        }
        _ => None,
    }
}
