//! Whole values as terms, which sort as the values do.

use std::{borrow::Cow, ops::Range};

use bson::{Bson, spec::BinarySubtype};
use coffer_document::{decode_key, encode_key};
use sha2::{Digest, Sha256};

/// The first byte of a string that only facets may read. No list has such a term.
const FACET_STRING: u8 = 0;

/// Below the first byte of every value of another type.
const STRING: u8 = 1;

/// The first bytes of the [keys](encode_key) of these types.
const NULL: u8 = 0x18;
const NUMBER: u8 = 0x20;

/// A longer term is stored as its start and a hash.
const MAX_TERM_BYTES: usize = 1024;

/// The kinds of values that can be compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ValueType {
    String,
    Integer,
    /// Doubles and decimals.
    Fraction,
    Date,
    Boolean,
    ObjectId,
    Uuid,
    Null,
}

/// For errors.
pub const TYPE_NAMES: &str = "a string, a number, a date, a boolean, an ObjectId, a UUID or null";

impl ValueType {
    pub fn of(value: &Bson) -> Option<Self> {
        Some(match value {
            Bson::String(_) => Self::String,
            Bson::Int32(_) | Bson::Int64(_) => Self::Integer,
            Bson::Double(number) if !number.is_nan() => Self::Fraction,
            Bson::Decimal128(number) if !number.to_string().ends_with("NaN") => Self::Fraction,
            Bson::DateTime(_) => Self::Date,
            Bson::Boolean(_) => Self::Boolean,
            Bson::ObjectId(_) => Self::ObjectId,
            Bson::Binary(binary) if binary.subtype == BinarySubtype::Uuid && binary.bytes.len() == 16 => {
                Self::Uuid
            }
            Bson::Null => Self::Null,
            _ => return None,
        })
    }
}

/// The term of a value, if it has one of the [types](ValueType).
pub fn term_of(value: &Bson) -> Option<Vec<u8>> {
    match value {
        Bson::String(text) => Some(term_of_string(text)),
        _ => ValueType::of(value).and_then(|_| encode_key(value).ok()),
    }
}

pub fn term_of_string(text: &str) -> Vec<u8> {
    [&[STRING], shortened(text).as_bytes()].concat()
}

pub fn term_of_facet_string(text: &str) -> Vec<u8> {
    [&[FACET_STRING], shortened(text).as_bytes()].concat()
}

/// The string in a term of [`term_of_facet_string`] if `is_facet`, or else in one of [`term_of_string`].
#[inline]
pub fn string_of(term: &[u8], is_facet: bool) -> Option<&[u8]> {
    let (kind, string) = term.split_first()?;
    (*kind == if is_facet { FACET_STRING } else { STRING }).then_some(string)
}

/// The value of the term of a number.
pub fn number_of(term: &[u8]) -> Option<f64> {
    match decode_key(term).filter(|_| term[0] == NUMBER)? {
        Bson::Decimal128(number) => number.to_string().parse().ok(),
        other => crate::options::as_number(&other),
    }
}

/// The milliseconds of the term of a date.
pub fn date_of(term: &[u8]) -> Option<f64> {
    decode_key(term)?.as_datetime().map(|date| date.timestamp_millis() as f64)
}

/// Where the type of a term stands in a sort: numbers, strings, UUIDs, ObjectIds, booleans, dates. Each sort chooses the
/// `rank_of_null`. `None` for a string that only facets may read.
pub fn rank_of_type(term: &[u8], rank_of_null: u8) -> Option<u8> {
    match *term.first()? {
        FACET_STRING => None,
        NULL => Some(rank_of_null),
        STRING => Some(NUMBER + 1),
        other => Some(other),
    }
}

/// Whether only the start of `text` is stored, so that patterns, ranges and sorts can't see the rest.
pub fn is_too_long(text: &str) -> bool {
    text.len() > MAX_TERM_BYTES
}

/// A stored term without the hash that [`shortened`] has added.
pub fn without_hash(term: &str) -> &str {
    const HASH_DIGITS: usize = 32;
    term.get(..term.len().saturating_sub(HASH_DIGITS)).filter(|_| is_too_long(term)).unwrap_or(term)
}

/// `text` within the limit of a term. Different texts stay different.
pub fn shortened(text: &str) -> Cow<'_, str> {
    if text.len() <= MAX_TERM_BYTES {
        return Cow::Borrowed(text);
    }
    let hash = Sha256::digest(text);
    let hash = u128::from_be_bytes(std::array::from_fn(|place| hash[place]));
    Cow::Owned(format!("{}{hash:032x}", &text[..text.floor_char_boundary(MAX_TERM_BYTES)]))
}

/// The terms that compare with `term` as `comparison` says: "eq", "gt", "gte", "lt" or "lte". They all have its type.
pub fn compared(comparison: &str, term: Vec<u8>) -> Range<Vec<u8>> {
    let kind = term[0];
    let successor = [&term[..], &[0]].concat();
    match comparison {
        "gt" => successor..vec![kind + 1],
        "gte" => term..vec![kind + 1],
        "lt" => vec![kind]..term,
        "lte" => vec![kind]..successor,
        _ => term..successor,
    }
}

pub fn intersection(first: Range<Vec<u8>>, second: Range<Vec<u8>>) -> Range<Vec<u8>> {
    first.start.max(second.start)..first.end.min(second.end)
}
