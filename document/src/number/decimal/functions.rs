//! Roots, powers, logarithms and trigonometry of Decimal128.
//!
//! `dashu-float` computes enough digits for correct rounding, so results don't depend on the processor. This file only
//! adds the values at infinity, which that crate leaves to its callers.

use dashu_float::{Context, FBig, FpError, FpResult, Repr, round::mode::HalfEven};
use dashu_int::{IBig, Sign};

use super::{Decimal, MIN_EXPONENT, PRECISION};

type Float = FBig<HalfEven, 10>;

/// Twice this is half a turn.
const QUARTER_TURN: Decimal = Decimal::Finite {
    negative: false,
    coefficient: 1_570_796_326_794_896_619_231_321_691_639_751,
    exponent: -33,
};
const ONE: Decimal = Decimal::Finite { negative: false, coefficient: 1, exponent: 0 };
const INFINITY: Decimal = Decimal::Infinite { negative: false };

/// Defines functions of one decimal, each with its values at the infinities.
macro_rules! functions {
    ($($name:ident, $at_infinity:expr;)+) => {
        impl Decimal {
            $(
                pub(crate) fn $name(self) -> Self {
                    let at_infinity: fn(bool) -> Self = $at_infinity;
                    match self {
                        Self::NaN => Self::NaN,
                        Self::Infinite { negative } => at_infinity(negative),
                        _ => from_float(context(PRECISION).$name(&self.to_float(), None)),
                    }
                }
            )+
        }
    };
}

functions! {
    exp, |negative| if negative { Decimal::ZERO } else { INFINITY };
    ln, |negative| if negative { Decimal::NaN } else { INFINITY };
    log10, |negative| if negative { Decimal::NaN } else { INFINITY };
    sin, |_| Decimal::NaN;
    cos, |_| Decimal::NaN;
    tan, |_| Decimal::NaN;
    asin, |_| Decimal::NaN;
    acos, |_| Decimal::NaN;
    atan, |negative| if negative { QUARTER_TURN.negate() } else { QUARTER_TURN };
    sinh, |negative| Decimal::Infinite { negative };
    cosh, |_| INFINITY;
    tanh, |negative| if negative { ONE.negate() } else { ONE };
    asinh, |negative| Decimal::Infinite { negative };
    acosh, |negative| if negative { Decimal::NaN } else { INFINITY };
    atanh, |_| Decimal::NaN;
}

impl Decimal {
    pub(crate) fn sqrt(self) -> Self {
        match self {
            Self::Finite { .. } => from_float(context(PRECISION).sqrt(&self.to_float())),
            Self::Infinite { negative: false } => self,
            _ => Self::NaN,
        }
    }

    /// The logarithm to a base; both are positive and the base is not 1.
    pub(crate) fn log(self, base: Self) -> Self {
        let (Self::Finite { .. }, Self::Finite { .. }) = (self, base) else {
            return self.ln().divide(base.ln());
        };
        // Computes both logarithms with extra digits, so that the quotient is as exact as one that is rounded once.
        let spare = context(PRECISION + 16);
        let value = spare.ln(&self.to_float(), None);
        let base = spare.ln(&base.to_float(), None);
        match (value, base) {
            (Ok(value), Ok(base)) => {
                from_float(context(PRECISION).div(value.value().repr(), base.value().repr()))
            }
            _ => Self::NaN,
        }
    }

    /// `self` to the power of `exponent`; NaN for a non-integer power of a negative number.
    pub(crate) fn pow(self, exponent: Self) -> Self {
        match (self, exponent) {
            (_, Self::Finite { coefficient: 0, .. }) => ONE,
            (Self::Finite { .. }, Self::Finite { .. }) => {
                from_float(context(PRECISION).powf(&self.to_float(), &exponent.to_float(), None))
            }
            // Powers with infinities are zero, one or infinite, as for doubles.
            _ => Self::from_double_15_digits(pxfm::f_pow(self.to_double(), exponent.to_double())),
        }
    }

    /// The angle of the point (`x`, `self`).
    pub(crate) fn atan2(self, x: Self) -> Self {
        // Compared with an infinity, finite numbers are zero, and two infinities are equal.
        let unit = |negative| if negative { ONE.negate() } else { ONE };
        match (self, x) {
            (Self::NaN, _) | (_, Self::NaN) => Self::NaN,
            (Self::Infinite { negative: y }, Self::Infinite { negative: x }) => unit(y).atan2(unit(x)),
            (Self::Infinite { negative }, _) => unit(negative).atan2(Decimal::ZERO),
            (_, Self::Infinite { negative }) => Decimal::ZERO.atan2(unit(negative)),
            (Self::Finite { coefficient: 0, .. }, Self::Finite { coefficient: 0, .. }) => Decimal::ZERO,
            // The crate's last digit is wrong here.
            (_, Self::Finite { coefficient: 0, .. }) if self.is_negative() => QUARTER_TURN.negate(),
            (_, Self::Finite { coefficient: 0, .. }) => QUARTER_TURN,
            _ => from_float(context(PRECISION).atan2(&self.to_float(), &x.to_float(), None)),
        }
    }

    /// Converts a finite decimal to the crate's type.
    fn to_float(self) -> Repr<10> {
        let Self::Finite { negative, coefficient, exponent } = self else { return Repr::zero() };
        let sign = if negative { Sign::Negative } else { Sign::Positive };
        Repr::new(IBig::from_parts(sign, coefficient.into()), exponent as isize)
    }
}

fn context(digits: u32) -> Context<HalfEven> {
    Context::new(digits as usize)
}

