//! The sum and the average of many numbers, for `$sum` and `$avg`.

use bson::Bson;
use dashu_int::UBig;

use super::{
    Decimal, Number, compensated_sum::CompensatedSum, decimal_sum::DecimalSum, double, specials::Specials,
};
use crate::{Rules, raw::RawValue};

/// A running sum. Integers are added exactly, doubles and decimals with their rounding errors; the result has the
/// widest type of all inputs, and integers whose sum exceeds an int64 produce a double.
#[derive(Clone, Default)]
pub(crate) struct Sum {
    count: u64,
    integers: i128,
    /// Integers and doubles.
    doubles: CompensatedSum,
    decimals: DecimalSum,
    /// The number of values of each of these types.
    longs: u64,
    fractions: u64,
    decimal_count: u64,
    specials: Specials,
    rules: Rules,
}

impl Sum {
    /// An empty sum under the given rules.
    pub(crate) fn by(rules: Rules) -> Self {
        let decimals =
            if rules.rounds_each_decimal_sum() { DecimalSum::rounding_each() } else { DecimalSum::default() };
        Self { decimals, rules, ..Self::default() }
    }

    /// The sum of `count` int32s with this `total`.
    pub(crate) fn of_int32s(count: u64, total: i64) -> Self {
        let mut sum = Self { count, integers: i128::from(total), ..Self::default() };
        sum.add_integer(total, 1.0);
        sum
    }

    /// Adds `value` if it is numeric; ignores others.
    pub(crate) fn add(&mut self, value: &Bson) {
        if let Some(number) = Number::of(value) {
            self.add_number(number, matches!(value, Bson::Int64(_)));
        }
    }

    /// As [`Sum::add`].
    #[inline]
    pub(crate) fn add_raw(&mut self, value: RawValue<'_>) {
        if let Some(number) = value.number() {
            self.add_number(number, matches!(value, RawValue::Int64(_)));
        }
    }

    #[inline]
    fn add_number(&mut self, number: Number, is_long: bool) {
        self.count += 1;
        let is_special = self.specials.add(number);
        match number {
            Number::Int(integer) => {
                self.longs += u64::from(is_long);
                self.integers += i128::from(integer);
                self.add_integer(integer, 1.0);
            }
            Number::Double(value) => {
                self.fractions += 1;
                if !is_special {
                    self.doubles.add(value);
                }
            }
            Number::Decimal(value) => {
                self.decimal_count += 1;
                if !is_special {
                    self.decimals.add(value);
                }
            }
        }
    }

    /// Removes a previously added `value`. Returns false if the remaining value can't be determined because the sum has
    /// overflowed: the rest must then be added again.
    pub(crate) fn remove(&mut self, value: &Bson) -> bool {
        let Some(number) = Number::of(value) else { return true };
        self.count -= 1;
        let is_special = self.specials.remove(number);
        match number {
            Number::Int(integer) => {
                self.longs -= u64::from(matches!(value, Bson::Int64(_)));
                self.integers -= i128::from(integer);
                self.add_integer(integer, -1.0);
            }
            Number::Double(value) => {
                self.fractions -= 1;
                if !is_special {
                    self.doubles.add(-value);
                }
            }
            Number::Decimal(value) => {
                self.decimal_count -= 1;
                if !is_special {
                    self.decimals.add(value.negate());
                }
            }
        }
        // Digits hidden by a large number reappear with the next addition.
        self.doubles.add(0.0);
        self.doubles.value().is_finite() && matches!(self.decimals.value(), Decimal::Finite { .. })
    }

    /// Adds an integer to the doubles, two of which are exact if one isn't.
    fn add_integer(&mut self, integer: i64, sign: f64) {
        let low = integer % (1 << 32);
        self.doubles.add(sign * low as f64);
        if integer != low {
            self.doubles.add(sign * (integer - low) as f64);
        }
    }

    /// The sum; the int32 0 without numbers.
    pub(crate) fn total(&self) -> Bson {
        if self.decimal_count > 0 {
            return Bson::Decimal128(self.decimal_total().to_bson());
        }
        match i64::try_from(self.integers) {
            Ok(total) if self.fractions == 0 => match i32::try_from(total) {
                Ok(total) if self.longs == 0 => Bson::Int32(total),
                _ => Bson::Int64(total),
            },
            _ => double(self.double_total()),
        }
    }

    /// The average, a decimal or a double; None without numbers.
    pub(crate) fn average(&self) -> Option<Bson> {
        if self.count == 0 {
            return None;
        }
        Some(if self.decimal_count > 0 {
            let count = Decimal::nearest(false, UBig::from(self.count), 0, false);
            Bson::Decimal128(self.decimal_total().divide(count).to_bson())
        } else {
            double(self.double_total() / self.count as f64)
        })
    }

