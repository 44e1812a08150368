//! `$firstN` and `$lastN`: the values of several documents, null for missing ones.

use std::collections::VecDeque;

use bson::Bson;

use super::{AccumulatorState, Packed, pushed::check_held, state::add_encoded};
use crate::{
    DocumentError,
    raw::{RawValue, Writer},
};

/// The first inputs.
pub(super) struct FirstMany {
    count: usize,
    values: VecDeque<Packed>,
    held: usize,
}

impl FirstMany {
    pub(super) fn new(count: usize) -> Self {
        Self { count, values: VecDeque::new(), held: 0 }
    }
}

impl AccumulatorState for FirstMany {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        add_encoded(self, input)
    }

    fn add_raw(&mut self, input: RawValue<'_>) -> Result<(), DocumentError> {
        if self.values.len() < self.count {
            let value = Packed::of(input)?;
            self.held += value.held();
            self.values.push_back(value);
            check_held("$firstN", self.held)?;
        }
        Ok(())
    }

    fn remove(&mut self, _: &Option<Bson>, rest: &VecDeque<Option<Bson>>) -> bool {
        if let Some(first) = self.values.pop_front() {
            self.held -= first.held();
        }
        let Some(next) = rest.get(self.count - 1) else { return true };
        // An input that can't be packed fails when all are added again.
        let Ok(next) = Packed::new(next.clone().unwrap_or(Bson::Null)) else { return false };
        self.held += next.held();
        self.values.push_back(next);
        true
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        self.values.iter().map(Packed::value).collect()
    }

    fn write(&self, name: &[u8], row: &mut Writer<'_>) -> Result<(), DocumentError> {
        row.array(name, self.values.iter().map(Packed::raw))
    }

    fn held(&self) -> usize {
        size_of::<Self>() + self.held
    }
}

/// The last inputs.
pub(super) struct LastMany {
    count: usize,
    values: VecDeque<Packed>,
    held: usize,
}

impl LastMany {
    pub(super) fn new(count: usize) -> Self {
        Self { count, values: VecDeque::new(), held: 0 }
    }

    fn forget_first(&mut self) {
        if let Some(first) = self.values.pop_front() {
            self.held -= first.held();
        }
    }
}

impl AccumulatorState for LastMany {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        add_encoded(self, input)
    }

    fn add_raw(&mut self, input: RawValue<'_>) -> Result<(), DocumentError> {
        if self.values.len() == self.count {
            self.forget_first();
        }
        let value = Packed::of(input)?;
        self.held += value.held();
        self.values.push_back(value);
        check_held("$lastN", self.held)
    }

    fn remove(&mut self, _: &Option<Bson>, rest: &VecDeque<Option<Bson>>) -> bool {
        if self.values.len() > rest.len() {
            self.forget_first();
        }
        true
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        self.values.iter().map(Packed::value).collect()
    }

    fn write(&self, name: &[u8], row: &mut Writer<'_>) -> Result<(), DocumentError> {
        row.array(name, self.values.iter().map(Packed::raw))
    }

    fn held(&self) -> usize {
        size_of::<Self>() + self.held
    }
}