fn from_float(result: FpResult<Float>) -> Decimal {
    let float = match result {
        Ok(float) => float.value().into_repr(),
        Err(FpError::Overflow(sign)) => return Decimal::Infinite { negative: sign == Sign::Negative },
        Err(FpError::Underflow(sign)) => {
            let negative = sign == Sign::Negative;
            return Decimal::Finite { negative, coefficient: 0, exponent: MIN_EXPONENT };
        }
        Err(_) => return Decimal::NaN,
    };
    if float.is_infinite() {
        return Decimal::Infinite { negative: float.sign() == Sign::Negative };
    }
    let (significand, exponent) = float.into_parts();
    let (sign, coefficient) = significand.into_parts();
    // Far beyond all exponents of a decimal, so that the result is zero or infinite.
    const FAR: isize = 100_000;
    Decimal::nearest(sign == Sign::Negative, coefficient, exponent.clamp(-FAR, FAR) as i32, false)
}

#[cfg(test)]
mod tests {
    use bson::Decimal128;

    use super::*;

    fn decimal(text: &str) -> Decimal {
        Decimal::from_bid(text.parse::<Decimal128>().unwrap().bytes())
    }

    /// The expected digits were computed with mpmath and 80 digits.
    #[test]
    fn functions_are_right_to_the_last_digit() {
        type Function = fn(Decimal) -> Decimal;
        let cases: [(Function, &str, &str); 32] = [
            (Decimal::sqrt, "2", "1.414213562373095048801688724209698"),
            (Decimal::sqrt, "1.21", "1.1"),
            (Decimal::sqrt, "Infinity", "Infinity"),
            (Decimal::exp, "1", "2.718281828459045235360287471352662"),
            (Decimal::exp, "1E+6000", "Infinity"),
            (Decimal::exp, "-1E+6000", "0E-6176"),
            (Decimal::exp, "-Infinity", "0"),
            (Decimal::ln, "2", "0.6931471805599453094172321214581766"),
            (Decimal::log10, "0.001", "-3"),
            (Decimal::log10, "Infinity", "Infinity"),
            (Decimal::sin, "0.5", "0.4794255386042030002732879352155714"),
            (Decimal::sin, "1E-6000", "1E-6000"),
            (Decimal::sin, "1E+22", "-0.8522008497671888017727058937530294"),
            (Decimal::cos, "1", "0.5403023058681397174009366074429766"),
            (Decimal::tan, "1", "1.557407724654902230506974807458360"),
            (Decimal::asin, "1", "1.570796326794896619231321691639751"),
            (Decimal::acos, "0.5", "1.047197551196597746154214461093168"),
            (Decimal::atan, "1", "0.7853981633974483096156608458198757"),
            (Decimal::atan, "-Infinity", "-1.570796326794896619231321691639751"),
            (Decimal::sinh, "1", "1.175201193643801456882381850595601"),
            (Decimal::sinh, "-1E+6000", "-Infinity"),
            (Decimal::cosh, "1", "1.543080634815243778477905620757062"),
            (Decimal::cosh, "-Infinity", "Infinity"),
            (Decimal::tanh, "0.5", "0.4621171572600097585023184836436725"),
            (Decimal::tanh, "1E+6000", "1"),
            (Decimal::asinh, "1", "0.8813735870195430252326093249797923"),
            (Decimal::acosh, "1.5", "0.9624236501192068949955178268487368"),
            (Decimal::atanh, "0.5", "0.5493061443340548456976226184612629"),
            (Decimal::atanh, "1", "Infinity"),
            (Decimal::ln, "0", "-Infinity"),
            (Decimal::sin, "Infinity", "NaN"),
            (Decimal::exp, "NaN", "NaN"),
        ];
        for (index, (function, value, expected)) in cases.into_iter().enumerate() {
            let result = function(decimal(value));
            let expected = decimal(expected);
            let same = result == expected || result.subtract(expected).to_i64() == Some(0);
            assert!(same, "case {index}, {value}: {result:?}");
        }
    }

    #[test]
    fn functions_of_two() {
        type Function = fn(Decimal, Decimal) -> Decimal;
        let pow: Function = Decimal::pow;
        let log: Function = Decimal::log;
        let atan2: Function = Decimal::atan2;
        for (a, function, b, expected) in [
            ("2", pow, "0.5", "1.414213562373095048801688724209698"),
            ("1.1", pow, "2", "1.21"),
            ("-2", pow, "3", "-8"),
            ("-2", pow, "0.5", "NaN"),
            ("NaN", pow, "0", "1"),
            ("0", pow, "2", "0"),
            ("2", pow, "1E+6000", "Infinity"),
            ("0.5", pow, "Infinity", "0"),
            ("Infinity", pow, "-1", "0"),
            ("8", log, "2", "3"),
            ("2", log, "10", "0.3010299956639811952137388947244930"),
            ("Infinity", log, "10", "Infinity"),
            ("1", atan2, "-1", "2.356194490192344928846982537459627"),
            ("0", atan2, "-1", "3.141592653589793238462643383279503"),
            ("0", atan2, "0", "0"),
            ("-3", atan2, "0", "-1.570796326794896619231321691639751"),
            ("-Infinity", atan2, "Infinity", "-0.7853981633974483096156608458198757"),
            ("5", atan2, "-Infinity", "3.141592653589793238462643383279503"),
            ("5", atan2, "Infinity", "0"),
        ] {
            let result = function(decimal(a), decimal(b));
            let expected = decimal(expected);
            let same = result == expected || result.subtract(expected).to_i64() == Some(0);
            assert!(same, "{a} and {b}: {result:?}");
        }
    }
}
