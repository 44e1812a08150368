//! `$first` and `$last`: the value of one document, null if it is missing.

use std::collections::VecDeque;

use bson::Bson;

use super::{AccumulatorState, Packed, state::add_encoded};
use crate::{
    DocumentError,
    raw::{RawValue, Writer},
};

/// The first input.
#[derive(Default)]
pub(super) struct First(Option<Packed>);

impl AccumulatorState for First {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        add_encoded(self, input)
    }

    fn add_raw(&mut self, input: RawValue<'_>) -> Result<(), DocumentError> {
        if self.0.is_none() {
            self.0 = Some(Packed::of(input)?);
        }
        Ok(())
    }

    fn remove(&mut self, _: &Option<Bson>, rest: &VecDeque<Option<Bson>>) -> bool {
        let next = rest.front().map(|next| Packed::new(next.clone().unwrap_or(Bson::Null)));
        // Values that can't be packed were rejected when they were added.
        self.0 = next.and_then(Result::ok);
        true
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        self.0.as_ref().map_or(Ok(Bson::Null), Packed::value)
    }

    fn write(&self, name: &[u8], row: &mut Writer<'_>) -> Result<(), DocumentError> {
        row.field(name, self.0.as_ref().map_or(RawValue::Null, Packed::raw))
    }

    fn held(&self) -> usize {
        size_of::<Self>() + self.0.as_ref().map_or(0, Packed::held)
    }
}

/// The last input.
#[derive(Default)]
pub(super) struct Last(Option<Packed>);

impl AccumulatorState for Last {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        add_encoded(self, input)
    }

    fn add_raw(&mut self, input: RawValue<'_>) -> Result<(), DocumentError> {
        self.0 = Some(Packed::of(input)?);
        Ok(())
    }

    fn remove(&mut self, _: &Option<Bson>, rest: &VecDeque<Option<Bson>>) -> bool {
        if rest.is_empty() {
            *self = Self::default();
        }
        true
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        self.0.as_ref().map_or(Ok(Bson::Null), Packed::value)
    }

    fn write(&self, name: &[u8], row: &mut Writer<'_>) -> Result<(), DocumentError> {
        row.field(name, self.0.as_ref().map_or(RawValue::Null, Packed::raw))
    }

    fn held(&self) -> usize {
        size_of::<Self>() + self.0.as_ref().map_or(0, Packed::held)
    }
}
