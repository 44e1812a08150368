//! `$expMovingAvg`.

use bson::Bson;

use crate::{
    DocumentError,
    accumulator::AccumulatorState,
    number::{Decimal, Number, double},
};

/// The weight of the newest value; the rest is that of the previous average. In decimals, as in MongoDB, so that thirds
/// and tenths cause no visible rounding errors.
#[derive(Clone, Copy)]
pub(super) struct Weight {
    alpha: Decimal,
}

impl Weight {
    /// For `N`: 2 / (N + 1).
    pub(super) fn of_rows(rows: &Bson) -> Result<Self, DocumentError> {
        let rows =
            Number::of(rows).and_then(Number::to_integer).filter(|rows| *rows > 0).ok_or_else(|| {
                DocumentError::failed_to_parse("'N' field must be an integer greater than zero")
            })?;
        let next = Decimal::from_int(rows).add(Decimal::from_int(1));
        Ok(Self { alpha: Decimal::from_int(2).divide(next) })
    }

    /// That of `alpha`.
    pub(super) fn of_alpha(alpha: &Bson) -> Result<Self, DocumentError> {
        Number::of(alpha)
            .filter(|alpha| alpha.to_double() > 0.0 && alpha.to_double() < 1.0)
            .map(|alpha| Self { alpha: alpha.to_decimal() })
            .ok_or_else(|| DocumentError::failed_to_parse("'alpha' must be between 0 and 1 (exclusive)"))
    }
}

/// An exponentially weighted average. Values that aren't numeric are ignored.
pub(super) struct MovingAverage {
    weight: Weight,
    value: Option<Decimal>,
    /// Whether the result is a decimal, because an input was.
    is_decimal: bool,
}

impl MovingAverage {
    pub(super) fn new(weight: Weight) -> Self {
        Self { weight, value: None, is_decimal: false }
    }
}

impl AccumulatorState for MovingAverage {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        let Some(number) = input.as_ref().and_then(Number::of) else { return Ok(()) };
        self.is_decimal |= matches!(number, Number::Decimal(_));
        let newest = number.to_decimal();
        let alpha = self.weight.alpha;
        self.value = Some(match self.value {
            None => newest,
            Some(last) => {
                let rest = Decimal::from_int(1).subtract(alpha);
                newest.multiply(alpha).add(last.multiply(rest))
            }
        });
        Ok(())
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        Ok(match self.value {
            None => Bson::Null,
            Some(value) if self.is_decimal => Bson::Decimal128(value.to_bson()),
            Some(value) => double(value.to_double()),
        })
    }

    fn held(&self) -> usize {
        size_of::<Self>()
    }
}
