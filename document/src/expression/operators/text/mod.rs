//! String operators: joining, splitting, comparing, measuring.
//!
//! Invariant: a result is no longer than a document, and the work is linear in the arguments, so that nested operators
//! can't produce large results from small input.

pub(super) mod position;
pub(super) mod regex;
pub(super) mod replace;
pub(super) mod trim;

use std::borrow::Cow;

use bson::Bson;

use super::{Arguments, Operator, Value, argument, convert::number_text, is_null};
use crate::{
    DocumentError, Rules,
    calendar::{Civil, ISO, MONTHS, Zone, format},
    compare::type_name,
    limits::MAX_DOCUMENT_BYTES,
};

/// The operators of this family.
pub(super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$concat",
        arguments: Arguments::Listed(0, usize::MAX),
        apply: |values, _| concat(values).map(Some),
    },
    Operator {
        name: "$split",
        arguments: Arguments::Listed(2, 2),
        apply: |values, _| split(values).map(Some),
    },
    Operator {
        name: "$strLenBytes",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| length(values, "$strLenBytes", 34473, str::len).map(Some),
    },
    Operator {
        name: "$strLenCP",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| length(values, "$strLenCP", 34471, |text| text.chars().count()).map(Some),
    },
    Operator {
        name: "$strcasecmp",
        arguments: Arguments::Listed(2, 2),
        apply: |values, meter| {
            let a = coerce(argument(values, 0), meter.rules())?;
            let b = coerce(argument(values, 1), meter.rules())?;
            let order = a.to_ascii_uppercase().cmp(&b.to_ascii_uppercase());
            Ok(Some(Bson::Int32(order as i32)))
        },
    },
    Operator {
        name: "$toLower",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| {
            Ok(Some(coerce(argument(values, 0), meter.rules())?.to_ascii_lowercase().into()))
        },
    },
    Operator {
        name: "$toUpper",
        arguments: Arguments::Listed(1, 1),
        apply: |values, meter| {
            Ok(Some(coerce(argument(values, 0), meter.rules())?.to_ascii_uppercase().into()))
        },
    },
];

/// Appends to a result, within the size limit of a document.
fn append(text: &mut String, part: &str) -> Result<(), DocumentError> {
    if text.len() + part.len() > MAX_DOCUMENT_BYTES {
        return Err(DocumentError::bson_object_too_large(format!(
            "the result of an expression exceeds {MAX_DOCUMENT_BYTES} bytes"
        )));
    }
    text.push_str(part);
    Ok(())
}

/// The text of a value for operators that accept other types than strings; empty for null.
///
/// # Errors
///
/// 16007 for a type without one.
fn coerce(value: &Bson, rules: Rules) -> Result<Cow<'_, str>, DocumentError> {
    Ok(match value {
        Bson::String(text) | Bson::Symbol(text) | Bson::JavaScriptCode(text) => Cow::Borrowed(text),
        Bson::Null | Bson::Undefined => Cow::Borrowed(""),
        Bson::Double(number) if !rules.coerces_numbers_exactly() => Cow::Owned(six_digits(*number)),
        Bson::DateTime(date) => Cow::Owned(format(ISO, date.timestamp_millis(), &Zone::UTC)?),
        Bson::Timestamp(timestamp) => {
            let civil: Civil = Zone::UTC.civil(i64::from(timestamp.time) * 1000);
            let (_, month, day) = civil.date();
            Cow::Owned(format!(
                "{} {day:2} {:02}:{:02}:{:02}:{:x}",
                &MONTHS[month as usize - 1][..3],
                civil.hour(),
                civil.minute(),
                civil.second(),
                timestamp.increment
            ))
        }
        _ => Cow::Owned(number_text(value).ok_or_else(|| {
            DocumentError::location(
                16007,
                format!("can't convert from BSON type {} to String", type_name(value)),
            )
        })?),
    })
}

/// As C's `%g`.
fn six_digits(number: f64) -> String {
    let scientific = format!("{number:.5e}");
    let Some((digits, exponent)) = scientific.split_once('e') else { return scientific.to_lowercase() };
    // The shortest text of the rounded number has no trailing zeros.
    let shortest = |text: &str| text.parse::<f64>().unwrap_or(number).to_string();
    match exponent.parse::<i32>().unwrap_or(0) {
        -4..6 => shortest(&scientific),
        exponent => format!("{}e{exponent:+03}", shortest(digits)),
    }
}

fn concat(values: &[Value<'_>]) -> Result<Bson, DocumentError> {
    let mut text = String::new();
    for index in 0..values.len() {
        match argument(values, index) {
            Bson::String(part) => append(&mut text, part)?,
            value if is_null(value) => return Ok(Bson::Null),
            value => {
                return Err(DocumentError::location(
                    16702,
                    format!("$concat only supports strings, not {}", type_name(value)),
                ));
            }
        }
    }
    Ok(text.into())
}

fn split(values: &[Value<'_>]) -> Result<Bson, DocumentError> {
    let refuse = |code, place, value| {
        let found = type_name(value);
        Err(DocumentError::location(
            code,
            format!(
                "$split requires an expression that evaluates to a string as a {place} argument, found: {found}"
            ),
        ))
    };
    let (text, separator) = match (argument(values, 0), argument(values, 1)) {
        (text, separator) if is_null(text) || is_null(separator) => return Ok(Bson::Null),
        (Bson::String(text), Bson::String(separator)) => (text, separator),
        (Bson::String(_), other) => return refuse(40086, "second", other),
        (other, _) => return refuse(40085, "first", other),
    };
    if separator.is_empty() {
        return Err(DocumentError::location(40087, "$split requires a non-empty separator"));
    }
    let mut parts = Vec::new();
    let mut size = 0;
    for part in text.split(separator.as_str()) {
        // Type, index, length and the byte after a string take at least eight bytes.
        size += part.len() + 8;
        if size > MAX_DOCUMENT_BYTES {
            return Err(DocumentError::bson_object_too_large(format!(
                "the result of $split exceeds {MAX_DOCUMENT_BYTES} bytes"
            )));
        }
        parts.push(part.into());
    }
    Ok(Bson::Array(parts))
}

fn length(
    values: &[Value<'_>],
    name: &str,
    code: i32,
    measure: fn(&str) -> usize,
) -> Result<Bson, DocumentError> {
    match argument(values, 0) {
        // A string's length fits an int32.
        Bson::String(text) => Ok(Bson::Int32(measure(text) as i32)),
        other => Err(DocumentError::location(
            code,
            format!("{name} requires a string argument, found: {}", type_name(other)),
        )),
    }
}

#[cfg(test)]
mod tests;
