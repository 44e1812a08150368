//! Decodes and validates documents from untrusted bytes.
//!
//! Invariants:
//! - No input causes a panic, unbounded recursion, or more memory than a constant multiple of its length.
//! - A decoded document encodes to the same bytes, except for the numbering of array elements and unused bits: what the
//!   `bson` crate would silently lose (duplicate field names) is an error.

mod build;
mod duplicates;
mod field_reader;
mod measure;
mod scan;
mod storable;

use bson::{Document, RawDocument};

pub(crate) use build::{malformed, value as decode_value};
pub use field_reader::FieldReader;
pub(crate) use measure::{check_nesting, measure, too_deep, value_length};
pub(crate) use scan::scan;
pub use storable::is_surely_storable;
pub(crate) use storable::{check_length, check_storable};

use crate::ErrorCode;
use crate::{
    DocumentError,
    limits::{MAX_DOCUMENT_BYTES, MAX_NESTING, MAX_STORED_NESTING},
};

/// Decodes `bytes`, exactly one BSON document, which need not be storable.
///
/// # Errors
///
/// `BSONObjectTooLarge` past [`crate::MAX_DOCUMENT_BYTES`]; `Overflow` if nested deeper than [`crate::MAX_NESTING`];
/// `InvalidBSON` if the bytes are not well-formed or a document holds a field name twice.
pub fn decode_document(bytes: &[u8]) -> Result<Document, DocumentError> {
    decode_within(bytes, MAX_DOCUMENT_BYTES, MAX_NESTING)
}

/// Decodes a filter, an update or a stage. These can be 16 KiB larger than a document, so that they can contain the largest.
///
/// # Errors
///
/// As [`decode_document`].
pub fn decode_argument(bytes: &[u8]) -> Result<Document, DocumentError> {
    decode_within(bytes, MAX_DOCUMENT_BYTES + (16 << 10), MAX_NESTING)
}

fn decode_within(bytes: &[u8], limit: usize, levels: usize) -> Result<Document, DocumentError> {
    if bytes.len() > limit {
        return Err(DocumentError::bson_object_too_large(format!(
            "the document has {} bytes; at most {limit} are allowed",
            bytes.len()
        )));
    }
    let fields = scan(bytes, levels)?;
    let decoding = |_| DocumentError::invalid_bson("invalid BSON document");
    let raw = RawDocument::from_bytes(bytes).map_err(decoding)?;
    let document = build::build(raw, |_| true)?;
    if duplicates::count_fields(&document) != fields {
        return Err(duplicates::error(raw));
    }
    Ok(document)
}

/// Decodes a stored document, which [`decode_document`] validated before it was written, or a change event.
///
/// # Errors
///
/// `InvalidBSON` if the bytes are not well-formed: the store is corrupted.
pub fn decode_stored(bytes: &[u8]) -> Result<Document, DocumentError> {
    decode_fields(bytes, |_| true)
}

/// As [`decode_stored`], but decodes only the top-level fields that `is_wanted` accepts, which is cheap.
///
/// # Errors
///
/// As [`decode_stored`]; skipped fields are not checked.
pub fn decode_fields(bytes: &[u8], is_wanted: impl Fn(&str) -> bool) -> Result<Document, DocumentError> {
    let raw = RawDocument::from_bytes(bytes)
        .map_err(|_| DocumentError::invalid_bson("a stored document is corrupted"))?;
    build::build(raw, is_wanted)
}

/// Decodes a document that this process has written between two stages. If it contains another one, it can be nested
/// one level deeper than a stored one.
///
/// # Errors
///
/// `InvalidBSON` for other bytes.
pub(crate) fn decode_own(bytes: &[u8]) -> Result<Document, DocumentError> {
    match decode_stored(bytes) {
        Err(error) if error.code == ErrorCode::InvalidBSON => Document::from_reader(bytes).map_err(|_| error),
        decoded => decoded,
    }
}

/// Decodes `bytes` and checks that the document can be stored unchanged.
///
/// A document without an `_id` is valid; [`crate::prepare_insert`] adds one.
///
/// # Errors
///
/// Those of [`decode_document`]; `DollarPrefixedFieldName` if a field within `_id` starts with `$` and is no DBRef's;
/// `InvalidIdField` if `_id` is an array, a regular expression or undefined.
pub fn validate_document(bytes: &[u8]) -> Result<Document, DocumentError> {
    let document = decode_within(bytes, MAX_DOCUMENT_BYTES, MAX_STORED_NESTING)?;
    storable::check_names_and_id(&document, crate::Rules::default(), |_, _| true)?;
    Ok(document)
}

#[cfg(test)]
mod tests;
