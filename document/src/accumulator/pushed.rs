//! `$push`.

use std::collections::VecDeque;

use bson::Bson;

use super::{AccumulatorState, Packed, state::add_encoded};
use crate::ErrorCode;
use crate::{
    DocumentError,
    limits::MAX_ACCUMULATED_BYTES,
    raw::{RawValue, Writer},
};

/// All inputs in order, except missing ones.
#[derive(Default)]
pub(super) struct Pushed {
    values: VecDeque<Packed>,
    held: usize,
}

/// Checks that `operator` may use this many bytes for one group.
///
/// # Errors
///
/// `ExceededMemoryLimit` if not.
pub(crate) fn check_held(operator: &str, held: usize) -> Result<(), DocumentError> {
    if held <= MAX_ACCUMULATED_BYTES {
        return Ok(());
    }
    Err(DocumentError::new(
        ErrorCode::ExceededMemoryLimit,
        format!(
            "{operator} used too much memory and cannot spill to disk. Memory limit: {MAX_ACCUMULATED_BYTES} bytes"
        ),
    ))
}

impl AccumulatorState for Pushed {
    fn add(&mut self, input: Option<Bson>) -> Result<(), DocumentError> {
        add_encoded(self, input)
    }

    fn add_raw(&mut self, input: RawValue<'_>) -> Result<(), DocumentError> {
        if input.is_missing() {
            return Ok(());
        }
        let value = Packed::of(input)?;
        self.held += value.held();
        self.values.push_back(value);
        check_held("$push", self.held)
    }

    fn remove(&mut self, gone: &Option<Bson>, _: &VecDeque<Option<Bson>>) -> bool {
        if gone.is_some()
            && let Some(first) = self.values.pop_front()
        {
            self.held -= first.held();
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
