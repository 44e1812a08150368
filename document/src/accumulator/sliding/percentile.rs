//! `$median` and `$percentile` over a sliding window.

use bson::Bson;

use super::{Inputs, Sliding, numbers::Numbers};
use crate::{
    DocumentError,
    accumulator::percentile::{number, rank, show},
};

/// All numeric inputs: merged ones couldn't be removed, so the result is always exact.
pub(in crate::accumulator) struct SlidingPercentile {
    /// The requested percentiles; empty for the median.
    asked: Vec<f64>,
    numbers: Numbers,
}

impl SlidingPercentile {
    pub(in crate::accumulator) fn new(asked: Vec<f64>) -> Self {
        Self { asked, numbers: Numbers::default() }
    }
}

impl Sliding for SlidingPercentile {
    fn add(&mut self, inputs: &Inputs) -> Result<(), DocumentError> {
        if let Some(number) = inputs.last().and_then(|(_, input)| number(input)) {
            self.numbers.insert(number);
        }
        Ok(())
    }

    fn remove(&mut self, _: u64, gone: &Option<Bson>) {
        if let Some(number) = gone.as_ref().and_then(number) {
            self.numbers.remove(number);
        }
    }

    fn value(&self, _: &Inputs) -> Result<Bson, DocumentError> {
        let count = self.numbers.len();
        Ok(show(&self.asked, |part| {
            let place = (rank(part, count as f64) as usize).min(count).saturating_sub(1);
            self.numbers.get(place)
        }))
    }

    fn held(&self) -> usize {
        size_of::<Self>() + self.numbers.held()
    }
}
