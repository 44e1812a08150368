//! `$ceil`, `$floor`, `$round`, `$trunc`.

use bson::Bson;

use super::{Arguments, Operator, Value, arithmetic::not_numeric};
use crate::{
    DocumentError,
    expression::value::{int32, is_nullish, number, type_of},
    number::{Decimal, Number, Rounding, double},
};

/// The operators of this family.
pub(super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$ceil",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| to_whole("$ceil", &values[0], f64::ceil, Rounding::Up),
    },
    Operator {
        name: "$floor",
        arguments: Arguments::Listed(1, 1),
        apply: |values, _| to_whole("$floor", &values[0], f64::floor, Rounding::Down),
    },
    Operator {
        name: "$round",
        arguments: Arguments::Listed(1, 2),
        apply: |values, _| to_place("$round", values, Rounding::HalfEven),
    },
    Operator {
        name: "$trunc",
        arguments: Arguments::Listed(1, 2),
        apply: |values, _| to_place("$trunc", values, Rounding::TowardZero),
    },
];

/// The number of decimal places to round to; negative for places before the decimal point.
const PLACES: std::ops::RangeInclusive<i32> = -20..=100;

fn to_whole(
    name: &str,
    value: &Value<'_>,
    doubles: fn(f64) -> f64,
    rounding: Rounding,
) -> Result<Option<Bson>, DocumentError> {
    if is_nullish(value) {
        return Ok(Some(Bson::Null));
    }
    Ok(match number(value) {
        Some(Number::Double(value)) => Some(double(doubles(value))),
        Some(Number::Decimal(value)) => Some(Bson::Decimal128(value.round_to(0, rounding).to_bson())),
        Some(Number::Int(_)) => value.as_deref().cloned(),
        None => return Err(not_numeric(name, value)),
    })
}

fn to_place(name: &str, values: &[Value<'_>], rounding: Rounding) -> Result<Option<Bson>, DocumentError> {
    let value = &values[0];
    if is_nullish(value) {
        return Ok(Some(Bson::Null));
    }
    let Some(number) = number(value) else {
        return Err(DocumentError::location(
            51081,
            format!("{name} only supports numeric types, not {}", type_of(value)),
        ));
    };
    let place = match values.get(1) {
        Some(place) if is_nullish(place) => return Ok(Some(Bson::Null)),
        Some(place) => int32(place).ok_or_else(|| {
            let code = if self::number(place).is_some() { 51082 } else { 16004 };
            DocumentError::location(code, format!("precision argument to {name} must be an integral value"))
        })?,
        None => 0,
    };
    if !PLACES.contains(&place) {
        return Err(DocumentError::location(
            51083,
            format!("cannot apply {name} with this precision value: it must be in [-20, 100]"),
        ));
    }
    Ok(Some(match number {
        Number::Decimal(number) => Bson::Decimal128(number.round_to(-place, rounding).to_bson()),
        // A double is rounded by its exact value: 2.675 is slightly less, and becomes 2.67.
        Number::Double(number) => {
            double(Decimal::from_double_34_digits(number).round_to(-place, rounding).to_double())
        }
        Number::Int(_) if place >= 0 => return Ok(value.as_deref().cloned()),
        Number::Int(number) => {
            let rounded = Decimal::from_int(number).round_to(-place, rounding).to_i64().ok_or_else(|| {
                DocumentError::location(51080, format!("the result of {name} does not fit a 64-bit integer"))
            })?;
            match (value.as_deref(), i32::try_from(rounded)) {
                (Some(Bson::Int32(_)), Ok(rounded)) => Bson::Int32(rounded),
                _ => Bson::Int64(rounded),
            }
        }
    }))
}
