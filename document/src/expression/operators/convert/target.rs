//! The `to` of `$convert`.

use bson::Bson;

use super::{binary, is_null};
use crate::{DocumentError, compare::type_name, number::Number};

/// A type to convert to.
#[derive(Clone, Copy)]
pub(super) enum Target {
    Boolean,
    Int,
    Long,
    Double,
    Decimal,
    Date,
    Text,
    /// With its subtype.
    Binary(u8),
    ObjectId,
    /// Any other type, by its name.
    Other(&'static str),
}

/// The names and numbers of BSON's types.
const TYPES: &[(&str, i64, Target)] = &[
    ("double", 1, Target::Double),
    ("string", 2, Target::Text),
    ("object", 3, Target::Other("object")),
    ("array", 4, Target::Other("array")),
    ("binData", 5, Target::Binary(0)),
    ("undefined", 6, Target::Other("undefined")),
    ("objectId", 7, Target::ObjectId),
    ("bool", 8, Target::Boolean),
    ("date", 9, Target::Date),
    ("null", 10, Target::Other("null")),
    ("regex", 11, Target::Other("regex")),
    ("dbPointer", 12, Target::Other("dbPointer")),
    ("javascript", 13, Target::Other("javascript")),
    ("symbol", 14, Target::Other("symbol")),
    ("javascriptWithScope", 15, Target::Other("javascriptWithScope")),
    ("int", 16, Target::Int),
    ("timestamp", 17, Target::Other("timestamp")),
    ("long", 18, Target::Long),
    ("decimal", 19, Target::Decimal),
    ("missing", 0, Target::Other("missing")),
    ("minKey", -1, Target::Other("minKey")),
    ("maxKey", 127, Target::Other("maxKey")),
];

impl Target {
    /// MongoDB's name of the type.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Boolean => "bool",
            Self::Int => "int",
            Self::Long => "long",
            Self::Double => "double",
            Self::Decimal => "decimal",
            Self::Date => "date",
            Self::Text => "string",
            Self::Binary(_) => "binData",
            Self::ObjectId => "objectId",
            Self::Other(name) => name,
        }
    }
}

/// Parses a type: its name, its number, or a document with one of them as `type` and a `subtype`. None for null.
pub(super) fn parse(value: &Bson) -> Result<Option<Target>, DocumentError> {
    let Bson::Document(document) = value else { return parse_type(value) };
    if document.keys().any(|name| !matches!(name.as_str(), "type" | "subtype")) {
        return Err(DocumentError::failed_to_parse(
            "$convert's 'to' found an unknown argument; it takes type and subtype",
        ));
    }
    parse_type(
        document
            .get("type")
            .ok_or_else(|| DocumentError::failed_to_parse("Missing 'type' parameter to $convert's 'to'"))?,
    )
}

/// The target with the subtype from the document that [`parse`] read. Evaluated only if there is an input.
pub(super) fn with_subtype(target: Target, value: &Bson) -> Result<Target, DocumentError> {
    let subtype = value.as_document().and_then(|document| document.get("subtype"));
    Ok(match (target, subtype.filter(|subtype| !is_null(subtype))) {
        (Target::Binary(_), Some(subtype)) => Target::Binary(binary::parse_subtype(subtype)?),
        (target, _) => target,
    })
}

fn parse_type(value: &Bson) -> Result<Option<Target>, DocumentError> {
    let found = match value {
        value if is_null(value) => return Ok(None),
        Bson::String(name) => TYPES
            .iter()
            .find(|(known, ..)| known == name)
            .ok_or_else(|| DocumentError::bad_value("Unknown type name in 'to' of $convert"))?,
        _ => {
            let number = Number::of(value).ok_or_else(|| {
                DocumentError::failed_to_parse(format!(
                    "$convert's 'to' argument must be a string or number, but is {}",
                    type_name(value)
                ))
            })?;
            number
                .to_integer()
                .and_then(|number| TYPES.iter().find(|(_, known, _)| *known == number))
                .ok_or_else(|| {
                    DocumentError::failed_to_parse(
                        "In $convert, numeric value for 'to' does not correspond to a BSON type",
                    )
                })?
        }
    };
    Ok(Some(found.2))
}
