//! `$covariancePop` and `$covarianceSamp`.

use std::collections::VecDeque;

use bson::Bson;

use crate::{
    DocumentError,
    accumulator::AccumulatorState,
    number::{self, Number},
};

/// The covariance of two values per row.
pub(super) struct Covariance {
    sample: bool,
    covariance: number::Covariance,
}

impl Covariance {
    pub(super) fn new(sample: bool) -> Self {
        Self { sample, covariance: number::Covariance::default() }
    }
}

/// The pair of numbers in an input; others are ignored.
fn pair(input: &Option<Bson>) -> Option<[Number; 2]> {
    let [a, b] = input.as_ref()?.as_array()?.as_slice() else { return None };
    Some([Number::of(a)?, Number::of(b)?])
}

impl AccumulatorState for Covariance {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        if let Some(pair) = pair(&input) {
            self.covariance.add(pair);
        }
        Ok(())
    }

    fn remove(&mut self, gone: &Option<Bson>, _: &VecDeque<Option<Bson>>) -> bool {
        pair(gone).is_none_or(|pair| self.covariance.remove(pair))
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        let value = if self.sample { self.covariance.of_sample() } else { self.covariance.of_population() };
        Ok(value.unwrap_or(Bson::Null))
    }

    fn held(&self) -> usize {
        size_of::<Self>()
    }
}
