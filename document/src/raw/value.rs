//! A value that owns nothing.

use bson::{Bson, DateTime, Decimal128, Document, oid::ObjectId};

use super::{Damaged, Elements, Writer, kind};
use crate::{
    DocumentError,
    decode::{decode_own, malformed, too_deep},
    memory,
    number::Number,
};

/// A value in encoded bytes, in a constant, or in the memory of a [`super::Row`].
// With a whole word for the tag, a copy moves aligned words, which the processor can forward from their stores.
#[derive(Clone, Copy)]
#[repr(u64)]
pub(crate) enum RawValue<'a> {
    Missing,
    Null,
    Boolean(bool),
    Int32(i32),
    Int64(i64),
    Double(f64),
    Date(i64),
    ObjectId([u8; 12]),
    /// UTF-8, which was validated when it was stored.
    Text(&'a [u8]),
    Document(&'a [u8]),
    Array(&'a [u8]),
    /// A computed document. Its names are distinct, and no value is missing.
    Fields(&'a [(&'a [u8], RawValue<'a>)]),
    /// A computed array. No value is missing.
    List(&'a [RawValue<'a>]),
    /// Any other type, with its encoded bytes.
    Other(u8, &'a [u8]),
}

impl<'a> RawValue<'a> {
    /// The value of an element with this type and these bytes.
    #[inline(always)]
    pub(crate) fn read(kind: u8, bytes: &'a [u8]) -> Result<Self, Damaged> {
        Ok(match (kind, bytes) {
            (kind::NULL, _) => Self::Null,
            (kind::BOOLEAN, [byte @ (0 | 1)]) => Self::Boolean(*byte == 1),
            (kind::INT32, _) => Self::Int32(i32::from_le_bytes(*bytes.as_array().ok_or(Damaged)?)),
            (kind::INT64, _) => Self::Int64(i64::from_le_bytes(*bytes.as_array().ok_or(Damaged)?)),
            (kind::DOUBLE, _) => Self::Double(f64::from_le_bytes(*bytes.as_array().ok_or(Damaged)?)),
            (kind::DATE, _) => Self::Date(i64::from_le_bytes(*bytes.as_array().ok_or(Damaged)?)),
            (kind::OBJECT_ID, _) => Self::ObjectId(*bytes.as_array().ok_or(Damaged)?),
            (kind::STRING, [_, _, _, _, text @ .., 0]) => Self::Text(text),
            (kind::DOCUMENT, _) => Self::Document(bytes),
            (kind::ARRAY, _) => Self::Array(bytes),
            (kind::BOOLEAN | kind::STRING, _) => return Err(Damaged),
            _ => Self::Other(kind, bytes),
        })
    }

    /// A decoded value, if it has a common type and contains no others.
    #[inline]
    pub(crate) fn of_scalar(value: &'a Bson) -> Option<Self> {
        match value {
            Bson::String(text) => Some(Self::Text(text.as_bytes())),
            other => Self::of_fixed(other),
        }
    }

    /// As [`RawValue::of_scalar`], if there is nothing to borrow.
    #[inline]
    pub(crate) fn of_fixed(value: &Bson) -> Option<Self> {
        Some(match value {
            Bson::Null => Self::Null,
            Bson::Boolean(value) => Self::Boolean(*value),
            Bson::Int32(number) => Self::Int32(*number),
            Bson::Int64(number) => Self::Int64(*number),
            Bson::Double(number) => Self::Double(*number),
            Bson::DateTime(date) => Self::Date(date.timestamp_millis()),
            Bson::ObjectId(id) => Self::ObjectId(id.bytes()),
            _ => return None,
        })
    }

    /// The byte of its type. A missing value has that of undefined, as which it compares.
    #[inline]
    pub(crate) fn kind(self) -> u8 {
        match self {
            Self::Missing => kind::UNDEFINED,
            Self::Null => kind::NULL,
            Self::Boolean(_) => kind::BOOLEAN,
            Self::Int32(_) => kind::INT32,
            Self::Int64(_) => kind::INT64,
            Self::Double(_) => kind::DOUBLE,
            Self::Date(_) => kind::DATE,
            Self::ObjectId(_) => kind::OBJECT_ID,
            Self::Text(_) => kind::STRING,
            Self::Document(_) | Self::Fields(_) => kind::DOCUMENT,
            Self::Array(_) | Self::List(_) => kind::ARRAY,
            Self::Other(kind, _) => kind,
        }
    }

    #[inline]
    pub(crate) fn is_missing(self) -> bool {
        matches!(self, Self::Missing)
    }

    /// Whether it is null, undefined or missing.
    #[inline]
    pub(crate) fn is_nullish(self) -> bool {
        matches!(self, Self::Missing | Self::Null | Self::Other(kind::UNDEFINED, _))
    }

    #[inline]
    pub(crate) fn is_document(self) -> bool {
        matches!(self, Self::Document(_) | Self::Fields(_))
    }

    #[inline]
    pub(crate) fn is_array(self) -> bool {
        matches!(self, Self::Array(_) | Self::List(_))
    }

    /// Whether it is a document or an array.
    #[inline]
    pub(crate) fn is_nested(self) -> bool {
        self.is_document() || self.is_array()
    }

    /// Null in place of a missing value.
    #[inline]
    pub(crate) fn or_null(self) -> Self {
        if self.is_missing() { Self::Null } else { self }
    }

    #[inline]
    pub(crate) fn number(self) -> Option<Number> {
        match self {
            Self::Int32(number) => Some(Number::Int(number.into())),
            Self::Int64(number) => Some(Number::Int(number)),
            Self::Double(number) => Some(Number::Double(number)),
            Self::Other(kind::DECIMAL, bytes) => {
                Number::of(&Decimal128::from_bytes(*bytes.as_array()?).into())
            }
            _ => None,
        }
    }

    /// As [`crate::truth::is_true`].
    #[inline]
    pub(crate) fn is_true(self) -> bool {
        match self {
            Self::Boolean(value) => value,
            _ => !self.is_nullish() && self.number().is_none_or(|number| !number.is_zero()),
        }
    }

    /// The decoded value; `None` if it is missing.
    #[inline]
    pub(crate) fn decode_optional(self) -> Result<Option<Bson>, DocumentError> {
        if self.is_missing() { Ok(None) } else { self.decode().map(Some) }
    }

    /// The decoded value; undefined if it is missing.
    #[inline]
    pub(crate) fn decode(self) -> Result<Bson, DocumentError> {
        Ok(match self {
            Self::Missing => Bson::Undefined,
            Self::Null => Bson::Null,
            Self::Boolean(value) => Bson::Boolean(value),
            Self::Int32(number) => Bson::Int32(number),
            Self::Int64(number) => Bson::Int64(number),
            Self::Double(number) => Bson::Double(number),
            Self::Date(millis) => Bson::DateTime(DateTime::from_millis(millis)),
            Self::ObjectId(id) => Bson::ObjectId(ObjectId::from_bytes(id)),
            _ => return self.decode_borrowed(),
        })
    }

    fn decode_borrowed(self) -> Result<Bson, DocumentError> {
        memory::check()?;
        Ok(match self {
            Self::Text(text) => Bson::String(str::from_utf8(text).map_err(malformed)?.to_owned()),
            Self::Other(kind::DECIMAL, bytes) => {
                Decimal128::from_bytes(*bytes.as_array().ok_or(Damaged)?).into()
            }
            Self::Document(bytes) => Bson::Document(decode_own(bytes)?),
            Self::Array(_) | Self::List(_) => {
                let length = self.length()?;
                memory::reserve::<Bson>(length)?;
                let mut elements = Vec::with_capacity(length);
                for element in self.values()? {
                    elements.push(element?.decode()?);
                }
                Bson::Array(elements)
            }
            Self::Fields(fields) => {
                let mut document = Document::new();
                for (name, value) in fields {
                    document.insert(str::from_utf8(name).map_err(malformed)?, value.decode()?);
                }
                Bson::Document(document)
            }
            _ => {
                let mut bytes = Vec::new();
                let mut wrapper = Writer::new(&mut bytes);
                wrapper.field(b"", self)?;
                wrapper.finish();
                decode_own(&bytes)?.remove("").ok_or(Damaged)?
            }
        })
    }

    /// Fails with `Overflow` if it has more than this many levels of documents and arrays.
    #[inline]
    pub(crate) fn check_nesting(self, levels: usize) -> Result<(), DocumentError> {
        match self {
            // The innermost level takes five bytes, and each other one seven.
            Self::Document(bytes) | Self::Array(bytes) if bytes.len() < 5 + 7 * levels => Ok(()),
            Self::Document(_) | Self::Array(_) | Self::Fields(_) | Self::List(_) => {
                self.check_members(levels)
            }
            _ => Ok(()),
        }
    }

    fn check_members(self, levels: usize) -> Result<(), DocumentError> {
        let below = levels.checked_sub(1).ok_or_else(too_deep)?;
        let (Self::Document(bytes) | Self::Array(bytes)) = self else {
            return self.values()?.try_for_each(|value| value?.check_nesting(below));
        };
        let mut elements = Elements::of(bytes)?;
        while let Some(element) = elements.take()? {
            if matches!(element.kind, kind::DOCUMENT | kind::ARRAY) {
                Self::Document(element.value).check_nesting(below)?;
            }
        }
        Ok(())
    }
}
