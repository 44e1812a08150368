//! Converts Decimal128 from and to its 128 bits: IEEE 754-2008 section 3.5.2, binary integer decimal encoding, in the
//! little-endian order of BSON.
//!
//! Invariant: a coefficient is below 10^34 and an exponent within [-6176, 6111]. Other bits are non-canonical and mean
//! zero (IEEE 754-2008 3.5.2, as in Intel's library and MongoDB).

mod arithmetic;
mod functions;
mod rounding;

use bson::Decimal128;

pub(super) use arithmetic::power_of_ten;
pub(crate) use rounding::Rounding;

/// Digits of the coefficient.
pub(crate) const PRECISION: u32 = 34;
/// 10^34: one past the greatest coefficient.
pub(crate) const COEFFICIENT_END: u128 = 10u128.pow(PRECISION);
pub(crate) const MAX_EXPONENT: i32 = 6111;
pub(crate) const MIN_EXPONENT: i32 = -BIAS;
const BIAS: i32 = 6176;

/// The value of a Decimal128.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decimal {
    /// NaN, with any sign and payload.
    NaN,
    /// An infinity.
    Infinite {
        /// Its sign.
        negative: bool,
    },
    /// `coefficient * 10^exponent`.
    Finite {
        /// Its sign.
        negative: bool,
        /// Below 10^34.
        coefficient: u128,
        /// The power of ten.
        exponent: i32,
    },
}

/// A positive decimal in a canonical form: `digits * 10^(exponent - 33)`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Scientific {
    /// The power of ten of the first digit.
    pub(crate) exponent: i32,
    /// Exactly 34 digits.
    pub(crate) digits: u128,
}

impl Scientific {
    /// `coefficient * 10^exponent`, which must be nonzero and have at most 34 digits.
    pub(crate) fn new(coefficient: u128, exponent: i32) -> Self {
        let length = digit_count(coefficient);
        debug_assert!((1..=PRECISION).contains(&length));
        Self { exponent: exponent + length as i32 - 1, digits: coefficient * 10u128.pow(PRECISION - length) }
    }
}

/// Number of decimal digits of `value`; 0 for zero.
pub(crate) fn digit_count(value: u128) -> u32 {
    value.checked_ilog10().map_or(0, |log| log + 1)
}

impl Decimal {
    pub(crate) fn from_bid(bytes: [u8; 16]) -> Self {
        let bits = u128::from_le_bytes(bytes);
        let negative = bits >> 127 == 1;
        // The five bits after the sign distinguish special values and the two layouts of finite ones.
        match (bits >> 122) & 0b1_1111 {
            0b1_1111 => return Self::NaN,
            0b1_1110 => return Self::Infinite { negative },
            _ => {}
        }
        if (bits >> 125) & 0b11 == 0b11 {
            // The layout for coefficients of 2^113 and more, all of which exceed 10^34: zero.
            let exponent = ((bits >> 111) & 0x3FFF) as i32 - BIAS;
            return Self::Finite { negative, coefficient: 0, exponent };
        }
        let exponent = ((bits >> 113) & 0x3FFF) as i32 - BIAS;
        let coefficient = bits & ((1 << 113) - 1);
        let coefficient = if coefficient < COEFFICIENT_END { coefficient } else { 0 };
        Self::Finite { negative, coefficient, exponent }
    }

    pub(crate) fn to_bson(self) -> Decimal128 {
        let (negative, rest) = match self {
            Self::NaN => (false, 0b1_1111 << 122),
            Self::Infinite { negative } => (negative, 0b1_1110 << 122),
            Self::Finite { negative, coefficient, exponent } => {
                (negative, (((exponent + BIAS) as u128) << 113) | coefficient)
            }
        };
        Decimal128::from_bytes(((u128::from(negative) << 127) | rest).to_le_bytes())
    }

    pub(crate) fn from_int(value: i64) -> Self {
        Self::Finite { negative: value < 0, coefficient: u128::from(value.unsigned_abs()), exponent: 0 }
    }

    /// The nearest decimal with 15 significant digits, for a double in arithmetic with a decimal:
    /// 0.1 becomes 0.1 and not the 55 digits of the double.
    pub(crate) fn from_double_15_digits(value: f64) -> Self {
        Self::from_double(value, 15)
    }

    /// The nearest decimal with 34 significant digits, which MongoDB's sums and `$round` use for a double: as exact as
    /// a decimal can be.
    pub(crate) fn from_double_34_digits(value: f64) -> Self {
        Self::from_double(value, PRECISION as usize)
    }

    /// As [`Decimal::from_double_34_digits`], but without zeros at the end of a fraction that is exact: 2.5 stays 2.5.
    pub(crate) fn from_double_exactly(value: f64) -> Self {
        let nearest = Self::from_double_34_digits(value);
        let Self::Finite { negative, mut coefficient, mut exponent } = nearest else { return nearest };
        // A binary fraction has as many decimal places as binary ones.
        let places = (0..=-exponent).find(|places| (value * 2_f64.powi(*places)).fract() == 0.0);
        while places.is_some_and(|places| -exponent > places) {
            (coefficient, exponent) = (coefficient / 10, exponent + 1);
        }
        Self::Finite { negative, coefficient, exponent }
    }

    fn from_double(value: f64, digits: usize) -> Self {
        let negative = value.is_sign_negative();
        if value.is_nan() {
            return Self::NaN;
        }
        if value.is_infinite() {
            return Self::Infinite { negative };
        }
        if value == 0.0 {
            return Self::Finite { negative, coefficient: 0, exponent: 0 };
        }
        let text = format!("{:.*e}", digits - 1, value.abs());
        let (mantissa, exponent) = text.split_once('e').expect("`e` formatting writes an exponent");
        let coefficient = mantissa
            .bytes()
            .filter(u8::is_ascii_digit)
            .fold(0, |sum, digit| sum * 10 + u128::from(digit - b'0'));
        let exponent: i32 = exponent.parse().expect("the exponent is an integer");
        Self::Finite { negative, coefficient, exponent: exponent - (digits as i32 - 1) }
    }

    /// The nearest double, or an infinity if out of range.
    pub(crate) fn to_double(self) -> f64 {
        let magnitude = match self {
            Self::NaN => return f64::NAN,
            Self::Infinite { .. } => f64::INFINITY,
            Self::Finite { coefficient, exponent, .. } => {
                format!("{coefficient}e{exponent}").parse().expect("digits and an exponent are a number")
            }
        };
        if self.is_negative() { -magnitude } else { magnitude }
    }

    /// Whether the sign is negative, also for zeros and infinities; false for NaN.
    pub(crate) fn is_negative(self) -> bool {
        match self {
            Self::NaN => false,
            Self::Infinite { negative } | Self::Finite { negative, .. } => negative,
        }
    }
}

#[cfg(test)]
mod tests;
