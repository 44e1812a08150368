//! `$dateToString`, `$dateFromString`.

use bson::{Bson, DateTime};

use super::{Arguments, Operator, Value, argument, date, is_given_null, is_null, zone};
use crate::ErrorCode;
use crate::{
    DocumentError,
    calendar::{self, ISO, ISO_LOCAL, Zone},
    compare::type_name,
    expression::form::Form,
};

const TO_STRING: Form = Form {
    names: &["date", "format", "timezone"],
    required: &[("date", 18628)],
    unknown: 18534,
    no_document: Some(18629),
    fallbacks: &["onNull"],
};

const FROM_STRING: Form = Form {
    names: &["dateString", "format", "timezone"],
    required: &[("dateString", 40542)],
    unknown: 40541,
    no_document: Some(40540),
    fallbacks: &["onNull", "onError"],
};

/// The operators of this family.
pub(in super::super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$dateToString",
        arguments: Arguments::Form(&TO_STRING),
        apply: |values, _| to_string(values),
    },
    Operator {
        name: "$dateFromString",
        arguments: Arguments::Form(&FROM_STRING),
        apply: |values, meter| from_string(values, meter.rules()),
    },
];

/// Format and time zone. They are checked first, so that an invalid one is always an error; a null one returns null,
/// but only after the input was checked.
struct Settings<'v> {
    format: Option<&'v str>,
    zone: Zone,
    is_null: bool,
}

fn settings<'v>(values: &'v [Value<'_>], name: &str, code: i32) -> Result<Settings<'v>, DocumentError> {
    let format = match values[1].as_deref() {
        None => None,
        Some(Bson::String(format)) => Some(format.as_str()),
        Some(value) if is_null(value) => None,
        Some(other) => {
            return Err(DocumentError::location(
                code,
                format!("{name} requires that 'format' be a string, found: {}", type_name(other)),
            ));
        }
    };
    let zone = if is_given_null(&values[2]) { Zone::UTC } else { zone(&values[2])? };
    Ok(Settings { format, zone, is_null: values[1..].iter().any(is_given_null) })
}

fn to_string(values: &[Value<'_>]) -> Result<Option<Bson>, DocumentError> {
    let settings = settings(values, "$dateToString", 18533)?;
    if is_null(argument(values, 0)) {
        return Ok(None);
    }
    if settings.is_null {
        return Ok(Some(Bson::Null));
    }
    let date = date(argument(values, 0))?;
    let default = if settings.zone.is_utc() { ISO } else { ISO_LOCAL };
    calendar::format(settings.format.unwrap_or(default), date, &settings.zone).map(|text| Some(text.into()))
}

fn from_string(values: &[Value<'_>], rules: crate::Rules) -> Result<Option<Bson>, DocumentError> {
    let settings = settings(values, "$dateFromString", 40684)?;
    let text = match argument(values, 0) {
        value if is_null(value) => return Ok(None),
        Bson::String(text) => text,
        other => {
            return Err(DocumentError::new(
                ErrorCode::ConversionFailure,
                format!(
                    "$dateFromString requires that 'dateString' be a string, found: {}",
                    type_name(other)
                ),
            ));
        }
    };
    if settings.is_null {
        return Ok(Some(Bson::Null));
    }
    let date = match settings.format {
        Some(format) => calendar::parse_as(text, format, &settings.zone)?,
        None => calendar::parse(text, &settings.zone, rules)?,
    };
    Ok(Some(DateTime::from_millis(date).into()))
}
