//! `$minN`, `$top` and similar accumulators over a sliding window.

use std::collections::BTreeSet;

use bson::Bson;

use super::{Inputs, Sliding};
use crate::{DocumentError, accumulator::choice::Choice};

/// Memory per input besides the bytes of its key.
const ENTRY_BYTES: usize = size_of::<(Vec<u8>, u64)>();

/// All inputs by key and number, the first or last of which are the result.
pub(in crate::accumulator) struct SlidingRanking {
    choice: Choice,
    order: BTreeSet<(Vec<u8>, u64)>,
    held: usize,
}

impl SlidingRanking {
    pub(in crate::accumulator) fn new(choice: Choice) -> Self {
        Self { choice, order: BTreeSet::new(), held: 0 }
    }

    /// The numbers of the inputs with the greatest keys, ascending by key.
    ///
    /// Inputs that share the least key may not all be included: as in a group, a new one is not added once there are
    /// enough, and the first added is the first replaced by a greater key.
    fn greatest(&self) -> Vec<u64> {
        let count = self.choice.count;
        let Some((least, _)) = self.order.iter().nth_back(count - 1) else {
            return self.order.iter().map(|(_, number)| *number).collect();
        };
        let greater = self.order.iter().rev().take_while(|(key, _)| key > least);
        let mut greater: Vec<u64> = greater.map(|(_, number)| *number).collect();
        greater.reverse();
        let equal = self.order.range((least.clone(), 0)..).take_while(|(key, _)| key == least);
        let equal: Vec<u64> = equal.take(count).map(|(_, number)| *number).collect();
        let mut came = [greater.as_slice(), &equal].concat();
        came.sort_unstable();
        let had_place = equal.partition_point(|number| *number <= came[count - 1]);
        let kept = equal[..had_place].iter().skip(had_place + greater.len() - count);
        kept.chain(&greater).copied().collect()
    }
}

impl Sliding for SlidingRanking {
    fn add(&mut self, inputs: &Inputs) -> Result<(), DocumentError> {
        let Some((number, input)) = inputs.last() else { return Ok(()) };
        if let Some(key) = self.choice.key(input)? {
            self.held += ENTRY_BYTES + key.len();
            self.order.insert((key.into_owned(), number));
        }
        Ok(())
    }

    fn remove(&mut self, number: u64, gone: &Option<Bson>) {
        // Values without a key were rejected when they were added.
        let key = gone.as_ref().and_then(|gone| self.choice.key(gone).ok()?);
        if let Some(key) = key {
            self.held -= ENTRY_BYTES + key.len();
            self.order.remove(&(key.into_owned(), number));
        }
    }

    fn value(&self, inputs: &Inputs) -> Result<Bson, DocumentError> {
        let numbers = match self.choice.greatest {
            true => self.greatest(),
            false => self.order.iter().take(self.choice.count).map(|(_, number)| *number).collect(),
        };
        let chosen = numbers.into_iter().filter_map(|number| inputs.get(number));
        Ok(self.choice.show(chosen.map(|input| self.choice.value(input.clone()))))
    }

    fn held(&self) -> usize {
        size_of::<Self>() + self.held
    }
}
