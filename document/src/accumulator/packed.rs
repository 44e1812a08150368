//! A compact value, for states that contain many: a [`Bson`] takes more than a hundred bytes, and one with fields many
//! times its encoded length.

use bson::Bson;

use crate::{
    DocumentError, encode,
    raw::{RawValue, kind, unencodable},
};

/// A value in few bytes.
pub(crate) enum Packed {
    Null,
    Boolean(bool),
    Int32(i32),
    Int64(i64),
    Double(f64),
    Date(i64),
    ObjectId([u8; 12]),
    Text(Box<[u8]>),
    /// Any other type, with its bytes.
    Encoded(u8, Box<[u8]>),
}

impl Packed {
    /// Packs a decoded value.
    ///
    /// # Errors
    ///
    /// `InvalidBSON` for a document with NUL in a name.
    pub(crate) fn new(value: Bson) -> Result<Self, DocumentError> {
        if let Some(scalar) = RawValue::of_scalar(&value) {
            return Self::of(scalar);
        }
        let mut bytes = Vec::new();
        encode::value(&mut bytes, &value).ok_or_else(unencodable)?;
        Ok(Self::Encoded(value.element_type() as u8, bytes.into()))
    }

    /// Copies a value; null for a missing one.
    pub(crate) fn of(value: RawValue<'_>) -> Result<Self, DocumentError> {
        Ok(match value {
            RawValue::Missing | RawValue::Null => Self::Null,
            RawValue::Boolean(value) => Self::Boolean(value),
            RawValue::Int32(value) => Self::Int32(value),
            RawValue::Int64(value) => Self::Int64(value),
            RawValue::Double(value) => Self::Double(value),
            RawValue::Date(value) => Self::Date(value),
            RawValue::ObjectId(value) => Self::ObjectId(value),
            RawValue::Text(text) => Self::Text(text.into()),
            RawValue::Document(bytes) | RawValue::Array(bytes) | RawValue::Other(_, bytes) => {
                crate::memory::reserve::<u8>(bytes.len())?;
                Self::Encoded(value.kind(), bytes.into())
            }
            RawValue::Fields(_) | RawValue::List(_) => {
                let mut bytes = Vec::with_capacity(64);
                value.write(&mut bytes)?;
                Self::Encoded(value.kind(), bytes.into())
            }
        })
    }

    #[inline]
    pub(crate) fn raw(&self) -> RawValue<'_> {
        match self {
            Self::Null => RawValue::Null,
            Self::Boolean(value) => RawValue::Boolean(*value),
            Self::Int32(value) => RawValue::Int32(*value),
            Self::Int64(value) => RawValue::Int64(*value),
            Self::Double(value) => RawValue::Double(*value),
            Self::Date(value) => RawValue::Date(*value),
            Self::ObjectId(value) => RawValue::ObjectId(*value),
            Self::Text(text) => RawValue::Text(text),
            Self::Encoded(kind::DOCUMENT, bytes) => RawValue::Document(bytes),
            Self::Encoded(kind::ARRAY, bytes) => RawValue::Array(bytes),
            Self::Encoded(kind, bytes) => RawValue::Other(*kind, bytes),
        }
    }

    /// The decoded value, if the request has the memory and the time for it.
    pub(crate) fn value(&self) -> Result<Bson, DocumentError> {
        self.raw().decode()
    }

    /// Its memory in bytes.
    pub(crate) fn held(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Text(bytes) | Self::Encoded(_, bytes) => bytes.len(),
                _ => 0,
            }
    }
}
