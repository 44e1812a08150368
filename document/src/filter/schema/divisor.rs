//! `multipleOf`, computed in decimals: 0.3 is a multiple of 0.1, since a double is taken as the 15 digits that it
//! displays.

use crate::number::{Decimal, Number};

/// The required divisor of values; positive or NaN.
#[derive(Clone, Copy)]
pub(super) struct Divisor(Decimal);

impl Divisor {
    /// None for zero and negative numbers.
    pub(super) fn new(number: Number) -> Option<Self> {
        match decimal(number) {
            Decimal::Finite { coefficient: 0, .. }
            | Decimal::Finite { negative: true, .. }
            | Decimal::Infinite { negative: true } => None,
            divisor => Some(Self(divisor)),
        }
    }

    /// Whether `number` is a multiple of it.
    pub(super) fn divides(self, number: Number) -> bool {
        let (coefficient, exponent) = match decimal(number) {
            Decimal::Finite { coefficient, exponent, .. } => (coefficient, exponent),
            Decimal::NaN | Decimal::Infinite { .. } => return false,
        };
        let (unit, unit_exponent) = match self.0 {
            Decimal::Finite { coefficient, exponent, .. } => (coefficient, exponent),
            // The remainder is the number itself.
            Decimal::Infinite { .. } => return coefficient == 0,
            Decimal::NaN => return false,
        };
        if exponent < unit_exponent {
            // A coefficient is below 10^34, so it is no multiple of a unit that doesn't fit.
            let scale = 10u128.checked_pow(exponent.abs_diff(unit_exponent));
            return coefficient == 0
                || scale
                    .and_then(|scale| unit.checked_mul(scale))
                    .is_some_and(|unit| coefficient % unit == 0);
        }
        // Long division by digits; a remainder is below 2^113, so ten times it fits.
        let mut remainder = coefficient % unit;
        for _ in 0..exponent.abs_diff(unit_exponent) {
            if remainder == 0 {
                break;
            }
            remainder = remainder * 10 % unit;
        }
        remainder == 0
    }
}

fn decimal(number: Number) -> Decimal {
    match number {
        Number::Int(number) => Decimal::from_int(number),
        Number::Double(number) => Decimal::from_double_15_digits(number),
        Number::Decimal(number) => number,
    }
}

#[cfg(test)]
mod tests {
    use bson::Bson;

    use super::*;

    #[test]
    fn multiples_are_exact() {
        let decimal = |text: &str| Bson::Decimal128(text.parse().unwrap());
        for (value, divisor, expected) in [
            (Bson::Int32(6), Bson::Int32(3), true),
            (Bson::Int32(-6), Bson::Int32(4), false),
            (Bson::Double(0.3), Bson::Double(0.1), true),
            (Bson::Double(0.35), Bson::Double(0.1), false),
            (Bson::Int64(i64::MAX), Bson::Int32(7), true),
            (Bson::Int64(i64::MAX - 1), Bson::Int32(7), false),
            (decimal("1E+6000"), Bson::Int32(8), true),
            (decimal("1E+6000"), Bson::Int32(3), false),
            (decimal("1E-6000"), Bson::Int32(1), false),
            (decimal("0E-6000"), Bson::Int32(1), true),
            (decimal("3.00"), Bson::Double(1.5), true),
            (Bson::Int32(0), Bson::Double(f64::INFINITY), true),
            (Bson::Int32(1), Bson::Double(f64::INFINITY), false),
            (Bson::Double(f64::NAN), Bson::Int32(1), false),
            (Bson::Int32(1), Bson::Double(f64::NAN), false),
        ] {
            let number = |value| Number::of(value).unwrap();
            let divides = Divisor::new(number(&divisor)).unwrap().divides(number(&value));
            assert_eq!(divides, expected, "{value} by {divisor}");
        }
        for value in [Bson::Int32(0), Bson::Int32(-1), Bson::Double(f64::NEG_INFINITY), decimal("-0.1")] {
            assert!(Divisor::new(Number::of(&value).unwrap()).is_none(), "{value}");
        }
    }
}
