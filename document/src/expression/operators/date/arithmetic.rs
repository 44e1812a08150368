//! `$dateAdd`, `$dateSubtract`, `$dateDiff`, `$dateTrunc`.

use bson::{Bson, DateTime};

use super::{Arguments, Operator, Value, argument, date_of, is_given_null, zone};
use crate::ErrorCode;
use crate::Rules;
use crate::{
    DocumentError,
    calendar::{Unit, parse_weekday},
    compare::type_name,
    expression::form::Form,
    number::Number,
};

const ADD: Form = Form {
    names: &["startDate", "unit", "amount", "timezone"],
    required: &[("startDate", 5_166_402), ("unit", 5_166_402), ("amount", 5_166_402)],
    unknown: 5_166_401,
    no_document: Some(5_166_400),
    fallbacks: &[],
};

const DIFFERENCE: Form = Form {
    names: &["startDate", "endDate", "unit", "timezone", "startOfWeek"],
    required: &[("startDate", 5_166_303), ("endDate", 5_166_304), ("unit", 5_166_305)],
    unknown: 5_166_302,
    no_document: Some(5_166_301),
    fallbacks: &[],
};

const TRUNCATE: Form = Form {
    names: &["date", "unit", "binSize", "timezone", "startOfWeek"],
    required: &[("date", 5_439_009), ("unit", 5_439_010)],
    unknown: 5_439_008,
    no_document: Some(5_439_007),
    fallbacks: &[],
};

/// The operators of this family.
pub(in super::super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$dateAdd",
        arguments: Arguments::Form(&ADD),
        apply: |values, meter| add(values, "$dateAdd", 1, meter.rules()),
    },
    Operator {
        name: "$dateSubtract",
        arguments: Arguments::Form(&ADD),
        apply: |values, meter| add(values, "$dateSubtract", -1, meter.rules()),
    },
    Operator {
        name: "$dateDiff",
        arguments: Arguments::Form(&DIFFERENCE),
        apply: |values, _| difference(values),
    },
    Operator {
        name: "$dateTrunc",
        arguments: Arguments::Form(&TRUNCATE),
        apply: |values, _| truncate(values),
    },
];

/// The date in an argument, with the operator's own error for other types.
fn date(value: &Bson, name: &str, code: i32) -> Result<i64, DocumentError> {
    date_of(value).ok_or_else(|| {
        DocumentError::location(
            code,
            format!("{name} requires a date, a timestamp or an objectId, found {}", type_name(value)),
        )
    })
}

