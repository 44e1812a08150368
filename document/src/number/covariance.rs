//! The covariance of pairs of numbers, for `$covariancePop` and `$covarianceSamp`.

use bson::Bson;
use dashu_int::{IBig, Sign, UBig};

use super::{Decimal, Deviation, Number, decimal::power_of_ten, double, specials::Specials};

/// A running covariance: in doubles by Welford's method for two variables, and if one of the numbers is a decimal, in
/// decimals that are rounded only in the result.
///
/// Source for infinities: "$covariancePop" in MongoDB's manual.
#[derive(Default)]
pub(crate) struct Covariance {
    count: u64,
    means: [f64; 2],
    products: f64,
    /// The deviations of both variables, which detect that an outlier has left.
    deviations: [Deviation; 2],
    exact: ExactSums,
    /// The number of pairs with a decimal.
    decimals: u64,
    /// The number of pairs with a non-finite number, not included in `count`: they couldn't be removed from a mean.
    special_pairs: u64,
    specials: Specials,
}

/// The sums of the first numbers, of the second ones and of their products.
#[derive(Default)]
struct ExactSums {
    first: ExactSum,
    second: ExactSum,
    products: ExactSum,
}

/// `units * 10^exponent`.
#[derive(Default)]
struct ExactSum {
    units: IBig,
    exponent: i32,
}

impl ExactSum {
    fn add(&mut self, units: IBig, exponent: i32) {
        if self.units.is_zero() {
            (self.units, self.exponent) = (units, exponent);
            return;
        }
        let distance = power_of_ten(exponent.abs_diff(self.exponent));
        if exponent < self.exponent {
            self.units *= distance;
            self.exponent = exponent;
            self.units += units;
        } else {
            self.units += units * distance;
        }
    }
}

impl ExactSums {
    /// Adds or removes a pair.
    fn add(&mut self, pair: [Number; 2], sign: Sign) {
        let [Some((a, a_exponent)), Some((b, b_exponent))] = pair.map(|number| number.to_decimal().units())
        else {
            return;
        };
        self.products.add(sign * (&a * &b), a_exponent + b_exponent);
        self.first.add(sign * a, a_exponent);
        self.second.add(sign * b, b_exponent);
    }
}

impl Covariance {
    /// Counts a pair in.
    pub(crate) fn add(&mut self, pair: [Number; 2]) {
        self.decimals += u64::from(has_decimal(pair));
        if is_special(pair) {
            self.special_pairs += 1;
            for number in pair {
                self.specials.add(number);
            }
            return;
        }
        self.exact.add(pair, Sign::Positive);
        let [a, b] = pair.map(Number::to_double);
        self.count += 1;
        let count = self.count as f64;
        let distances = [a - self.means[0], b - self.means[1]];
        self.means[0] += distances[0] / count;
        self.means[1] += distances[1] / count;
        // A mean that has overflowed would give the wrong sign.
        self.products +=
            distances[0] * if self.means[1].is_finite() { b - self.means[1] } else { distances[1] };
        self.deviations[0].add_finite(a);
        self.deviations[1].add_finite(b);
    }

    /// Removes a previously added pair. Returns false if the pair was so far from the others that the remaining value
    /// is too inexact: the others must then be added again.
    pub(crate) fn remove(&mut self, pair: [Number; 2]) -> bool {
        self.decimals -= u64::from(has_decimal(pair));
        if is_special(pair) {
            self.special_pairs -= 1;
            for number in pair {
                self.specials.remove(number);
            }
            return true;
        }
        self.exact.add(pair, Sign::Negative);
        let [a, b] = pair.map(Number::to_double);
        self.count -= 1;
        if self.count == 0 {
            (self.means, self.products, self.deviations) = Default::default();
            return true;
        }
        let count = self.count as f64;
        let distance = a - self.means[0];
        self.means[0] -= distance / count;
        self.products -= (a - self.means[0]) * (b - self.means[1]);
        self.means[1] -= (b - self.means[1]) / count;
        let are_left = [self.deviations[0].remove_finite(a), self.deviations[1].remove_finite(b)];
        are_left == [true; 2]
    }

    /// The population covariance; None without pairs.
    pub(crate) fn of_population(&self) -> Option<Bson> {
        self.over(self.count + self.special_pairs)
    }

    /// The sample covariance; None for fewer than two pairs.
    pub(crate) fn of_sample(&self) -> Option<Bson> {
        self.over((self.count + self.special_pairs).saturating_sub(1))
    }

    fn over(&self, divisor: u64) -> Option<Bson> {
        if divisor == 0 {
            return None;
        }
        Some(match (self.specials.total(), self.decimals) {
            (Some(special), 0) => double(special),
            (Some(special), _) => Bson::Decimal128(Decimal::from_double_15_digits(special).to_bson()),
            (None, 0) => double(self.products / divisor as f64),
            (None, _) => Bson::Decimal128(self.in_decimals(divisor).to_bson()),
        })
    }

