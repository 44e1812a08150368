//! Classes of comparable types; values of different classes are ordered by class alone.

use bson::{Bson, spec::ElementType};

/// A class of BSON types, in ascending order. The numbers are the first byte of an encoded key and therefore part of
/// the on-disk format: gaps are reserved for future types.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(crate) enum TypeClass {
    MinKey = 0x08,
    Undefined = 0x10,
    Null = 0x18,
    Number = 0x20,
    String = 0x28,
    Document = 0x30,
    Array = 0x38,
    Binary = 0x40,
    ObjectId = 0x48,
    Boolean = 0x50,
    DateTime = 0x58,
    Timestamp = 0x60,
    RegularExpression = 0x68,
    DbPointer = 0x70,
    JavaScriptCode = 0x78,
    JavaScriptCodeWithScope = 0x80,
    MaxKey = 0xF0,
}

impl TypeClass {
    /// The classes whose values can contain strings, so that their keys depend on the collation.
    pub(crate) const COLLATED: [Self; 4] =
        [Self::String, Self::Document, Self::Array, Self::JavaScriptCodeWithScope];

    /// The class of `value`.
    pub(crate) fn of(value: &Bson) -> Self {
        match value {
            Bson::MinKey => Self::MinKey,
            Bson::Undefined => Self::Undefined,
            Bson::Null => Self::Null,
            Bson::Int32(_) | Bson::Int64(_) | Bson::Double(_) | Bson::Decimal128(_) => Self::Number,
            Bson::String(_) | Bson::Symbol(_) => Self::String,
            Bson::Document(_) => Self::Document,
            Bson::Array(_) => Self::Array,
            Bson::Binary(_) => Self::Binary,
            Bson::ObjectId(_) => Self::ObjectId,
            Bson::Boolean(_) => Self::Boolean,
            Bson::DateTime(_) => Self::DateTime,
            Bson::Timestamp(_) => Self::Timestamp,
            Bson::RegularExpression(_) => Self::RegularExpression,
            Bson::DbPointer(_) => Self::DbPointer,
            Bson::JavaScriptCode(_) => Self::JavaScriptCode,
            Bson::JavaScriptCodeWithScope(_) => Self::JavaScriptCodeWithScope,
            Bson::MaxKey => Self::MaxKey,
        }
    }

    /// The class with this [`TypeClass::tag`].
    pub(crate) fn from_tag(tag: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|class| class.tag() == tag)
    }

    /// All classes, ascending.
    pub(crate) const ALL: [Self; 17] = [
        Self::MinKey,
        Self::Undefined,
        Self::Null,
        Self::Number,
        Self::String,
        Self::Document,
        Self::Array,
        Self::Binary,
        Self::ObjectId,
        Self::Boolean,
        Self::DateTime,
        Self::Timestamp,
        Self::RegularExpression,
        Self::DbPointer,
        Self::JavaScriptCode,
        Self::JavaScriptCodeWithScope,
        Self::MaxKey,
    ];

    /// The byte that identifies the class in a key.
    pub(crate) fn tag(self) -> u8 {
        self as u8
    }
}

/// MongoDB's name of the type of `value`, for messages.
pub(crate) fn type_name(value: &Bson) -> &'static str {
    element_type_name(value.element_type())
}

/// MongoDB's name of a type, for messages and for `$type`.
pub fn element_type_name(element: ElementType) -> &'static str {
    match element {
        ElementType::MinKey => "minKey",
        ElementType::Undefined => "undefined",
        ElementType::Null => "null",
        ElementType::Int32 => "int",
        ElementType::Int64 => "long",
        ElementType::Double => "double",
        ElementType::Decimal128 => "decimal",
        ElementType::String => "string",
        ElementType::Symbol => "symbol",
        ElementType::EmbeddedDocument => "object",
        ElementType::Array => "array",
        ElementType::Binary => "binData",
        ElementType::ObjectId => "objectId",
        ElementType::Boolean => "bool",
        ElementType::DateTime => "date",
        ElementType::Timestamp => "timestamp",
        ElementType::RegularExpression => "regex",
        ElementType::DbPointer => "dbPointer",
        ElementType::JavaScriptCode => "javascript",
        ElementType::JavaScriptCodeWithScope => "javascriptWithScope",
        ElementType::MaxKey => "maxKey",
    }
}
