//! Arithmetic of Decimal128, as IEEE 754-2008 defines it.
//!
//! Invariants:
//! - A result is the exact one rounded once: to 34 digits, or to the least exponent if that is coarser; ties to even.
//! - An exact result has the preferred exponent of the standard (5.4.1), so that 1.10 + 2.20 is 3.30 and not 3.3.

use std::cmp::Ordering;

use dashu_int::{
    IBig, Sign, UBig,
    ops::{BitTest, DivRem},
};

use super::{COEFFICIENT_END, Decimal, MAX_EXPONENT, MIN_EXPONENT, PRECISION, Rounding, digit_count};

/// If exponents differ by more than this, the smaller number is below a hundredth of the last digit of the sum: all
/// such numbers round the same way, so the smallest represents them.
const FAR: i32 = 2 * PRECISION as i32 + 2;

impl Decimal {
    pub(crate) const ZERO: Self = Self::Finite { negative: false, coefficient: 0, exponent: 0 };

    pub(crate) fn negate(self) -> Self {
        match self {
            Self::NaN => Self::NaN,
            Self::Infinite { negative } => Self::Infinite { negative: !negative },
            Self::Finite { negative, coefficient, exponent } => {
                Self::Finite { negative: !negative, coefficient, exponent }
            }
        }
    }

    pub(crate) fn subtract(self, other: Self) -> Self {
        self.add(other.negate())
    }

    pub(crate) fn add(self, other: Self) -> Self {
        match (self, other) {
            (Self::NaN, _) | (_, Self::NaN) => Self::NaN,
            (Self::Infinite { negative: a }, Self::Infinite { negative: b }) if a != b => Self::NaN,
            (infinite @ Self::Infinite { .. }, _) | (_, infinite @ Self::Infinite { .. }) => infinite,
            (Self::Finite { exponent: a, .. }, Self::Finite { exponent: b, .. }) if a < b => {
                other.add_lower(self)
            }
            _ => self.add_lower(other),
        }
    }

    /// The sum and its rounding error, which is exact up to 34 digits.
    pub(crate) fn add_with_rest(self, other: Self) -> (Self, Self) {
        let sum = self.add(other);
        let (
            Self::Finite { coefficient: a, exponent: a_exponent, .. },
            Self::Finite { coefficient: b, exponent: b_exponent, .. },
            Self::Finite { exponent, .. },
        ) = (self, other, sum)
        else {
            return (sum, Self::ZERO);
        };
        let least = a_exponent.min(b_exponent);
        // With the exponent of an operand, nothing was rounded.
        if exponent <= least || a == 0 || b == 0 {
            return (sum, Self::ZERO);
        }
        if a_exponent.abs_diff(b_exponent) > FAR.unsigned_abs() {
            return (sum, if a_exponent < b_exponent { self } else { other });
        }
        let scaled = |decimal: Self| match decimal.units() {
            Some((units, exponent)) => units * power_of_ten(exponent.abs_diff(least)),
            None => IBig::ZERO,
        };
        let (sign, rest) = (scaled(self) + scaled(other) - scaled(sum)).into_parts();
        (sum, Self::nearest(sign == Sign::Negative, rest, least, false))
    }

    /// The signed coefficient, and the exponent; None for infinities and NaN.
    pub(crate) fn units(self) -> Option<(IBig, i32)> {
        let Self::Finite { negative, coefficient, exponent } = self else { return None };
        let sign = if negative { Sign::Negative } else { Sign::Positive };
        Some((IBig::from_parts(sign, coefficient.into()), exponent))
    }

    /// Adds a decimal whose exponent isn't greater; both are finite.
    fn add_lower(self, lower: Self) -> Self {
        let (
            Self::Finite { negative: high_negative, coefficient: high, exponent: high_exponent },
            Self::Finite { negative: low_negative, coefficient: mut low, exponent: mut low_exponent },
        ) = (self, lower)
        else {
            return Self::NaN;
        };
        if high == 0 {
            let negative = low_negative && (low != 0 || high_negative);
            return Self::Finite { negative, coefficient: low, exponent: low_exponent };
        }
        if high_exponent - low_exponent > FAR {
            low = low.min(1);
            low_exponent = high_exponent - FAR;
        }
        let high = UBig::from(high) * power_of_ten((high_exponent - low_exponent).unsigned_abs());
        let low = UBig::from(low);
        if high_negative == low_negative {
            return Self::nearest(high_negative, high + low, low_exponent, false);
        }
        match high.cmp(&low) {
            Ordering::Equal => Self::Finite { negative: false, coefficient: 0, exponent: low_exponent },
            Ordering::Greater => Self::nearest(high_negative, high - low, low_exponent, false),
            Ordering::Less => Self::nearest(low_negative, low - high, low_exponent, false),
        }
    }

