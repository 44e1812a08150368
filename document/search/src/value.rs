//! Whole values as terms, which sort as the values do.

use std::{borrow::Cow, ops::Range};

use bson::{Bson, spec::BinarySubtype};
use coffer_document::encode_key;
use sha2::{Digest, Sha256};

/// Below the first byte of every other value.
const STRING: u8 = 1;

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
