//! Date and timestamp operators: arguments and errors. The calendar is in [`crate::calendar`].

pub(super) mod arithmetic;
pub(super) mod parts;
pub(super) mod text;
pub(super) mod timestamp;

use bson::Bson;

use super::{Arguments, Operator, Value, argument, is_given_null, is_null};
use crate::{DocumentError, calendar::Zone, compare::type_name};

/// The date in a value: a date, a timestamp or an ObjectId.
pub(super) fn date_of(value: &Bson) -> Option<i64> {
    match value {
        Bson::DateTime(date) => Some(date.timestamp_millis()),
        Bson::Timestamp(timestamp) => Some(i64::from(timestamp.time) * 1000),
        Bson::ObjectId(id) => Some(id.timestamp().timestamp_millis()),
        _ => None,
    }
}

/// As [`date_of`], with the general error code.
fn date(value: &Bson) -> Result<i64, DocumentError> {
    date_of(value).ok_or_else(|| {
        DocumentError::location(16006, format!("can't convert from BSON type {} to Date", type_name(value)))
    })
}

/// The time zone of an argument; UTC if omitted.
fn zone(value: &Value<'_>) -> Result<Zone, DocumentError> {
    match value.as_deref() {
        None => Ok(Zone::UTC),
        Some(Bson::String(name)) => Zone::parse(name),
        Some(other) => Err(DocumentError::location(
            40517,
            format!("timezone must evaluate to a string, found {}", type_name(other)),
        )),
    }
}

#[cfg(test)]
mod tests;
