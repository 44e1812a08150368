//! `$locf` and `$shift`: values copied from another row.

use std::collections::VecDeque;

use bson::Bson;

use crate::{
    DocumentError,
    accumulator::{AccumulatorState, footprint},
};

/// The value of one row of the window.
pub(super) struct Carried {
    /// The default value.
    default: Bson,
    value: Option<Bson>,
    /// Whether null is a regular value.
    nulls: bool,
}

impl Carried {
    /// The last value that is neither null nor missing.
    pub(super) fn last_value() -> Self {
        Self { default: Bson::Null, value: None, nulls: false }
    }

    /// The value of the only row in the window, null if it is missing; `default` if there is no row.
    pub(super) fn one_row(default: Bson) -> Self {
        Self { default, value: None, nulls: true }
    }
}

impl AccumulatorState for Carried {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        if self.nulls || !matches!(input, None | Some(Bson::Null | Bson::Undefined)) {
            self.value = input;
        }
        Ok(())
    }

    fn remove(&mut self, _: &Option<Bson>, rest: &VecDeque<Option<Bson>>) -> bool {
        if rest.is_empty() {
            self.value = None;
        }
        true
    }

    fn value(&self) -> Result<Bson, DocumentError> {
        Ok(self.value.as_ref().unwrap_or(&self.default).clone())
    }

    fn held(&self) -> usize {
        size_of::<Self>() + self.value.as_ref().map_or(0, footprint)
    }
}
