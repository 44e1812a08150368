//! The parts of a date: `$year` and similar operators, `$dateToParts`, and its inverse `$dateFromParts`.

use bson::{Bson, doc};

use super::{Arguments, Operator, Value, argument, date, is_given_null, zone};
use crate::ErrorCode;
use crate::{DocumentError, calendar::Civil, compare::type_name, expression::form::Form, number::Number};

/// A date, or a date with a time zone.
const PART: Form = Form {
    names: &["date", "timezone"],
    required: &[("date", 40539)],
    unknown: 40535,
    no_document: None,
    fallbacks: &[],
};

const TO_PARTS: Form = Form {
    names: &["date", "timezone", "iso8601"],
    required: &[("date", 40522)],
    unknown: 40520,
    no_document: Some(40524),
    fallbacks: &[],
};

const FROM_PARTS: Form = Form {
    names: &[
        "year",
        "month",
        "day",
        "isoWeekYear",
        "isoWeek",
        "isoDayOfWeek",
        "hour",
        "minute",
        "second",
        "millisecond",
        "timezone",
    ],
    required: &[],
    unknown: 40518,
    no_document: Some(40519),
    fallbacks: &[],
};

/// Defines the operators that return one part as an int32.
macro_rules! part_operators {
    ($($name:literal => $part:expr;)+) => {
        [$(Operator {
            name: $name,
            arguments: Arguments::Form(&PART),
            apply: |values, _| {
                let part: fn(Civil) -> i64 = $part;
                Ok(civil(values)?.map(|civil| Bson::Int32(part(civil) as i32)))
            },
        },)+
        Operator {
            name: "$isoWeekYear",
            arguments: Arguments::Form(&PART),
            apply: |values, _| Ok(civil(values)?.map(|civil| Bson::Int64(civil.iso_week().0))),
        },
        Operator {
            name: "$dateToParts",
            arguments: Arguments::Form(&TO_PARTS),
            apply: |values, _| to_parts(values),
        },
        Operator {
            name: "$dateFromParts",
            arguments: Arguments::Form(&FROM_PARTS),
            apply: |values, _| from_parts(values),
        }]
    };
}

/// The operators of this family.
pub(in super::super) const OPERATORS: &[Operator] = &part_operators! {
    "$year" => |civil| civil.date().0;
    "$month" => |civil| civil.date().1;
    "$dayOfMonth" => |civil| civil.date().2;
    "$dayOfWeek" => |civil| civil.weekday() + 1;
    "$dayOfYear" => Civil::day_of_year;
    "$hour" => Civil::hour;
    "$isoDayOfWeek" => Civil::iso_weekday;
    "$isoWeek" => |civil| civil.iso_week().1;
    "$millisecond" => Civil::millisecond;
    "$minute" => Civil::minute;
    "$second" => Civil::second;
    "$week" => Civil::week;
};

