//! `$abs`, `$add`, `$divide`, `$mod`, `$multiply`, `$subtract`. A date counts as its milliseconds.

use bson::{Bson, DateTime};

use super::{Arguments, Operator, Value};
use crate::{
    DocumentError,
    expression::value::{is_nullish, number, type_of},
    number::{
        Number, Rounding, add_widening, divide, double, multiply_widening, remainder, subtract_widening,
    },
};

/// The operators of this family.
pub(super) const OPERATORS: &[Operator] = &[
    Operator { name: "$abs", arguments: Arguments::Listed(1, 1), apply: |values, _| absolute(&values[0]) },
    Operator { name: "$add", arguments: Arguments::Listed(0, usize::MAX), apply: |values, _| add(values) },
    Operator {
        name: "$divide",
        arguments: Arguments::Listed(2, 2),
        apply: |values, _| quotient(&values[0], &values[1]),
    },
    Operator {
        name: "$mod",
        arguments: Arguments::Listed(2, 2),
        apply: |values, _| modulo(&values[0], &values[1]),
    },
    Operator {
        name: "$multiply",
        arguments: Arguments::Listed(0, usize::MAX),
        apply: |values, _| multiply(values),
    },
    Operator {
        name: "$subtract",
        arguments: Arguments::Listed(2, 2),
        apply: |values, _| subtract(&values[0], &values[1]),
    },
];

fn absolute(value: &Value<'_>) -> Result<Option<Bson>, DocumentError> {
    let result = match value.as_deref() {
        _ if is_nullish(value) => Bson::Null,
        Some(Bson::Int32(value)) => match value.checked_abs() {
            Some(value) => Bson::Int32(value),
            None => Bson::Int64(i64::from(*value).abs()),
        },
        Some(Bson::Int64(value)) => Bson::Int64(value.checked_abs().ok_or_else(|| {
            DocumentError::location(
                28680,
                "can't take $abs of the lowest 64-bit integer: the result does not fit",
            )
        })?),
        Some(Bson::Double(value)) => double(value.abs()),
        _ => match number(value) {
            Some(Number::Decimal(value)) if value.is_negative() => Bson::Decimal128(value.negate().to_bson()),
            Some(Number::Decimal(value)) => Bson::Decimal128(value.to_bson()),
            _ => return Err(not_numeric("$abs", value)),
        },
    };
    Ok(Some(result))
}

/// The error of all operators with one number.
pub(super) fn not_numeric(operator: &str, value: &Value<'_>) -> DocumentError {
    DocumentError::location(28765, format!("{operator} only supports numeric types, not {}", type_of(value)))
}

