//! Conversions to numbers.

use bson::{Bson, Decimal128};
use dashu_int::UBig;

use super::{Conversion, failure, is_null};
use crate::{
    DocumentError,
    number::{Decimal, Number, Rounding},
};

/// Parses the `base` of `$convert`; None for null.
pub(super) fn parse_base(value: &Bson) -> Result<Option<u32>, DocumentError> {
    if is_null(value) {
        return Ok(None);
    }
    match Number::of(value).and_then(Number::to_integer) {
        Some(base @ (2 | 8 | 10 | 16)) => Ok(Some(base as u32)),
        Some(_) => {
            Err(DocumentError::location(3_501_301, "In $convert, 'base' argument is not 2, 8, 10 or 16"))
        }
        None => Err(DocumentError::location(3_501_300, "In $convert, 'base' argument is not an integer")),
    }
}

impl Conversion {
    pub(super) fn to_int(&self, value: &Bson) -> Result<i32, DocumentError> {
        match value {
            Bson::DateTime(_) => return Err(self.unsupported(value)),
            // These eight bytes are a long, whatever its value.
            Bson::Binary(binary) if binary.bytes.len() == 8 => return Err(overflow()),
            // A double that is too great only by a fraction; a decimal loses the fraction before the comparison.
            Bson::Double(number) if *number < f64::from(i32::MIN) || *number > f64::from(i32::MAX) => {
                return Err(overflow());
            }
            _ => {}
        }
        i32::try_from(self.to_long(value)?).map_err(|_| overflow())
    }

    /// The value without its fraction.
    pub(super) fn to_long(&self, value: &Bson) -> Result<i64, DocumentError> {
        match value {
            Bson::Boolean(value) => return Ok(i64::from(*value)),
            Bson::DateTime(date) => return Ok(date.timestamp_millis()),
            Bson::String(text) => return self.parse_integer(text),
            Bson::Binary(binary) => return self.integer_of_bytes(&binary.bytes),
            _ => {}
        }
        let number = Number::of(value).ok_or_else(|| self.unsupported(value))?;
        let whole = match number {
            Number::Int(_) => number,
            Number::Double(number) => Number::Double(number.trunc()),
            Number::Decimal(number) => Number::Decimal(number.round_to(0, Rounding::TowardZero)),
        };
        whole.to_integer().ok_or_else(|| {
            if number.is_nan() { failure("Attempt to convert NaN value to integer type") } else { overflow() }
        })
    }

    pub(super) fn to_double(&self, value: &Bson) -> Result<f64, DocumentError> {
        match value {
            Bson::Boolean(_) | Bson::DateTime(_) => Ok(self.to_long(value)? as f64),
            Bson::String(text) if self.base.is_some() => Ok(self.parse_integer(text)? as f64),
            Bson::String(text) => {
                let number: f64 = text.parse().map_err(|_| malformed())?;
                let is_named = text.ends_with(|last: char| last.is_ascii_alphabetic());
                let is_lost = !self.rules.converts_underflow_to_zero() && number == 0.0 && has_value(text);
                if is_lost || (number.is_infinite() && !is_named) { Err(overflow()) } else { Ok(number) }
            }
            Bson::Binary(binary) => self.double_of_bytes(&binary.bytes),
            Bson::Decimal128(_) => {
                let Some(number @ Number::Decimal(decimal)) = Number::of(value) else {
                    return Err(self.unsupported(value));
                };
                let double = number.to_double();
                let has_overflowed = double.is_infinite() && !matches!(decimal, Decimal::Infinite { .. });
                let has_underflowed = double.abs() < f64::MIN_POSITIVE && !number.is_zero();
                if has_overflowed || has_underflowed { Err(overflow()) } else { Ok(double) }
            }
            _ => Number::of(value).map(Number::to_double).ok_or_else(|| self.unsupported(value)),
        }
    }

    pub(super) fn to_decimal(&self, value: &Bson) -> Result<Decimal128, DocumentError> {
        let decimal = match value {
            Bson::Boolean(_) | Bson::DateTime(_) => Decimal::from_int(self.to_long(value)?),
            Bson::String(text) if self.base.is_some() => Decimal::from_int(self.parse_integer(text)?),
            Bson::String(text) => {
                let decimal = parse_decimal(text)?;
                let is_zero = matches!(decimal, Decimal::Finite { coefficient: 0, .. });
                if !self.rules.converts_underflow_to_zero() && is_zero && has_value(text) {
                    return Err(overflow());
                }
                decimal
            }
            Bson::Decimal128(decimal) => return Ok(*decimal),
            _ => Number::of(value).map(Number::to_decimal).ok_or_else(|| self.unsupported(value))?,
        };
        Ok(decimal.to_bson())
    }

    fn parse_integer(&self, text: &str) -> Result<i64, DocumentError> {
        i64::from_str_radix(text, self.base.unwrap_or(10)).map_err(|error| match error.kind() {
            std::num::IntErrorKind::PosOverflow | std::num::IntErrorKind::NegOverflow => overflow(),
            _ => malformed(),
        })
    }
}

/// Whether a number in this notation is nonzero, however small.
fn has_value(text: &str) -> bool {
    let digits = text.split(['e', 'E']).next().unwrap_or_default();
    digits.bytes().any(|digit| matches!(digit, b'1'..=b'9'))
}

/// Parses a decimal, rounded to 34 digits.
fn parse_decimal(text: &str) -> Result<Decimal, DocumentError> {
    let negative = text.starts_with('-');
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    match unsigned.to_ascii_lowercase().as_str() {
        "nan" => return Ok(Decimal::NaN),
        "inf" | "infinity" => return Ok(Decimal::Infinite { negative }),
        _ => {}
    }
    let (digits, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((digits, exponent)) => (digits, parse_exponent(exponent)?),
        None => (unsigned, 0),
    };
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    if whole.len() + fraction.len() == 0 {
        return Err(malformed());
    }
    // More digits than a decimal keeps; the others only indicate a remainder.
    const READ: u32 = 38;
    let mut coefficient = 0u128;
    let mut read = 0;
    let mut unread = 0i64;
    let mut more = false;
    for digit in whole.bytes().chain(fraction.bytes()) {
        if !digit.is_ascii_digit() {
            return Err(malformed());
        }
        let digit = u128::from(digit - b'0');
        if read < READ {
            coefficient = coefficient * 10 + digit;
            read += u32::from(coefficient > 0);
        } else {
            unread += 1;
            more |= digit > 0;
        }
    }
    // Beyond these limits every number is zero or infinite.
    let exponent = (exponent + unread - fraction.len() as i64).clamp(-7000, 7000) as i32;
    match Decimal::nearest(negative, UBig::from(coefficient), exponent, more) {
        Decimal::Infinite { .. } => Err(overflow()),
        decimal => Ok(decimal),
    }
}

/// The exponent of a number, limited to the relevant range.
fn parse_exponent(text: &str) -> Result<i64, DocumentError> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return Err(malformed());
    }
    const FAR: i64 = 1 << 32;
    let exponent = digits.parse().unwrap_or(FAR).min(FAR);
    Ok(if text.starts_with('-') { -exponent } else { exponent })
}

pub(super) fn overflow() -> DocumentError {
    failure("Conversion would overflow target type")
}

fn malformed() -> DocumentError {
    failure("Failed to parse number: the string is not a number")
}
