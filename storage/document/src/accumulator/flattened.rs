//! `$concatArrays` and `$setUnion`.

use std::collections::VecDeque;

use bson::Bson;

use super::AccumulatorState;
use crate::{DocumentError, compare::type_name};

/// Gives another accumulator the elements of its inputs.
pub(super) struct Flattened<S>(pub(super) S);

impl<S: AccumulatorState> AccumulatorState for Flattened<S> {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        match input {
            None => Ok(()),
            Some(Bson::Array(elements)) => {
                elements.into_iter().try_for_each(|element| self.0.add(Some(element)))
            }
            Some(other) => Err(DocumentError::type_mismatch(format!(
                "$concatArrays and $setUnion accumulate arrays, not {}",
                type_name(&other)
            ))),
        }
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

    fn held(&self) -> usize {
        self.0.held()
    }
}
