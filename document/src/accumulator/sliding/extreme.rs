//! `$min` and `$max` over a sliding window.

use std::{cmp::Ordering, collections::VecDeque};

use bson::Bson;

use super::{Inputs, Sliding};
use crate::{Collation, DocumentError};

/// The best input, and those that will be the best once earlier ones have left: each is worse than or equal to the
/// previous one.
pub(in crate::accumulator) struct SlidingExtreme {
    /// How a better value compares to a worse one.
    better: Ordering,
    collation: Collation,
    numbers: VecDeque<u64>,
}

impl SlidingExtreme {
    pub(in crate::accumulator) fn least(collation: &Collation) -> Self {
        Self { better: Ordering::Less, collation: collation.clone(), numbers: VecDeque::new() }
    }

    pub(in crate::accumulator) fn greatest(collation: &Collation) -> Self {
        Self { better: Ordering::Greater, collation: collation.clone(), numbers: VecDeque::new() }
    }
}

impl Sliding for SlidingExtreme {
    fn add(&mut self, inputs: &Inputs) -> Result<(), DocumentError> {
        let Some((number, input)) = inputs.last() else { return Ok(()) };
        if matches!(input, Bson::Null | Bson::Undefined) {
            return Ok(());
        }
        // An input before a better one leaves first, and is never the best again.
        while let Some(last) = self.numbers.back().and_then(|last| inputs.get(*last))
            && self.collation.compare(input, last) == self.better
        {
            self.numbers.pop_back();
        }
        self.numbers.push_back(number);
        Ok(())
    }

    fn remove(&mut self, number: u64, _: &Option<Bson>) {
        if self.numbers.front() == Some(&number) {
            self.numbers.pop_front();
        }
    }

    fn value(&self, inputs: &Inputs) -> Result<Bson, DocumentError> {
        let best = self.numbers.front().and_then(|first| inputs.get(*first));
        Ok(best.cloned().unwrap_or(Bson::Null))
    }

    fn held(&self) -> usize {
        size_of::<Self>() + self.numbers.len() * size_of::<u64>()
    }
}