fn add(values: &[Value<'_>]) -> Result<Option<Bson>, DocumentError> {
    let mut total = Bson::Int32(0);
    let mut date: Option<i64> = None;
    for value in values {
        match value.as_deref() {
            _ if is_nullish(value) => return Ok(Some(Bson::Null)),
            Some(Bson::DateTime(_)) if date.is_some() => {
                return Err(DocumentError::location(16612, "only one date allowed in an $add expression"));
            }
            Some(Bson::DateTime(value)) => {
                date = Some(shift(value.timestamp_millis(), &total, i64::checked_add)?);
            }
            Some(value) if Number::of(value).is_some() => match date {
                Some(millis) => date = Some(shift(millis, value, i64::checked_add)?),
                None => total = add_widening(&total, value).unwrap_or(Bson::Null),
            },
            _ => {
                return Err(DocumentError::type_mismatch(format!(
                    "$add only supports numeric or date types, not {}",
                    type_of(value)
                )));
            }
        }
    }
    Ok(Some(match date {
        Some(millis) => DateTime::from_millis(millis).into(),
        None => narrow(total, values),
    }))
}

fn multiply(values: &[Value<'_>]) -> Result<Option<Bson>, DocumentError> {
    let mut product = Bson::Int32(1);
    for value in values {
        if is_nullish(value) {
            return Ok(Some(Bson::Null));
        }
        product = value.as_deref().and_then(|value| multiply_widening(&product, value)).ok_or_else(|| {
            DocumentError::type_mismatch(format!(
                "$multiply only supports numeric types, not {}",
                type_of(value)
            ))
        })?;
    }
    Ok(Some(narrow(product, values)))
}

/// A result from int32s that fits an int32 is one, whatever the intermediate values.
fn narrow(result: Bson, values: &[Value<'_>]) -> Bson {
    match result {
        Bson::Int64(long) if !values.iter().any(|value| matches!(value.as_deref(), Some(Bson::Int64(_)))) => {
            i32::try_from(long).map_or(result, Bson::Int32)
        }
        result => result,
    }
}

fn subtract(a: &Value<'_>, b: &Value<'_>) -> Result<Option<Bson>, DocumentError> {
    if is_nullish(a) || is_nullish(b) {
        return Ok(Some(Bson::Null));
    }
    let difference = match (a.as_deref(), b.as_deref()) {
        (Some(Bson::DateTime(a)), Some(Bson::DateTime(b))) => a
            .timestamp_millis()
            .checked_sub(b.timestamp_millis())
            .map(Bson::Int64)
            .ok_or_else(date_overflow)?,
        (Some(Bson::DateTime(a)), Some(b)) if Number::of(b).is_some() => {
            DateTime::from_millis(shift(a.timestamp_millis(), b, i64::checked_sub)?).into()
        }
        (Some(a_value), Some(b_value)) => subtract_widening(a_value, b_value).ok_or_else(|| {
            DocumentError::type_mismatch(format!("can't $subtract {} from {}", type_of(b), type_of(a)))
        })?,
        _ => Bson::Null,
    };
    Ok(Some(difference))
}

/// Adds milliseconds to a date, rounded to an integer.
fn shift(millis: i64, by: &Bson, operation: fn(i64, i64) -> Option<i64>) -> Result<i64, DocumentError> {
    let whole = match Number::of(by) {
        Some(Number::Double(value)) => Number::Double(value.round()).to_integer(),
        Some(Number::Decimal(value)) => value.round_to(0, Rounding::HalfEven).to_i64(),
        Some(Number::Int(value)) => Some(value),
        None => None,
    };
    whole.and_then(|whole| operation(millis, whole)).ok_or_else(date_overflow)
}

fn date_overflow() -> DocumentError {
    DocumentError::overflow("date overflow: the result is out of range")
}

fn quotient(a: &Value<'_>, b: &Value<'_>) -> Result<Option<Bson>, DocumentError> {
    match (number(a), number(b)) {
        (Some(_), Some(divisor)) if divisor.is_zero() => {
            Err(DocumentError::bad_value("can't $divide by zero"))
        }
        (Some(_), Some(_)) => Ok(a.as_deref().zip(b.as_deref()).and_then(|(a, b)| divide(a, b))),
        _ if is_nullish(a) || is_nullish(b) => Ok(Some(Bson::Null)),
        _ => Err(DocumentError::type_mismatch(format!(
            "$divide only supports numeric types, not {} and {}",
            type_of(a),
            type_of(b)
        ))),
    }
}

fn modulo(a: &Value<'_>, b: &Value<'_>) -> Result<Option<Bson>, DocumentError> {
    match (number(a), number(b)) {
        (Some(dividend), Some(divisor)) if divisor.is_zero() => {
            let in_decimals = matches!(dividend, Number::Decimal(_)) || matches!(divisor, Number::Decimal(_));
            Err(DocumentError::location(if in_decimals { 5_733_415 } else { 16610 }, "can't $mod by zero"))
        }
        (Some(_), Some(_)) => Ok(a.as_deref().zip(b.as_deref()).and_then(|(a, b)| remainder(a, b))),
        _ if is_nullish(a) || is_nullish(b) => Ok(Some(Bson::Null)),
        _ => Err(DocumentError::location(
            16611,
            format!("$mod only supports numeric types, not {} and {}", type_of(a), type_of(b)),
        )),
    }
}
