//! Numbers of all four BSON types: comparison by exact value, and MongoDB's arithmetic.
//!
//! Invariants:
//! - Two numbers are equal if their values are, whatever their types: `1`, `1i64`, `1.0` and decimal `1.00` are equal,
//!   and `-0.0` is `0`. Comparison doesn't round, so integers past 2^53 and decimals of 34 digits stay distinct.
//! - All NaNs are equal, and lower than all other numbers (MongoDB's order).
//! - Results have the same bits on every member: exact or rounded as IEEE 754 defines, and NaN has one bit pattern
//!   ([`double()`]).
//!
//! | file | content |
//! | --- | --- |
//! | `compare` | the order |
//! | `arithmetic` | sums, products, quotients over all types |
//! | `decimal/` | Decimal128 |
//! | `sum`, `compensated_sum`, `decimal_sum`, `specials`, `deviation`, `covariance` | running values for accumulators |

mod arithmetic;
mod compare;
mod compensated_sum;
mod covariance;
mod decimal;
mod decimal_sum;
mod deviation;
mod integer;
mod specials;
mod sum;

pub(crate) use arithmetic::{
    add, add_widening, divide, multiply, multiply_widening, remainder, subtract_widening,
};
pub(crate) use compare::{compare_magnitude, compare_numbers};
pub(crate) use covariance::Covariance;
pub(crate) use decimal::{COEFFICIENT_END, Decimal, MAX_EXPONENT, MIN_EXPONENT, Rounding, Scientific};
pub(crate) use deviation::Deviation;
pub(crate) use sum::Sum;

use bson::Bson;

/// A number from a BSON value.
#[derive(Clone, Copy)]
pub(crate) enum Number {
    /// An int32 or int64.
    Int(i64),
    /// A double.
    Double(f64),
    /// A Decimal128.
    Decimal(Decimal),
}

impl Number {
    /// `value` as a number; None if it isn't numeric.
    pub(crate) fn of(value: &Bson) -> Option<Self> {
        match value {
            Bson::Int32(number) => Some(Self::Int(i64::from(*number))),
            Bson::Int64(number) => Some(Self::Int(*number)),
            Bson::Double(number) => Some(Self::Double(*number)),
            Bson::Decimal128(number) => Some(Self::Decimal(Decimal::from_bid(number.bytes()))),
            _ => None,
        }
    }

    /// Whether this is NaN.
    pub(crate) fn is_nan(self) -> bool {
        match self {
            Self::Int(_) => false,
            Self::Double(number) => number.is_nan(),
            Self::Decimal(number) => matches!(number, Decimal::NaN),
        }
    }

    /// Whether the value is zero, of either sign.
    pub(crate) fn is_zero(self) -> bool {
        match self {
            Self::Int(number) => number == 0,
            Self::Double(number) => number == 0.0,
            Self::Decimal(number) => matches!(number, Decimal::Finite { coefficient: 0, .. }),
        }
    }
    /// The nearest double.
    pub(crate) fn to_double(self) -> f64 {
        match self {
            Self::Int(number) => number as f64,
            Self::Double(number) => number,
            Self::Decimal(number) => number.to_double(),
        }
    }

    /// The operand for arithmetic with decimals: for a double, its first 15 digits.
    pub(crate) fn to_decimal(self) -> Decimal {
        match self {
            Self::Int(number) => Decimal::from_int(number),
            Self::Double(number) => Decimal::from_double_15_digits(number),
            Self::Decimal(number) => number,
        }
    }

    /// The value as an int64, if it is an integer in range.
    pub(crate) fn to_integer(self) -> Option<i64> {
        // 2^63, the first double past the range.
        const END: f64 = 9_223_372_036_854_775_808.0;
        match self {
            Self::Int(number) => Some(number),
            Self::Double(number) => {
                (number.trunc() == number && (-END..END).contains(&number)).then_some(number as i64)
            }
            Self::Decimal(number) => {
                let whole = number.round_to(0, Rounding::TowardZero);
                let is_whole = compare_numbers(self, Self::Decimal(whole)).is_eq();
                if is_whole { whole.to_i64() } else { None }
            }
        }
    }
}

/// An integer result: an int if it fits, otherwise a long.
pub fn int_or_long(value: i64) -> Bson {
    i32::try_from(value).map_or(Bson::Int64(value), Bson::Int32)
}

/// A double as a result: NaN gets one bit pattern, because processors differ in its sign.
pub(crate) fn double(value: f64) -> Bson {
    Bson::Double(if value.is_nan() { f64::from_bits(0x7FF8_0000_0000_0000) } else { value })
}

#[cfg(test)]
mod tests {
    use bson::Decimal128;

    use super::*;

    #[test]
    fn whole_numbers_of_every_type_are_integers() {
        let decimal = |text: &str| Bson::Decimal128(text.parse::<Decimal128>().unwrap());
        for (value, expected) in [
            (Bson::Int32(-3), Some(-3)),
            (Bson::Double(-3.0), Some(-3)),
            (Bson::Double(-0.0), Some(0)),
            (Bson::Double(2.5), None),
            (Bson::Double(f64::NAN), None),
            (Bson::Double(-(2f64.powi(63))), Some(i64::MIN)),
            (Bson::Double(2f64.powi(63)), None),
            (decimal("12E+2"), Some(1200)),
            (decimal("-12.00"), Some(-12)),
            (decimal("12.01"), None),
            (decimal("-9223372036854775808"), Some(i64::MIN)),
            (decimal("9223372036854775808"), None),
            (decimal("1E+6000"), None),
            (decimal("0E+6000"), Some(0)),
            (decimal("Infinity"), None),
            (decimal("NaN"), None),
        ] {
            assert_eq!(Number::of(&value).unwrap().to_integer(), expected, "{value}");
        }
    }
}
