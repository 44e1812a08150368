//! `$minN`, `$maxN`, `$top`, `$topN`, `$bottom`, `$bottomN`: the first or last values of an order.

use std::collections::{BTreeMap, VecDeque};

use bson::Bson;

use super::{AccumulatorState, Packed, choice::Choice, pushed::check_held, state::add_encoded};
use crate::{
    DocumentError,
    raw::{RawValue, Writer},
};

/// The values with the least or the greatest keys. A new value never replaces an equal one. Among equal ones, the first
/// is removed first if the greatest are kept, and the last if the least are kept.
pub(super) struct Ranking {
    choice: Choice,
    /// Never an empty list.
    values: BTreeMap<Vec<u8>, VecDeque<Packed>>,
    len: usize,
    held: usize,
}

impl Ranking {
    pub(super) fn new(choice: Choice) -> Self {
        Self { choice, values: BTreeMap::new(), len: 0, held: 0 }
    }

    /// The key to remove next, if there are enough values.
    fn worst(&self) -> Option<&Vec<u8>> {
        if self.len < self.choice.count {
            return None;
        }
        if self.choice.greatest { self.values.keys().next() } else { self.values.keys().next_back() }
    }

    fn forget_worst(&mut self) {
        let greatest = self.choice.greatest;
        let worst = if greatest { self.values.first_entry() } else { self.values.last_entry() };
        let Some(mut worst) = worst else { return };
        let key_bytes = worst.key().len();
        let equal = worst.get_mut();
        if let Some(value) = if greatest { equal.pop_front() } else { equal.pop_back() } {
            self.held -= key_bytes + value.held();
            self.len -= 1;
        }
        if worst.get().is_empty() {
            worst.remove();
        }
    }
}

impl AccumulatorState for Ranking {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        add_encoded(self, input)
    }

    fn add_raw(&mut self, input: RawValue<'_>) -> Result<(), DocumentError> {
        if input.is_missing() {
            return Ok(());
        }
        let Some(key) = self.choice.raw_key(input)? else { return Ok(()) };
        if let Some(worst) = self.worst() {
            let better = if self.choice.greatest { *key > **worst } else { *key < **worst };
            if !better {
                return Ok(());
            }
            self.forget_worst();
        }
        let key = key.into_owned();
        let value = Packed::of(self.choice.raw_value(input)?)?;
        self.held += key.len() + value.held();
        self.len += 1;
        self.values.entry(key).or_default().push_back(value);
        check_held(self.choice.operator, self.held)
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        let values = self.values.values().flatten().map(Packed::value).collect::<Result<Vec<_>, _>>()?;
        Ok(self.choice.show(values.into_iter()))
    }

    fn write(&self, name: &[u8], row: &mut Writer<'_>) -> Result<(), DocumentError> {
        self.choice.write(self.values.values().flatten().map(Packed::raw), name, row)
    }

    fn held(&self) -> usize {
        size_of::<Self>() + self.held
    }
}
