//! `$concatArrays` and `$setUnion`.

use std::collections::VecDeque;

use bson::Bson;

use super::{AccumulatorState, state::add_encoded};
use crate::{
    DocumentError,
    compare::type_name,
    memory,
    raw::{RawValue, Writer},
};

/// Gives another accumulator the elements of its inputs.
pub(super) struct Flattened<S>(pub(super) S);

impl<S: AccumulatorState> AccumulatorState for Flattened<S> {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        add_encoded(self, input)
    }

    fn add_raw(&mut self, input: RawValue<'_>) -> Result<(), DocumentError> {
        if !input.is_array() && !input.is_missing() {
            return Err(DocumentError::type_mismatch(format!(
                "$concatArrays and $setUnion accumulate arrays, not {}",
                type_name(&input.decode()?)
            )));
        }
        input.values()?.try_for_each(|element| memory::check().and_then(|()| self.0.add_raw(element?)))
    }

    fn remove(&mut self, gone: &Option<Bson>, rest: &VecDeque<Option<Bson>>) -> bool {
        gone.iter()
            .filter_map(Bson::as_array)
            .flatten()
            .all(|element| self.0.remove(&Some(element.clone()), rest))
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        self.0.value()
    }

    fn write(&self, name: &[u8], row: &mut Writer<'_>) -> Result<(), DocumentError> {
        self.0.write(name, row)
    }

    fn held(&self) -> usize {
        self.0.held()
    }
}