    /// (n Σab - Σa Σb) / (n divisor).
    fn in_decimals(&self, divisor: u64) -> Decimal {
        let ExactSums { first, second, products } = &self.exact;
        let mut sum = ExactSum::default();
        sum.add(&products.units * IBig::from(self.count), products.exponent);
        sum.add(-(&first.units * &second.units), first.exponent + second.exponent);
        let (sign, units) = sum.units.into_parts();
        if units.is_zero() {
            return Decimal::ZERO;
        }
        let divisor = UBig::from(self.count) * UBig::from(divisor);
        Decimal::quotient(sign == Sign::Negative, units, divisor, sum.exponent)
    }
}

fn has_decimal(pair: [Number; 2]) -> bool {
    pair.iter().any(|number| matches!(number, Number::Decimal(_)))
}

fn is_special(pair: [Number; 2]) -> bool {
    pair.iter().any(|number| match number {
        Number::Int(_) => false,
        Number::Double(value) => !value.is_finite(),
        Number::Decimal(value) => !matches!(value, Decimal::Finite { .. }),
    })
}

#[cfg(test)]
mod tests {
    use bson::{Decimal128, bson};

    use super::*;
    use crate::compare::compare;

    fn decimal(text: &str) -> Bson {
        Bson::Decimal128(text.parse::<Decimal128>().unwrap())
    }

    fn pair(a: &Bson, b: &Bson) -> [Number; 2] {
        [a, b].map(|value| Number::of(value).unwrap())
    }

    /// Whether type and value are equal; trailing zeros of a decimal are ignored.
    fn same(a: Option<&Bson>, b: Option<&Bson>) -> bool {
        let (Some(a), Some(b)) = (a, b) else { return a == b };
        a.element_type() == b.element_type() && compare(a, b).is_eq()
    }

    #[test]
    fn of_populations_and_samples() {
        let infinite = f64::INFINITY;
        let large = |last: &str| decimal(&format!("1000000000000000000000000000000.{last}"));
        let cases = [
            (vec![], None, None),
            (vec![(bson!(1), bson!(2))], Some(bson!(0.0)), None),
            // The years and quantities of MongoDB's manual, "$covariancePop".
            (
                vec![(bson!(2019), bson!(162)), (bson!(2020), bson!(120)), (bson!(2021), bson!(145))],
                Some(bson!(-5.666666666666671)),
                Some(bson!(-8.500000000000007)),
            ),
            (
                vec![(decimal("1"), bson!(2)), (bson!(2), bson!(4.5))],
                Some(decimal("0.625")),
                Some(decimal("1.25")),
            ),
            // More digits than a double has.
            (
                vec![(large("1"), bson!(1)), (large("2"), bson!(2)), (large("3"), bson!(3))],
                Some(decimal("0.06666666666666666666666666666666667")),
                Some(decimal("0.1")),
            ),
            (vec![(decimal("5"), bson!(5)), (bson!(5), bson!(7))], Some(decimal("0")), Some(decimal("0"))),
            (
                vec![(bson!(infinite), bson!(1)), (bson!(1), bson!(1))],
                Some(bson!(infinite)),
                Some(bson!(infinite)),
            ),
            (
                vec![(bson!(1), bson!(-infinite)), (decimal("1"), bson!(1))],
                Some(decimal("-Infinity")),
                Some(decimal("-Infinity")),
            ),
            (
                vec![(decimal("Infinity"), bson!(-infinite)), (bson!(1), bson!(1))],
                Some(decimal("NaN")),
                Some(decimal("NaN")),
            ),
        ];
        for (pairs, population, sample) in cases {
            let mut covariance = Covariance::default();
            pairs.iter().for_each(|(a, b)| covariance.add(pair(a, b)));
            for (result, expected) in
                [(covariance.of_population(), population), (covariance.of_sample(), sample)]
            {
                assert!(same(result.as_ref(), expected.as_ref()), "{pairs:?}: {result:?}, not {expected:?}");
            }
        }
    }

    #[test]
    fn what_is_taken_back_leaves_nothing() {
        for gone in [decimal("1E+6000"), decimal("-1E-6000"), decimal("NaN"), bson!(f64::INFINITY), bson!(7)]
        {
            let mut covariance = Covariance::default();
            covariance.add(pair(&gone, &gone));
            for number in [decimal("1.5"), decimal("2.5")] {
                covariance.add(pair(&number, &number));
            }
            // With decimals, the remaining value is always exact.
            covariance.remove(pair(&gone, &gone));
            let left = covariance.of_sample().unwrap();
            assert!(same(Some(&left), Some(&decimal("0.5"))), "{gone}: {left}");
        }
    }

    #[test]
    fn an_outlier_takes_the_rest_with_it() {
        let mut covariance = Covariance::default();
        for number in [1e20, 1.0, 2.0, 4.0] {
            covariance.add([Number::Double(number); 2]);
        }
        assert!(!covariance.remove([Number::Double(1e20); 2]));
        // Uncorrelated pairs have no outliers.
        let mut covariance = Covariance::default();
        let pair = |i: i32| [Number::Int(i64::from(i % 2)), Number::Int(i64::from(i / 2 % 2))];
        (0..10).for_each(|i| covariance.add(pair(i)));
        assert!((0..5).all(|i| covariance.remove(pair(i))));
    }
}
