//! Units of time for ranges and steps of dates.

use bson::DateTime;

use crate::Rules;
use crate::{
    DocumentError,
    calendar::{Unit, Zone},
};

/// Parses the name of a unit.
///
/// # Errors
///
/// `FailedToParse` for other names.
pub(super) fn parse_unit(name: &str) -> Result<Unit, DocumentError> {
    Unit::parse(name)
        .ok_or_else(|| DocumentError::failed_to_parse(format!("unknown time unit value: {name}")))
}

/// Adds `amount` units to `date`, in UTC.
///
/// # Errors
///
/// `Overflow` if out of range.
pub(super) fn add(date: DateTime, amount: i64, unit: Unit) -> Result<DateTime, DocumentError> {
    unit.add(date.timestamp_millis(), amount, &Zone::UTC, Rules::default())
        .map(DateTime::from_millis)
        .ok_or_else(|| DocumentError::overflow("a date in a range is out of range"))
}

/// The milliseconds of a unit; `None` for months and multiples of them, which vary in length.
pub(super) fn millis(unit: Unit) -> Option<i64> {
    let fixed = !matches!(unit, Unit::Month | Unit::Quarter | Unit::Year);
    fixed.then(|| unit.add(0, 1, &Zone::UTC, Rules::default())).flatten()
}
