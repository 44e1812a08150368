//! Converts numbers of all types to integers, for arguments that are counts.

use super::{Decimal, Number, Rounding};

impl Number {
    /// Truncated to an integer; saturates at the limits of an int64, and 0 for NaN.
    pub(crate) fn truncated(self) -> i64 {
        match self {
            Self::Int(number) => number,
            Self::Double(number) => number as i64,
            Self::Decimal(Decimal::NaN) => 0,
            Self::Decimal(number) => {
                let end = if number.is_negative() { i64::MIN } else { i64::MAX };
                number.round_to(0, Rounding::TowardZero).to_i64().unwrap_or(end)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bson::Bson;

    use super::*;

    #[test]
    fn truncated() {
        let decimal = |text: &str| Bson::Decimal128(text.parse().unwrap());
        for (value, truncated) in [
            (Bson::Int32(-3), -3),
            (Bson::Double(-2.7), -2),
            (Bson::Double(f64::NAN), 0),
            (Bson::Double(f64::INFINITY), i64::MAX),
            (decimal("1.20E+1"), 12),
            (decimal("-12.5"), -12),
            (decimal("1E+6000"), i64::MAX),
            (decimal("-1E+30"), i64::MIN),
            (decimal("1E-6000"), 0),
            (decimal("0E+6000"), 0),
            (decimal("-9223372036854775808"), i64::MIN),
            (decimal("NaN"), 0),
            (decimal("-Infinity"), i64::MIN),
        ] {
            assert_eq!(Number::of(&value).unwrap().truncated(), truncated, "{value}");
        }
    }
}
