//! `$sum` and `$avg` of the numeric inputs.

use std::collections::VecDeque;

use bson::Bson;

use super::{AccumulatorState, state::add_encoded};
use crate::{
    DocumentError,
    number::{self, double, int_or_long},
    raw::RawValue,
};

/// A running sum. With `AVERAGE` the result is the average, which is null without numbers.
///
/// Most sums, such as counts, contain only int32s, and there can be millions of them: these need little memory.
pub(super) enum Sum<const AVERAGE: bool> {
    /// The number of int32s, and their sum.
    Int32s { count: u64, total: i64 },
    /// Numbers of all types.
    Any(Box<number::Sum>),
}

impl<const AVERAGE: bool> Default for Sum<AVERAGE> {
    fn default() -> Self {
        Self::Int32s { count: 0, total: 0 }
    }
}

impl<const AVERAGE: bool> AccumulatorState for Sum<AVERAGE> {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        add_encoded(self, input)
    }

    fn add_raw(&mut self, input: RawValue<'_>) -> Result<(), DocumentError> {
        if let Self::Int32s { count, total } = self {
            if let RawValue::Int32(number) = input {
                *count += 1;
                *total += i64::from(number);
                return Ok(());
            }
            if input.number().is_none() {
                return Ok(());
            }
            *self = Self::Any(Box::new(number::Sum::of_int32s(*count, *total)));
        }
        if let Self::Any(sum) = self {
            sum.add_raw(input);
        }
        Ok(())
    }

    fn remove(&mut self, gone: &Option<Bson>, _: &VecDeque<Option<Bson>>) -> bool {
        match (self, gone) {
            (Self::Int32s { count, total }, Some(Bson::Int32(number))) => {
                *count -= 1;
                *total -= i64::from(*number);
                true
            }
            (Self::Any(sum), Some(gone)) => sum.remove(gone),
            _ => true,
        }
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        Ok(match self {
            Self::Int32s { count: 0, .. } if AVERAGE => Bson::Null,
            Self::Int32s { count, total } if AVERAGE => double(*total as f64 / *count as f64),
            Self::Int32s { total, .. } => int_or_long(*total),
            Self::Any(sum) if AVERAGE => sum.average().unwrap_or(Bson::Null),
            Self::Any(sum) => sum.total(),
        })
    }

    fn held(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Int32s { .. } => 0,
                Self::Any(_) => size_of::<number::Sum>(),
            }
    }
}
