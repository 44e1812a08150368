//! `$addToSet` over a sliding window.

use std::collections::{BTreeMap, VecDeque};

use bson::Bson;

use super::{Inputs, Sliding};
use crate::{Collation, DocumentError};

/// Memory per key besides its bytes.
const KEY_BYTES: usize = size_of::<(Vec<u8>, VecDeque<u64>)>();

/// The inputs by key. Of equal ones, the first in the window is returned.
#[derive(Default)]
pub(in crate::accumulator) struct SlidingSet {
    /// Never an empty list.
    numbers: BTreeMap<Vec<u8>, VecDeque<u64>>,
    held: usize,
    collation: Collation,
}

impl SlidingSet {
    pub(in crate::accumulator) fn new(collation: &Collation) -> Self {
        Self { collation: collation.clone(), ..Self::default() }
    }
}

impl Sliding for SlidingSet {
    fn add(&mut self, inputs: &Inputs) -> Result<(), DocumentError> {
        let Some((number, input)) = inputs.last() else { return Ok(()) };
        let key = self.collation.key(input)?;
        let key_bytes = KEY_BYTES + key.len();
        let equal = self.numbers.entry(key).or_default();
        self.held += size_of::<u64>() + if equal.is_empty() { key_bytes } else { 0 };
        equal.push_back(number);
        Ok(())
    }

    fn remove(&mut self, _: u64, gone: &Option<Bson>) {
        // Values without a key were rejected when they were added.
        let Some(key) = gone.as_ref().and_then(|gone| self.collation.key(gone).ok()) else { return };
        let Some(equal) = self.numbers.get_mut(&key) else { return };
        equal.pop_front();
        self.held -= size_of::<u64>();
        if equal.is_empty() {
            self.held -= KEY_BYTES + key.len();
            self.numbers.remove(&key);
        }
    }

    fn value(&self, inputs: &Inputs) -> Result<Bson, DocumentError> {
        let firsts = self.numbers.values().filter_map(VecDeque::front);
        Ok(Bson::Array(firsts.filter_map(|first| inputs.get(*first)).cloned().collect()))
    }

    fn held(&self) -> usize {
        size_of::<Self>() + self.held
    }
}
