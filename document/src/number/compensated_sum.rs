//! A sum of doubles with compensated rounding errors.

/// A running sum as two doubles, the second of which contains the rounding error of the first: about 107 bits.
///
/// Source: Boldo, Graillat and Muller, "On the robustness of the 2Sum and Fast2Sum algorithms" (2016). MongoDB adds the
/// same way, so that sums agree to the last digit.
#[derive(Clone, Copy, Default)]
pub(super) struct CompensatedSum {
    sum: f64,
    rest: f64,
    /// The sum without the compensation: correct if an infinity makes that meaningless.
    plain: f64,
}

impl CompensatedSum {
    pub(super) fn add(&mut self, value: f64) {
        self.plain += value;
        let value_and_rest = value + self.rest;
        let lost_before = self.rest - (value_and_rest - value);
        let sum = self.sum + value_and_rest;
        let part = sum - value_and_rest;
        let lost = (self.sum - part) + (value_and_rest - (sum - part));
        self.sum = sum;
        self.rest = lost_before + lost;
    }

    /// The sum in two parts, the greater first.
    pub(super) fn parts(self) -> (f64, f64) {
        if self.sum.is_finite() { (self.sum, self.rest) } else { (self.plain, 0.0) }
    }

    /// The sum as a double.
    pub(super) fn value(self) -> f64 {
        self.parts().0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loses_nothing_that_matters() {
        let cases: [(&[f64], (f64, f64)); 5] = [
            (&[0.1; 10], (1.0, 5.551115123125783e-17)),
            (&[1e16, 1.0, -1e16], (0.0, 1.0)),
            (&[0.1, 0.2, -0.3], (0.0, 2.7755575615628914e-17)),
            (&[f64::INFINITY, 1.0, 2.0], (f64::INFINITY, 0.0)),
            (&[], (0.0, 0.0)),
        ];
        for (values, expected) in cases {
            let mut sum = CompensatedSum::default();
            values.iter().for_each(|value| sum.add(*value));
            assert_eq!(sum.parts(), expected, "{values:?}");
        }
    }
}
