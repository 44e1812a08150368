//! `$convert` and its short forms.
//!
//! Invariant: a failed conversion is `ConversionFailure`, which `onError` handles; invalid arguments are other errors,
//! which it doesn't handle.

mod binary;
pub(super) mod hashed;
mod json;
mod number;
pub(super) mod size;
mod target;
mod text;
mod vector;

use bson::{Bson, DateTime, oid::ObjectId};

use super::{Arguments, Operator, Value, argument, date::date_of, is_null};
use crate::ErrorCode;
use crate::{
    DocumentError, Rules,
    calendar::{self, Zone},
    compare::type_name,
    expression::form::Form,
    truth::is_true,
};
use binary::Format;
use target::Target;
pub(super) use text::number_text;

const FORM: Form = Form {
    names: &["input", "to", "base", "format", "byteOrder"],
    required: &[("input", ErrorCode::FailedToParse.number()), ("to", ErrorCode::FailedToParse.number())],
    unknown: ErrorCode::FailedToParse.number(),
    no_document: Some(ErrorCode::FailedToParse.number()),
    fallbacks: &["onNull", "onError"],
};

/// Defines a short form: one argument, to one type.
macro_rules! short_form {
    ($name:literal, $target:expr, $format:expr) => {
        Operator {
            name: $name,
            arguments: Arguments::Listed(1, 1),
            apply: |values, meter| {
                let rules = meter.rules();
                let conversion =
                    Conversion { target: $target, base: None, format: $format, is_big_endian: false, rules };
                match argument(values, 0) {
                    value if is_null(value) => Ok(Some(Bson::Null)),
                    value => conversion.convert(value).map(Some),
                }
            },
        }
    };
}

/// The operators of this family.
pub(super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$convert",
        arguments: Arguments::Form(&FORM),
        apply: |values, meter| convert(values, meter.rules()),
    },
    short_form!("$toArray", Target::Other("array"), None),
    short_form!("$toObject", Target::Other("object"), None),
    short_form!("$toBool", Target::Boolean, None),
    short_form!("$toDate", Target::Date, None),
    short_form!("$toDecimal", Target::Decimal, None),
    short_form!("$toDouble", Target::Double, None),
    short_form!("$toInt", Target::Int, None),
    short_form!("$toLong", Target::Long, None),
    short_form!("$toObjectId", Target::ObjectId, None),
    short_form!("$toString", Target::Text, Some(Format::Auto)),
    short_form!("$toUUID", Target::Binary(binary::UUID), Some(Format::Uuid)),
];

/// The target type and the options.
struct Conversion {
    target: Target,
    /// The base for integers: 2, 8, 10 or 16.
    base: Option<u32>,
    /// The format for bytes.
    format: Option<Format>,
    /// The byte order of numbers.
    is_big_endian: bool,
    rules: Rules,
}

fn convert(values: &[Value<'_>], rules: Rules) -> Result<Option<Bson>, DocumentError> {
    let input = argument(values, 0);
    let target = target::parse(argument(values, 1))?;
    if is_null(input) {
        return Ok(None);
    }
    let Some(target) = target else { return Ok(Some(Bson::Null)) };
    let conversion = Conversion {
        base: number::parse_base(argument(values, 2))?,
        format: binary::parse_format(argument(values, 3))?,
        is_big_endian: binary::parse_byte_order(argument(values, 4))?,
        target: target::with_subtype(target, argument(values, 1))?,
        rules,
    };
    conversion.convert(input).map(Some)
}

impl Conversion {
    /// Converts a value that is not null.
    fn convert(&self, value: &Bson) -> Result<Bson, DocumentError> {
        match (self.target, value) {
            _ if self.rules.lacks_conversions() => {}
            (Target::Binary(_), Bson::Array(elements)) => return self.to_vector(elements),
            (Target::Other("array"), Bson::Binary(vector)) => return self.vector_elements(vector),
            (Target::Other(name @ ("array" | "object")), Bson::String(text)) => {
                let parsed = Some(json::parse(text)?).filter(|parsed| type_name(parsed) == name);
                return parsed.ok_or_else(|| failure(&format!("Input doesn't match expected type '{name}'")));
            }
            _ => {}
        }
        match self.target {
            Target::Boolean => Ok(Bson::Boolean(is_true(value))),
            Target::Int => self.to_int(value).map(Bson::Int32),
            Target::Long => self.to_long(value).map(Bson::Int64),
            Target::Double => self.to_double(value).map(Bson::Double),
            Target::Decimal => self.to_decimal(value).map(Bson::Decimal128),
            Target::Date => self.to_date(value).map(|date| DateTime::from_millis(date).into()),
            Target::Text => self.to_text(value).map(Bson::String),
            Target::Binary(subtype) => self.to_binary(value, subtype).map(Bson::Binary),
            Target::ObjectId => match value {
                Bson::ObjectId(id) => Ok(Bson::ObjectId(*id)),
                Bson::String(text) => ObjectId::parse_str(text)
                    .map(Bson::ObjectId)
                    .map_err(|_| failure("Failed to parse objectId: 24 hexadecimal digits are required")),
                _ => Err(self.unsupported(value)),
            },
            Target::Other(_) => Err(self.unsupported(value)),
        }
    }

    fn to_date(&self, value: &Bson) -> Result<i64, DocumentError> {
        match value {
            Bson::String(text) => calendar::parse(text, &Zone::UTC, self.rules),
            Bson::Int64(_) | Bson::Double(_) | Bson::Decimal128(_) => self.to_long(value),
            _ => date_of(value).ok_or_else(|| self.unsupported(value)),
        }
    }

    fn unsupported(&self, value: &Bson) -> DocumentError {
        failure(&format!("Unsupported conversion from {} to {}", type_name(value), self.target.name()))
    }
}

fn failure(reason: &str) -> DocumentError {
    DocumentError::new(ErrorCode::ConversionFailure, format!("{reason} in $convert with no onError value"))
}

#[cfg(test)]
mod tests;