    fn double_total(&self) -> f64 {
        let (sum, rest) = self.doubles.parts();
        // The rest is all that is left if large numbers have cancelled each other.
        self.specials.total().unwrap_or(if self.rules.drops_rest_of_sums() { sum } else { sum + rest })
    }

    fn decimal_total(&self) -> Decimal {
        match self.specials.total() {
            Some(special) if special.is_nan() => return Decimal::NaN,
            Some(special) => return Decimal::Infinite { negative: special < 0.0 },
            None => {}
        }
        let others = if self.fractions == 0 {
            let integers = UBig::from(self.integers.unsigned_abs());
            Decimal::nearest(self.integers < 0, integers, 0, false)
        } else {
            let (sum, rest) = self.doubles.parts();
            let convert = if self.rules.drops_rest_of_sums() {
                Decimal::from_double_34_digits
            } else {
                Decimal::from_double_exactly
            };
            convert(sum).add(convert(rest))
        };
        let mut total = self.decimals;
        total.add(others);
        total.value()
    }
}

#[cfg(test)]
mod tests {
    use bson::{Decimal128, bson};

    use super::*;

    fn decimal(text: &str) -> Bson {
        Bson::Decimal128(text.parse::<Decimal128>().unwrap())
    }

    #[test]
    fn totals_and_averages() {
        let max = Bson::Int32(i32::MAX);
        let long = Bson::Int64;
        let cases = [
            (vec![], Bson::Int32(0), None),
            (vec![bson!("a"), bson!(null)], Bson::Int32(0), None),
            (vec![bson!(1), bson!("a"), bson!(2)], Bson::Int32(3), Some(Bson::Double(1.5))),
            (
                vec![max.clone(), max.clone()],
                long(2 * i64::from(i32::MAX)),
                Some(Bson::Double(2_147_483_647.0)),
            ),
            (vec![max.clone(), bson!(1), bson!(-1)], max, Some(Bson::Double(f64::from(i32::MAX) / 3.0))),
            (vec![long(1), bson!(1)], long(2), Some(Bson::Double(1.0))),
            (vec![long(i64::MAX), long(1)], Bson::Double(2f64.powi(63)), Some(Bson::Double(2f64.powi(62)))),
            (
                vec![long(i64::MAX), long(5), long(-5)],
                long(i64::MAX),
                Some(Bson::Double(2f64.powi(63) / 3.0)),
            ),
            (vec![bson!(0.1), bson!(0.2), bson!(1)], Bson::Double(1.3), Some(Bson::Double(1.3 / 3.0))),
            (vec![decimal("0.10"), bson!(2)], decimal("2.10"), Some(decimal("1.05"))),
            (
                vec![decimal("1"), bson!(1.1)],
                decimal("2.100000000000000088817841970012523"),
                Some(decimal("1.050000000000000044408920985006262")),
            ),
        ];
        for (values, total, average) in cases {
            let mut sum = Sum::default();
            values.iter().for_each(|value| sum.add(value));
            assert_eq!((sum.total(), sum.average()), (total, average), "{values:?}");
        }
    }

    #[test]
    fn decimals_are_rounded_once() {
        let large = decimal("1000000000000000000000000000000000");
        let values = [large.clone(), decimal("0.4"), decimal("0.4"), bson!(1)];
        for (rules, total, rest) in [
            (Rules::Feature5, "1000000000000000000000000000000002", "1.8"),
            (Rules::Feature4, "1000000000000000000000000000000001", "1"),
        ] {
            let mut sum = Sum::by(rules);
            values.iter().for_each(|value| sum.add(value));
            assert_eq!(sum.total(), decimal(total), "{rules:?}");
            // Digits hidden by a large number reappear when it is removed.
            assert!(sum.remove(&large));
            assert_eq!(sum.total(), decimal(rest), "{rules:?}");
        }
    }

    #[test]
    fn what_is_taken_back_leaves_nothing() {
        let rest = [bson!(1), bson!(2.5)];
        for (gone, is_removable) in [
            (Bson::Int64(i64::MIN), true),
            (bson!(1e300), true),
            (bson!("a"), true),
            (decimal("0.1"), true),
            (bson!(f64::INFINITY), true),
            (decimal("-Infinity"), true),
            (decimal("NaN"), true),
            // With the remaining values, it exceeds all doubles.
            (bson!(f64::MAX), false),
        ] {
            let mut sum = Sum::default();
            std::iter::once(&gone).chain(&rest).for_each(|value| sum.add(value));
            if !is_removable {
                sum.add(&gone);
            }
            assert_eq!(sum.remove(&gone), is_removable, "{gone}");
            if is_removable {
                assert_eq!((sum.total(), sum.average()), (bson!(3.5), Some(bson!(1.75))), "{gone}");
            }
        }
    }
}
