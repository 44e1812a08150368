//! Counts infinities and NaNs in a sum.

use super::{Decimal, Number};

/// They can't be subtracted from a sum, so they are counted separately.
#[derive(Clone, Copy, Default)]
pub(super) struct Specials {
    above: u64,
    below: u64,
    not_numbers: u64,
}

impl Specials {
    /// Adds `number`; false if it is none of these.
    pub(super) fn add(&mut self, number: Number) -> bool {
        self.count_of(number).map(|count| *count += 1).is_some()
    }

    /// Removes `number`; false if it is none of these.
    pub(super) fn remove(&mut self, number: Number) -> bool {
        self.count_of(number).map(|count| *count -= 1).is_some()
    }

    fn count_of(&mut self, number: Number) -> Option<&mut u64> {
        let negative = match number {
            _ if number.is_nan() => return Some(&mut self.not_numbers),
            Number::Double(value) if value.is_infinite() => value < 0.0,
            Number::Decimal(Decimal::Infinite { negative }) => negative,
            _ => return None,
        };
        Some(if negative { &mut self.below } else { &mut self.above })
    }

    /// The sum with all of them; `None` if there are none.
    pub(super) fn total(&self) -> Option<f64> {
        match (self.above, self.below, self.not_numbers) {
            (0, 0, 0) => None,
            (_, 0, 0) => Some(f64::INFINITY),
            (0, _, 0) => Some(f64::NEG_INFINITY),
            _ => Some(f64::NAN),
        }
    }
}
