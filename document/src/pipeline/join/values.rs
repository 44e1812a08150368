//! The values by which `$lookup` and `$graphLookup` find documents.

use bson::{Bson, Document, doc};

use crate::{
    Collation, DocumentError,
    raw::{RawValue, kind},
};

/// Whether the documents that equal it are exactly those that an index has under its key.
pub(super) fn is_plain(value: RawValue<'_>) -> bool {
    match value {
        RawValue::Other(kind, _) => matches!(kind, kind::BINARY | kind::DECIMAL),
        _ => !value.is_nullish() && !value.is_array(),
    }
}

/// The distinct keys of `values`, ascending.
pub(super) fn keys_of(values: &[RawValue<'_>], collation: &Collation) -> Result<Vec<Vec<u8>>, DocumentError> {
    let keys = values.iter().map(|value| crate::memory::check().and_then(|()| value.key(collation)));
    let mut keys = keys.collect::<Result<Vec<_>, _>>()?;
    keys.sort_unstable();
    keys.dedup();
    Ok(keys)
}

/// A filter for the documents with one of `values` at `field`.
pub(super) fn one_of(field: &str, values: Vec<Bson>) -> Document {
    let mut parts = Vec::new();
    let mut others = Vec::new();
    for value in values {
        match value {
            // In an `$in` it would be a pattern.
            Bson::RegularExpression(_) => parts.push(doc! {field: {"$eq": value}}),
            // Not a valid operand of a comparison.
            Bson::Undefined => parts.push(doc! {field: {"$type": "undefined"}}),
            value => others.push(value),
        }
    }
    match others.len() {
        0 if !parts.is_empty() => {}
        1 => parts.push(doc! {field: {"$eq": others.remove(0)}}),
        _ => parts.push(doc! {field: {"$in": others}}),
    }
    match parts.len() {
        1 => parts.remove(0),
        _ => doc! {"$or": parts},
    }
}
