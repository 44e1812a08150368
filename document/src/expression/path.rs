//! Field paths of expressions: `$a.b`.
//!
//! They differ from those of filters: a path through an array returns an array of the values in its documents, and
//! digits are field names, not indexes (MongoDB, "Field Paths").

use std::borrow::Cow;

use bson::{Bson, Document};

use super::Value;

/// The value at `path` within `document`.
pub(super) fn in_document<'d>(document: &'d Document, path: &[String]) -> Value<'d> {
    let (first, rest) = path.split_first()?;
    in_value(document.get(first)?, rest)
}

/// The value at `path` within `value`; the value itself for an empty path.
pub(super) fn in_value<'d>(value: &'d Bson, path: &[String]) -> Value<'d> {
    match value {
        value if path.is_empty() => Some(Cow::Borrowed(value)),
        Bson::Document(document) => in_document(document, path),
        // An array directly within the array has no fields and is skipped.
        Bson::Array(elements) => Some(Cow::Owned(Bson::Array(
            elements
                .iter()
                .filter_map(Bson::as_document)
                .filter_map(|element| in_document(element, path).map(Cow::into_owned))
                .collect(),
        ))),
        _ => None,
    }
}
