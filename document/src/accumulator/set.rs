//! `$addToSet`.

use std::collections::BTreeMap;

use bson::Bson;

use super::{AccumulatorState, Packed, pushed::check_held, state::add_encoded};
use crate::{
    Collation, DocumentError,
    raw::{RawValue, Writer},
};

/// Distinct values, in the order of all values; the first of equal ones is kept. MongoDB defines no order.
#[derive(Default)]
pub(super) struct Set {
    values: BTreeMap<Vec<u8>, Packed>,
    held: usize,
    collation: Collation,
}

impl Set {
    pub(super) fn new(collation: &Collation) -> Self {
        Self { collation: collation.clone(), ..Self::default() }
    }
}

impl AccumulatorState for Set {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        add_encoded(self, input)
    }

    fn add_raw(&mut self, input: RawValue<'_>) -> Result<(), DocumentError> {
        if input.is_missing() {
            return Ok(());
        }
        let key = input.key(&self.collation)?;
        if self.values.contains_key(&key) {
            return Ok(());
        }
        let value = Packed::of(input)?;
        self.held += key.len() + value.held();
        self.values.insert(key, value);
        check_held("$addToSet", self.held)
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        self.values.values().map(Packed::value).collect()
    }

    fn write(&self, name: &[u8], row: &mut Writer<'_>) -> Result<(), DocumentError> {
        row.array(name, self.values.values().map(Packed::raw))
    }

    fn held(&self) -> usize {
        size_of::<Self>() + self.held
    }
}
