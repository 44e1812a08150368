//! The inputs of a window.

use std::collections::VecDeque;

use bson::Bson;

use crate::accumulator::footprint;

/// The inputs of a window in order, `None` for a missing one. They are numbered from 0, and numbers are never reused.
#[derive(Default)]
pub(crate) struct Inputs {
    values: VecDeque<Option<Bson>>,
    /// The number of the first input, current or future.
    first: u64,
    held: usize,
}

impl Inputs {
    /// Appends one.
    pub(crate) fn push(&mut self, input: Option<Bson>) {
        self.held += held(&input);
        self.values.push_back(input);
    }

    /// Removes the first input, and returns it with its number.
    pub(crate) fn pop(&mut self) -> Option<(u64, Option<Bson>)> {
        let input = self.values.pop_front()?;
        self.held -= held(&input);
        self.first += 1;
        Some((self.first - 1, input))
    }

    /// The number of the first one.
    pub(crate) fn first(&self) -> Option<u64> {
        (!self.values.is_empty()).then_some(self.first)
    }

    /// The last one with its number; `None` if it is missing.
    pub(super) fn last(&self) -> Option<(u64, &Bson)> {
        let last = self.values.back()?.as_ref()?;
        Some((self.first + self.values.len() as u64 - 1, last))
    }

    /// The one with this number; `None` if it is missing or has left.
    pub(super) fn get(&self, number: u64) -> Option<&Bson> {
        self.values.get(usize::try_from(number.checked_sub(self.first)?).ok()?)?.as_ref()
    }

    /// All of them.
    pub(crate) fn values(&self) -> &VecDeque<Option<Bson>> {
        &self.values
    }

    /// Their approximate memory in bytes.
    pub(crate) fn held(&self) -> usize {
        self.held
    }
}

fn held(input: &Option<Bson>) -> usize {
    size_of::<Option<Bson>>() + input.as_ref().map_or(0, footprint)
}
