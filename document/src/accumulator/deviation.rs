//! `$stdDevPop` and `$stdDevSamp`: of the numeric inputs, null if there are too few.

use std::collections::VecDeque;

use bson::Bson;

use super::AccumulatorState;
use crate::{DocumentError, number};

/// A running standard deviation.
pub(super) struct Deviation {
    deviation: number::Deviation,
    sample: bool,
}

impl Deviation {
    pub(super) fn of_population() -> Self {
        Self { deviation: number::Deviation::default(), sample: false }
    }

    pub(super) fn of_sample() -> Self {
        Self { deviation: number::Deviation::default(), sample: true }
    }
}

impl AccumulatorState for Deviation {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        if let Some(input) = input {
            self.deviation.add(&input);
        }
        Ok(())
    }

    fn remove(&mut self, gone: &Option<Bson>, _: &VecDeque<Option<Bson>>) -> bool {
        gone.as_ref().is_none_or(|gone| self.deviation.remove(gone))
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        let value = if self.sample { self.deviation.of_sample() } else { self.deviation.of_population() };
        Ok(value.unwrap_or(Bson::Null))
    }

    fn held(&self) -> usize {
        size_of::<Self>()
    }
}