/// Adds an amount of units, multiplied by `sign`.
fn add(values: &[Value<'_>], name: &str, sign: i64, rules: Rules) -> Result<Option<Bson>, DocumentError> {
    if values.iter().any(is_given_null) {
        return Ok(None);
    }
    let unit = match argument(values, 1) {
        Bson::String(unit) => Unit::parse(unit).ok_or_else(|| {
            DocumentError::failed_to_parse(format!("unknown time unit value of {name}; {UNITS}"))
        })?,
        other => {
            return Err(DocumentError::location(
                5_439_013,
                format!("{name} expects string defining the time unit, found {}", type_name(other)),
            ));
        }
    };
    let amount = Number::of(argument(values, 2)).and_then(Number::to_integer).ok_or_else(|| {
        DocumentError::location(5_166_405, format!("{name} expects integer amount of time units"))
    })?;
    let zone = zone(&values[3])?;
    let start = date(argument(values, 0), name, 5_166_403)?;
    let refuse = |code| DocumentError::location(code, format!("invalid {name} 'amount' parameter value"));
    let amount = amount.checked_mul(sign).ok_or_else(|| refuse(6_045_000))?;
    if !unit.may_lie_between_dates(amount) {
        return Err(refuse(5_976_500));
    }
    unit.add(start, amount, &zone, rules).map(|date| Some(DateTime::from_millis(date).into())).ok_or_else(
        || {
            let message = format!("{name} overflowed: the result is out of range");
            match unit {
                Unit::Millisecond => DocumentError::new(ErrorCode::DurationOverflow, message),
                _ => DocumentError::location(5_166_406, message),
            }
        },
    )
}

/// The parts of error messages about a unit.
const UNITS: &str = "use year, quarter, month, week, day, hour, minute, second or millisecond";

/// The unit of an argument of `$dateDiff` or `$dateTrunc`.
fn unit(value: &Bson, name: &str) -> Result<Unit, DocumentError> {
    let Bson::String(unit) = value else {
        return Err(DocumentError::location(
            5_439_013,
            format!("{name} requires 'unit' to be a string, but got {}", type_name(value)),
        ));
    };
    Unit::parse(unit).ok_or_else(|| {
        DocumentError::failed_to_parse(format!(
            "{name} parameter 'unit' value cannot be recognized as a time unit; {UNITS}"
        ))
    })
}

/// The first day of the week as a number; Sunday by default.
fn start_of_week(value: &Value<'_>, name: &str) -> Result<i64, DocumentError> {
    match value.as_deref() {
        None => Ok(0),
        Some(Bson::String(day)) => parse_weekday(day).ok_or_else(|| {
            DocumentError::location(
                5_439_016,
                format!(
                    "{name} parameter 'startOfWeek' value cannot be recognized as a day of a week, such as monday"
                ),
            )
        }),
        Some(other) => Err(DocumentError::location(
            5_439_015,
            format!("{name} requires 'startOfWeek' to be a string, but got {}", type_name(other)),
        )),
    }
}

fn difference(values: &[Value<'_>]) -> Result<Option<Bson>, DocumentError> {
    const NAME: &str = "$dateDiff";
    if values[..4].iter().any(is_given_null) {
        return Ok(None);
    }
    let unit = unit(argument(values, 2), NAME)?;
    // Other units ignore the first day of the week.
    let has_weeks = unit == Unit::Week;
    if has_weeks && is_given_null(&values[4]) {
        return Ok(None);
    }
    let first_day = if has_weeks { start_of_week(&values[4], NAME)? } else { 0 };
    let zone = zone(&values[3])?;
    let start = date(argument(values, 0), NAME, 5_166_307)?;
    let end = date(argument(values, 1), NAME, 5_166_307)?;
    unit.difference(start, end, &zone, first_day)
        .map(|count| Some(Bson::Int64(count)))
        .ok_or_else(|| DocumentError::location(5_166_308, "$dateDiff overflowed"))
}

fn truncate(values: &[Value<'_>]) -> Result<Option<Bson>, DocumentError> {
    const NAME: &str = "$dateTrunc";
    if values[..4].iter().any(is_given_null) {
        return Ok(None);
    }
    let unit = unit(argument(values, 1), NAME)?;
    let has_weeks = unit == Unit::Week;
    if has_weeks && is_given_null(&values[4]) {
        return Ok(None);
    }
    let size = match values[2].as_deref() {
        None => 1,
        Some(value) => Number::of(value).and_then(Number::to_integer).ok_or_else(|| {
            DocumentError::location(
                5_439_017,
                format!("{NAME} requires 'binSize' to be a 64-bit integer, but got {}", type_name(value)),
            )
        })?,
    };
    if size <= 0 {
        return Err(DocumentError::location(
            5_439_018,
            format!("{NAME} requires 'binSize' to be greater than 0"),
        ));
    }
    let zone = zone(&values[3])?;
    let first_day = if has_weeks { start_of_week(&values[4], NAME)? } else { 0 };
    let date = date(argument(values, 0), NAME, 5_166_307)?;
    unit.truncate(date, size, &zone, first_day)
        .map(|date| Some(DateTime::from_millis(date).into()))
        .ok_or_else(|| {
            let code = match unit {
                Unit::Hour | Unit::Minute | Unit::Second | Unit::Millisecond => 5_439_002,
                _ if size > 100_000_000_000 => 5_439_006,
                _ => 5_976_500,
            };
            DocumentError::location(code, "dateTrunc overflowed: the start of the bin is out of range")
        })
}
