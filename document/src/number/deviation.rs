//! The standard deviation of many numbers, for `$stdDevPop` and `$stdDevSamp`.

use bson::Bson;

use super::{Number, double};

/// Below this fraction of its former value, a sum has hardly any correct digits: a removed outlier had dominated it.
const HARDLY_LEFT: f64 = 1e-6;

/// A running deviation in doubles, by Welford's method: one pass, without subtracting two large sums.
#[derive(Clone, Copy, Default)]
pub(crate) struct Deviation {
    count: u64,
    mean: f64,
    /// The sum of squared distances from the mean.
    squares: f64,
    /// The number of non-finite values, not included in `count`. They couldn't be removed from a mean.
    specials: u64,
}

impl Deviation {
    /// Adds `value` if it is numeric; ignores others.
    pub(crate) fn add(&mut self, value: &Bson) {
        Number::of(value).into_iter().for_each(|number| self.add_number(number));
    }

    pub(crate) fn add_number(&mut self, number: Number) {
        let value = number.to_double();
        if !value.is_finite() {
            self.specials += 1;
            return;
        }
        self.add_finite(value);
    }

    /// Adds a finite number.
    pub(super) fn add_finite(&mut self, value: f64) {
        self.count += 1;
        let distance = value - self.mean;
        self.mean += distance / self.count as f64;
        self.squares += distance * (value - self.mean);
    }

    /// Removes a previously added `value`, by the inverse of the same method. Returns false if `value` was so much
    /// greater than the others that the remaining value is too inexact: the others must then be added again.
    pub(crate) fn remove(&mut self, value: &Bson) -> bool {
        let Some(number) = Number::of(value) else { return true };
        let value = number.to_double();
        if !value.is_finite() {
            self.specials -= 1;
            return true;
        }
        self.remove_finite(value)
    }

    /// Removes a finite number; see [`Deviation::remove`].
    pub(super) fn remove_finite(&mut self, value: f64) -> bool {
        self.count -= 1;
        if self.count == 0 {
            *self = Self { specials: self.specials, ..Self::default() };
            return true;
        }
        let distance = value - self.mean;
        self.mean -= distance / self.count as f64;
        let before = self.squares;
        // Rounding can remove slightly more than there was.
        self.squares = (before - distance * (value - self.mean)).max(0.0);
        self.mean.is_finite() && self.squares >= before * HARDLY_LEFT
    }

    /// The population deviation; None without numbers.
    pub(crate) fn of_population(&self) -> Option<Bson> {
        self.over(self.count + self.specials)
    }

    /// The sample deviation; None for fewer than two numbers.
    pub(crate) fn of_sample(&self) -> Option<Bson> {
        self.over((self.count + self.specials).saturating_sub(1))
    }

    fn over(&self, count: u64) -> Option<Bson> {
        let squares = if self.specials == 0 { self.squares } else { f64::NAN };
        (count > 0).then(|| double((squares / count as f64).sqrt()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_populations_and_samples() {
        let cases: [(&[i32], Option<f64>, Option<f64>); 3] = [
            (&[], None, None),
            (&[4], Some(0.0), None),
            (&[2, 4, 4, 4, 5, 5, 7, 9], Some(2.0), Some((32.0f64 / 7.0).sqrt())),
        ];
        for (values, population, sample) in cases {
            let mut deviation = Deviation::default();
            deviation.add(&Bson::Null);
            values.iter().for_each(|value| deviation.add(&Bson::Int32(*value)));
            assert_eq!(deviation.of_population(), population.map(Bson::Double), "{values:?}");
            assert_eq!(deviation.of_sample(), sample.map(Bson::Double), "{values:?}");
        }
    }

    #[test]
    fn what_is_taken_back_leaves_nothing() {
        let mut deviation = Deviation::default();
        for value in [8, 4, 2] {
            deviation.add(&Bson::Int32(value));
        }
        assert!(deviation.remove(&Bson::Int32(8)) && deviation.remove(&Bson::Null));
        let Some(Bson::Double(left)) = deviation.of_population() else { panic!("two numbers are left") };
        assert!((left - 1.0).abs() < 1e-12, "{left}");
        for special in [f64::INFINITY, f64::NAN] {
            deviation.add(&Bson::Double(special));
            assert_eq!(deviation.of_sample().unwrap().as_f64().map(f64::is_nan), Some(true));
            assert!(deviation.remove(&Bson::Double(special)));
            assert_eq!(deviation.of_population(), Some(Bson::Double(left)), "{special}");
        }
        for value in [f64::MAX, f64::MIN] {
            deviation.add(&Bson::Double(value));
        }
        assert!(!deviation.remove(&Bson::Double(f64::MAX)), "the rest cannot be determined");
        let mut deviation = Deviation::default();
        for value in [1e20, 1.0, 3.0] {
            deviation.add(&Bson::Double(value));
        }
        assert!(!deviation.remove(&Bson::Double(1e20)), "nothing but rounding errors is left");
    }
}
