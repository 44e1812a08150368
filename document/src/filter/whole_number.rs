//! Numbers that operators treat as integers: their arguments, and the values for `$mod`.

use bson::Bson;

use crate::{
    DocumentError,
    number::{Number, Rounding},
};

/// `number` truncated to an integer. None if it isn't finite or doesn't fit.
pub(super) fn truncate(number: Number) -> Option<i64> {
    match number {
        Number::Int(number) => Some(number),
        Number::Double(number) => Number::Double(number.trunc()).to_integer(),
        Number::Decimal(number) => number.round_to(0, Rounding::TowardZero).to_i64(),
    }
}

/// Parses an integer argument.
///
/// # Errors
///
/// `FailedToParse` for anything else.
pub(super) fn parse(name: &str, argument: &Bson) -> Result<i64, DocumentError> {
    let refuse = |reason| Err(DocumentError::failed_to_parse(format!("{reason}: {name}")));
    let Some(number) = Number::of(argument) else { return refuse("Expected a number in") };
    match number.to_integer() {
        Some(number) => Ok(number),
        None if number.is_nan() => refuse("Expected an integer, but found NaN in"),
        None if truncate(number).is_none() => refuse("Cannot represent as a 64-bit integer"),
        None => refuse("Expected an integer"),
    }
}

/// Parses a non-negative integer argument.
///
/// # Errors
///
/// As [`parse`].
pub(super) fn parse_natural(name: &str, argument: &Bson) -> Result<u64, DocumentError> {
    u64::try_from(parse(name, argument)?)
        .map_err(|_| DocumentError::failed_to_parse(format!("Expected a non-negative number in: {name}")))
}

/// Parses a count of elements or bits: a non-negative 32-bit integer.
///
/// # Errors
///
/// As [`parse`].
pub(super) fn parse_count(name: &str, argument: &Bson) -> Result<u32, DocumentError> {
    match i32::try_from(parse_natural(name, argument)?) {
        Ok(count) => Ok(count.cast_unsigned()),
        Err(_) => {
            Err(DocumentError::failed_to_parse(format!("Cannot represent as a 32-bit integer: {name}")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decimal(text: &str) -> Bson {
        Bson::Decimal128(text.parse().unwrap())
    }

    #[test]
    fn whole_parts() {
        for (value, truncated) in [
            (Bson::Int32(-7), Some(-7)),
            (Bson::Int64(i64::MIN), Some(i64::MIN)),
            (Bson::Double(-2.9), Some(-2)),
            (Bson::Double(-0.0), Some(0)),
            (Bson::Double(-9_223_372_036_854_775_808.0), Some(i64::MIN)),
            (Bson::Double(9_223_372_036_854_775_808.0), None),
            (Bson::Double(f64::NAN), None),
            (Bson::Double(f64::INFINITY), None),
            (decimal("12E2"), Some(1200)),
            (decimal("-1.50"), Some(-1)),
            (decimal("2.00"), Some(2)),
            (decimal("0E+6000"), Some(0)),
            (decimal("1E-6000"), Some(0)),
            (decimal("1E+19"), None),
            (decimal("1E+6000"), None),
            (decimal("-9223372036854775808"), Some(i64::MIN)),
            (decimal("9223372036854775808"), None),
            (decimal("NaN"), None),
            (decimal("Infinity"), None),
        ] {
            assert_eq!(truncate(Number::of(&value).unwrap()), truncated, "{value}");
        }
    }
}
