//! An accumulator at work.

use std::collections::VecDeque;

use bson::Bson;

use super::Packed;
use crate::{
    DocumentError,
    raw::{RawValue, Writer},
};

/// The state of an accumulator.
pub(crate) trait AccumulatorState: Send {
    /// Adds the input of the next document; `None` if it is missing.
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError>;

    /// As [`AccumulatorState::add`], for an input that is not decoded.
    fn add_raw(&mut self, input: RawValue<'_>) -> Result<(), DocumentError> {
        self.add(input.decode_optional()?)
    }

    /// Removes the oldest input, `gone`; `rest` is the number of those that remain. Returns false if that is
    /// impossible: the state is then invalid, and the rest must be added to a new one.
    fn remove(&mut self, _gone: &Option<Bson>, _rest: &VecDeque<Option<Bson>>) -> bool {
        false
    }

    /// The result so far.
    fn value(&self) -> Result<Bson, DocumentError>;

    /// Appends the result so far as a field.
    fn write(&self, name: &[u8], row: &mut Writer<'_>) -> Result<(), DocumentError> {
        row.decoded_field(name, &self.value()?)
    }

    /// Its approximate memory in bytes.
    fn held(&self) -> usize;
}

/// [`AccumulatorState::add`] of a state that keeps its inputs encoded, and so has its own `add_raw`.
pub(super) fn add_encoded(
    state: &mut impl AccumulatorState,
    input: Option<Bson>,
) -> Result<(), DocumentError> {
    state.add_raw(input.map(Packed::new).transpose()?.as_ref().map_or(RawValue::Missing, Packed::raw))
}
