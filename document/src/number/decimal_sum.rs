//! A sum of decimals with compensated rounding errors.

use super::Decimal;

/// A running sum of finite decimals as two decimals, the second of which contains the rounding error of the first: 68
/// digits, which need not be adjacent. So small numbers survive when a large one is added and removed.
#[derive(Clone, Copy)]
pub(super) struct DecimalSum {
    sum: Decimal,
    /// None once it is given up.
    rest: Option<Decimal>,
}

impl Default for DecimalSum {
    fn default() -> Self {
        Self { sum: Decimal::ZERO, rest: Some(Decimal::ZERO) }
    }
}

impl DecimalSum {
    /// A sum that is rounded after each number.
    pub(super) fn rounding_each() -> Self {
        Self { rest: None, ..Self::default() }
    }

    pub(super) fn add(&mut self, value: Decimal) {
        match self.rest {
            Some(rest) => {
                let (sum, lost) = self.sum.add_with_rest(value);
                (self.sum, self.rest) = (sum, Some(rest.add(lost)));
            }
            None => self.sum = self.sum.add(value),
        }
    }

    /// The sum.
    pub(super) fn value(self) -> Decimal {
        match self.rest {
            // A zero would affect the exponent.
            None | Some(Decimal::Finite { coefficient: 0, .. }) => self.sum,
            Some(rest) => self.sum.add(rest),
        }
    }
}

#[cfg(test)]
mod tests {
    use coffer_testkit::seeded;

    use bson::Decimal128;
    use dashu_int::{IBig, Sign};
    use rand::RngExt;

    use super::*;
    use crate::number::{Number, compare_numbers, decimal::power_of_ten};

    fn decimal(text: &str) -> Decimal {
        Decimal::from_bid(text.parse::<Decimal128>().unwrap().bytes())
    }

    #[test]
    fn loses_nothing_that_matters() {
        let large = "1000000000000000000000000000000000";
        for (values, sum, rounded) in [
            (&["0.10", "2"][..], "2.10", "2.10"),
            (&[large, "0.4", "0.4", "0.4"], "1000000000000000000000000000000001", large),
            (&["1E+40", "0.1", "-1E+40"], "0.1", "0E+7"),
            (&["1E+6000", "1E-6000", "-1E+6000"], "1E-6000", "0E+5967"),
            (&["-1E+6000", "5", "1E+6000", "-5.00"], "0.00", "-5.00"),
            (&["9.999999999999999999999999999999999E+6144", "1E+6111"], "Infinity", "Infinity"),
            (&[], "0", "0"),
        ] {
            for (mut total, expected) in
                [(DecimalSum::default(), sum), (DecimalSum::rounding_each(), rounded)]
            {
                values.iter().for_each(|value| total.add(decimal(value)));
                assert_eq!(total.value(), decimal(expected), "{values:?}");
            }
        }
    }

    #[test]
    fn is_the_exact_sum_rounded_once() {
        let mut random = seeded();
        for _ in 0..2_000 {
            let mut total = DecimalSum::default();
            let mut exact = IBig::ZERO;
            for _ in 0..random.random_range(1..20) {
                let digits = random.random_range(1..=34);
                let coefficient = random.random_range(0..10u128.pow(digits));
                let negative = random.random();
                let exponent = random.random_range(0..30);
                total.add(Decimal::Finite { negative, coefficient, exponent });
                let sign = if negative { Sign::Negative } else { Sign::Positive };
                exact += IBig::from_parts(sign, coefficient.into()) * power_of_ten(exponent.unsigned_abs());
            }
            let (sign, units) = exact.into_parts();
            let expected = Decimal::nearest(sign == Sign::Negative, units, 0, false);
            let order = compare_numbers(Number::Decimal(total.value()), Number::Decimal(expected));
            assert!(order.is_eq(), "{:?}, not {expected:?}", total.value());
        }
    }
}