    pub(crate) fn multiply(self, other: Self) -> Self {
        let negative = self.is_negative() != other.is_negative();
        match (self, other) {
            (Self::NaN, _) | (_, Self::NaN) => Self::NaN,
            (Self::Infinite { .. }, Self::Finite { coefficient: 0, .. })
            | (Self::Finite { coefficient: 0, .. }, Self::Infinite { .. }) => Self::NaN,
            (Self::Infinite { .. }, _) | (_, Self::Infinite { .. }) => Self::Infinite { negative },
            (
                Self::Finite { coefficient: a, exponent: a_exponent, .. },
                Self::Finite { coefficient: b, exponent: b_exponent, .. },
            ) => Self::nearest(negative, UBig::from(a) * UBig::from(b), a_exponent + b_exponent, false),
        }
    }

    /// The quotient; an infinity for division by zero, and NaN for two zeros or infinities.
    pub(crate) fn divide(self, divisor: Self) -> Self {
        let negative = self.is_negative() != divisor.is_negative();
        let (a, a_exponent, b, b_exponent) = match (self, divisor) {
            (Self::NaN, _) | (_, Self::NaN) | (Self::Infinite { .. }, Self::Infinite { .. }) => {
                return Self::NaN;
            }
            (Self::Infinite { .. }, _) => return Self::Infinite { negative },
            (_, Self::Infinite { .. }) => {
                return Self::Finite { negative, coefficient: 0, exponent: MIN_EXPONENT };
            }
            (
                Self::Finite { coefficient: a, exponent: a_exponent, .. },
                Self::Finite { coefficient: b, exponent: b_exponent, .. },
            ) => (a, a_exponent, b, b_exponent),
        };
        let preferred = a_exponent - b_exponent;
        match (a, b) {
            (0, 0) => return Self::NaN,
            (0, _) => return Self::nearest(negative, UBig::ZERO, preferred, false),
            (_, 0) => return Self::Infinite { negative },
            _ => {}
        }
        Self::quotient(negative, UBig::from(a), UBig::from(b), preferred)
    }

    /// `a / b * 10^preferred`, both nonzero; with that exponent if it is exact.
    pub(crate) fn quotient(negative: bool, a: UBig, b: UBig, preferred: i32) -> Self {
        // Scaled so that the quotient has at least one or two digits more than a decimal.
        let scale = (PRECISION + 1 + count_digits(&b)).saturating_sub(count_digits(&a));
        let (quotient, rest) = (a * power_of_ten(scale)).div_rem(b);
        let is_exact = rest.is_zero();
        if !is_exact || scale == 0 {
            return Self::nearest(negative, quotient, preferred - scale as i32, !is_exact);
        }
        let mut quotient = u128::try_from(quotient).expect("36 digits fit 128 bits");
        let mut exponent = preferred - scale as i32;
        while exponent < preferred && quotient.is_multiple_of(10) {
            quotient /= 10;
            exponent += 1;
        }
        Self::nearest(negative, UBig::from(quotient), exponent, false)
    }

    /// The remainder of a truncated division, with the sign of `self`.
    pub(crate) fn remainder(self, divisor: Self) -> Self {
        match (self, divisor) {
            (Self::NaN | Self::Infinite { .. }, _)
            | (_, Self::NaN)
            | (_, Self::Finite { coefficient: 0, .. }) => Self::NaN,
            (_, Self::Infinite { .. }) => self,
            (
                Self::Finite { negative, coefficient: a, exponent: a_exponent },
                Self::Finite { coefficient: b, exponent: b_exponent, .. },
            ) => {
                let exponent = a_exponent.min(b_exponent);
                let distance = a_exponent.abs_diff(b_exponent);
                let a = UBig::from(a);
                let b = UBig::from(b);
                let rest = if a_exponent >= b_exponent {
                    // The power can have twelve thousand digits; its remainder has no more than the divisor.
                    a % &b * power_modulo(distance, &b) % b
                } else if distance > PRECISION {
                    // The divisor is greater.
                    a
                } else {
                    a % (b * power_of_ten(distance))
                };
                Self::nearest(negative, rest, exponent, false)
            }
        }
    }

