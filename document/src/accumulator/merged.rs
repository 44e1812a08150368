//! `$mergeObjects`.

use bson::Bson;
use indexmap::IndexMap;

use super::{AccumulatorState, Packed, pushed::check_held, state::add_encoded};
use crate::{
    DocumentError,
    compare::type_name,
    raw::{RawValue, Writer},
};

/// The memory of a field beside its name and its value.
const FIELD_BYTES: usize = 48;

/// Merges all inputs into one document: fields keep their first position and get their last value. Null and missing
/// inputs are ignored.
#[derive(Default)]
pub(super) struct Merged {
    fields: IndexMap<Box<[u8]>, Packed, ahash::RandomState>,
    held: usize,
}

impl Merged {
    fn members(&self) -> Vec<(&[u8], RawValue<'_>)> {
        self.fields.iter().map(|(name, value)| (&**name, value.raw())).collect()
    }
}

impl AccumulatorState for Merged {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        add_encoded(self, input)
    }

    fn add_raw(&mut self, input: RawValue<'_>) -> Result<(), DocumentError> {
        if !input.is_document() && !input.is_nullish() {
            let found = type_name(&input.decode()?);
            return Err(DocumentError::location(
                40400,
                format!("$mergeObjects requires object inputs, but an input is of type {found}"),
            ));
        }
        for member in input.members()? {
            let (name, value) = member?;
            let value = Packed::of(value)?;
            self.held += value.held();
            if let Some(known) = self.fields.get_mut(name) {
                self.held -= std::mem::replace(known, value).held();
            } else {
                crate::memory::check()?;
                self.held += FIELD_BYTES + name.len();
                self.fields.insert(name.into(), value);
            }
        }
        check_held("$mergeObjects", self.held)
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        RawValue::Fields(&self.members()).decode()
    }

    fn write(&self, name: &[u8], row: &mut Writer<'_>) -> Result<(), DocumentError> {
        row.field(name, RawValue::Fields(&self.members()))
    }

    fn held(&self) -> usize {
        size_of::<Self>() + self.held
    }
}