/// The local time at the date of the first argument in the zone of the second; None if one of them is null.
fn civil(values: &[Value<'_>]) -> Result<Option<Civil>, DocumentError> {
    if values.iter().any(is_given_null) {
        return Ok(None);
    }
    let date = date(argument(values, 0))?;
    Ok(Some(zone(&values[1])?.civil(date)))
}

fn to_parts(values: &[Value<'_>]) -> Result<Option<Bson>, DocumentError> {
    // An invalid zone or form is an error even without a date.
    if is_given_null(&values[1]) {
        return Ok(None);
    }
    let zone = zone(&values[1])?;
    let is_iso = match values[2].as_deref() {
        None => false,
        Some(Bson::Boolean(is_iso)) => *is_iso,
        Some(Bson::Null | Bson::Undefined) => return Ok(None),
        Some(other) => {
            return Err(DocumentError::location(
                40521,
                format!("iso8601 must evaluate to a bool, found {}", type_name(other)),
            ));
        }
    };
    if is_given_null(&values[0]) {
        return Ok(None);
    }
    let civil = zone.civil(date(argument(values, 0))?);
    let int = |number: i64| Bson::Int32(number as i32);
    let (year, month, day) = civil.date();
    let mut parts = if is_iso {
        let (year, week) = civil.iso_week();
        doc! {"isoWeekYear": int(year), "isoWeek": int(week), "isoDayOfWeek": int(civil.iso_weekday())}
    } else {
        doc! {"year": int(year), "month": int(month), "day": int(day)}
    };
    parts.extend(doc! {
        "hour": int(civil.hour()),
        "minute": int(civil.minute()),
        "second": int(civil.second()),
        "millisecond": int(civil.millisecond()),
    });
    Ok(Some(parts.into()))
}

fn from_parts(values: &[Value<'_>]) -> Result<Option<Bson>, DocumentError> {
    let is_given = |range: std::ops::Range<usize>| values[range].iter().any(Option::is_some);
    let refuse = |code, text: &str| Err(DocumentError::location(code, format!("$dateFromParts {text}")));
    match (values[0].is_some(), values[3].is_some()) {
        (true, _) if is_given(3..6) => {
            return refuse(40489, "does not allow mixing natural dates with ISO dates");
        }
        (_, true) if is_given(0..3) => {
            return refuse(40525, "does not allow mixing ISO dates with natural dates");
        }
        (false, false) => return refuse(40516, "requires either 'year' or 'isoWeekYear' to be present"),
        _ => {}
    }
    if values.iter().any(is_given_null) {
        return Ok(None);
    }
    let day = if values[0].is_some() {
        Civil::from_date(year(values, 0, 40523)?, small(values, 1, 1)?, small(values, 2, 1)?)
    } else {
        Civil::from_iso_week(year(values, 3, 31095)?, small(values, 4, 1)?, small(values, 5, 1)?)
    };
    let minutes = small(values, 6, 0)? * 60 + small(values, 7, 0)?;
    let seconds = integer(values, 8, 0)?;
    let millis = integer(values, 9, 0)?;
    let zone = zone(&values[10])?;
    // MongoDB computes in microseconds, which limits the range.
    const LAST: i64 = i64::MAX / 1000;
    seconds
        .checked_mul(1000)
        .filter(|_| (-LAST..=LAST).contains(&millis))
        .and_then(|seconds| seconds.checked_add(millis + minutes * 60_000))
        .filter(|millis| (-LAST..=LAST).contains(millis))
        .and_then(|millis| zone.date(Civil::new(day.days, millis)))
        .map(|date| Some(bson::DateTime::from_millis(date).into()))
        .ok_or_else(|| {
            DocumentError::new(ErrorCode::DurationOverflow,
                "$dateFromParts: Overflow casting from a lower-precision duration to a higher-precision duration",
            )
        })
}

/// An integer of any number type, or the default for an omitted one.
fn integer(values: &[Value<'_>], index: usize, default: i64) -> Result<i64, DocumentError> {
    let Some(value) = values[index].as_deref() else { return Ok(default) };
    Number::of(value).and_then(Number::to_integer).ok_or_else(|| {
        let name = FROM_PARTS.names[index];
        DocumentError::location(
            40515,
            format!("'{name}' must evaluate to an integer, found {}", type_name(value)),
        )
    })
}

fn year(values: &[Value<'_>], index: usize, code: i32) -> Result<i64, DocumentError> {
    let year = integer(values, index, 0)?;
    if (1..=9999).contains(&year) {
        return Ok(year);
    }
    let name = FROM_PARTS.names[index];
    Err(DocumentError::location(code, format!("'{name}' must evaluate to an integer in the range 1 to 9999")))
}

/// A part that may be out of its usual range and then carries over.
fn small(values: &[Value<'_>], index: usize, default: i64) -> Result<i64, DocumentError> {
    let part = integer(values, index, default)?;
    if i16::try_from(part).is_ok() {
        return Ok(part);
    }
    let name = FROM_PARTS.names[index];
    Err(DocumentError::location(
        31034,
        format!("'{name}' must evaluate to a value in the range [-32768, 32767]"),
    ))
}