    /// The multiple of 10^`exponent` nearest to this number, with that exponent as far as 34 digits allow.
    pub(crate) fn round_to(self, exponent: i32, rounding: Rounding) -> Self {
        let Self::Finite { negative, coefficient, exponent: own } = self else { return self };
        if own >= exponent {
            let zeros = match coefficient {
                0 => own - exponent,
                _ => (own - exponent).min((PRECISION - digit_count(coefficient)) as i32),
            };
            let coefficient =
                if coefficient == 0 { 0 } else { coefficient * 10u128.pow(zeros.unsigned_abs()) };
            return Self::Finite { negative, coefficient, exponent: own - zeros };
        }
        let kept = cut(UBig::from(coefficient), (exponent - own) as u32, negative, false, rounding);
        Self::nearest(negative, kept, exponent, false)
    }

    /// The value as an int64, if it is an integer and fits.
    pub(crate) fn to_i64(self) -> Option<i64> {
        let Self::Finite { negative, coefficient, exponent } = self else { return None };
        let magnitude = match u32::try_from(exponent) {
            _ if coefficient == 0 => 0,
            Ok(exponent) => coefficient.checked_mul(10u128.checked_pow(exponent)?)?,
            Err(_) => {
                let unit = 10u128.checked_pow(exponent.unsigned_abs())?;
                if !coefficient.is_multiple_of(unit) {
                    return None;
                }
                coefficient / unit
            }
        };
        let magnitude = i128::try_from(magnitude).ok()?;
        i64::try_from(if negative { -magnitude } else { magnitude }).ok()
    }

    /// The decimal nearest to `coefficient * 10^exponent`, ties to even. `more` says that the exact value is greater by
    /// less than one of its last digit; the coefficient then has more digits than a decimal.
    pub(crate) fn nearest(negative: bool, coefficient: UBig, exponent: i32, more: bool) -> Self {
        let excess =
            (count_digits(&coefficient) as i32 - PRECISION as i32).max(MIN_EXPONENT - exponent).max(0);
        let kept = cut(coefficient, excess.unsigned_abs(), negative, more, Rounding::HalfEven);
        let mut coefficient = u128::try_from(kept).expect("34 digits, or one past them, fit 128 bits");
        let mut exponent = exponent + excess;
        if coefficient == COEFFICIENT_END {
            coefficient /= 10;
            exponent += 1;
        }
        if exponent > MAX_EXPONENT {
            // Zeros can compensate for an exponent that is too large.
            let zeros = (exponent - MAX_EXPONENT).unsigned_abs();
            if coefficient > 0 && digit_count(coefficient) + zeros > PRECISION {
                return Self::Infinite { negative };
            }
            if coefficient > 0 {
                coefficient *= 10u128.pow(zeros);
            }
            exponent = MAX_EXPONENT;
        }
        Self::Finite { negative, coefficient, exponent }
    }
}

/// `value / 10^digits`, rounded; `more` as in [`Decimal::nearest`].
fn cut(value: UBig, digits: u32, negative: bool, more: bool, rounding: Rounding) -> UBig {
    if digits == 0 {
        return value;
    }
    // With one digit more than there are, the result is zero, as with all greater numbers.
    let unit = power_of_ten(digits.min(count_digits(&value) + 1));
    let (kept, rest) = value.div_rem(&unit);
    let exact = rest.is_zero() && !more;
    let rest = (rest << 1).cmp(&unit).then(if more { Ordering::Greater } else { Ordering::Equal });
    let odd = kept.bit(0);
    if rounding.goes_away(negative, odd, rest, exact) { kept + UBig::ONE } else { kept }
}

/// 10^`exponent`.
pub(crate) fn power_of_ten(exponent: u32) -> UBig {
    match 10u128.checked_pow(exponent) {
        Some(power) => UBig::from(power),
        None => UBig::from(10u8).pow(exponent as usize),
    }
}

fn count_digits(value: &UBig) -> u32 {
    match u128::try_from(value) {
        Ok(value) => digit_count(value),
        Err(_) => value.ilog(&UBig::from(10u8)) as u32 + 1,
    }
}

/// 10^`exponent` modulo `divisor`, by repeated squaring.
fn power_modulo(mut exponent: u32, divisor: &UBig) -> UBig {
    let mut result = UBig::ONE % divisor;
    let mut power = UBig::from(10u8) % divisor;
    while exponent > 0 {
        if exponent % 2 == 1 {
            result = result * &power % divisor;
        }
        power = &power * &power % divisor;
        exponent /= 2;
    }
    result
}
