//! A stage at work.

use std::sync::Arc;

use bson::Document;

use super::{Execution, Host, context::Context, sink::Sink};
use crate::{
    DocumentError, MAX_COMPUTED_BYTES, MAX_NESTING, RowBytes, Variables,
    decode::decode_own,
    raw::{RawValue, Row, encoded},
};

/// What a stage passes on for a row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flow {
    Nothing,
    /// That row.
    Same,
    /// The document that it has written. The chain adds the metadata of the row, unless the stage has written new metadata.
    Written,
}

impl Flow {
    pub(super) fn same_if(passes: bool) -> Self {
        if passes { Self::Same } else { Self::Nothing }
    }
}

/// A running stage: encoded rows go in and come out one at a time. The caller takes all finished rows before it adds more, so
/// that a stage buffers only what its semantics require. It gets `out` empty, and may use it for anything unless it writes a row.
pub(super) trait Operator<H: Host>: Send {
    /// Takes a row.
    fn push(&mut self, row: RowBytes<'_>, out: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error>;

    /// Itself, if it keeps its input by a key.
    fn sink(&mut self) -> Option<&mut dyn Sink<H>> {
        None
    }

    /// Signals the end of the input.
    fn end(&mut self, _context: &Context<H>) -> Result<(), H::Error> {
        Ok(())
    }

    /// Writes the next row that needs no further input, with its metadata; false if there is none.
    fn next(&mut self, _out: &mut Vec<u8>, _context: &Context<H>) -> Result<bool, H::Error> {
        Ok(false)
    }

    /// Starts a pipeline whose rows follow its last one.
    fn sequel(&self, _context: &Context<H>) -> Result<Option<Box<Execution<H>>>, H::Error> {
        Ok(None)
    }

    /// Whether further input would change nothing. Then [`Operator::end`] is not called.
    fn is_done(&self) -> bool {
        false
    }
}

/// A stage that converts each row separately to at most one row.
pub(super) trait Transform: Send + Sync {
    /// Whether an output row can be larger than its input, so that its size must be checked.
    const BUILDS: bool = false;

    /// The output for `row`; `None` if it is removed.
    fn apply(&self, row: Document, variables: &Variables) -> Result<Option<Document>, DocumentError>;

    /// The output for an encoded row; `None` leaves it to [`Transform::apply`].
    fn in_place(&self, _row: &Row<'_>, _out: &mut Vec<u8>) -> Result<Option<Flow>, DocumentError> {
        Ok(None)
    }
}

impl<H: Host, T: Transform> Operator<H> for Arc<T> {
    fn push(&mut self, row: RowBytes<'_>, out: &mut Vec<u8>, context: &Context<H>) -> Result<Flow, H::Error> {
        let row = context.row(row);
        let Some(flow) = self.in_place(&row, out)? else {
            let Some(row) = transform(&**self, decode_own(row.bytes())?, &*row.decoded_variables()?)? else {
                return Ok(Flow::Nothing);
            };
            *out = encoded(&row)?;
            return Ok(Flow::Written);
        };
        check_size(out)?;
        Ok(flow)
    }
}

/// Applies `stage` to a decoded row and checks the result.
///
/// # Errors
///
/// Those of the stage and of [`check_row`].
pub(super) fn transform<T: Transform>(
    stage: &T,
    row: Document,
    variables: &Variables,
) -> Result<Option<Document>, DocumentError> {
    let row = stage.apply(row, variables)?;
    if T::BUILDS
        && let Some(row) = &row
        && variables.limits.measure(row)? > variables.limits.computed_bytes
    {
        return Err(too_large(variables.limits.computed_bytes));
    }
    Ok(row)
}

/// Checks whether a row can be passed to the next stage.
///
/// # Errors
///
/// `BSONObjectTooLarge` past [`MAX_COMPUTED_BYTES`]; `Overflow` if it is nested deeper than a document may be.
pub(super) fn check_row(row: &[u8]) -> Result<(), DocumentError> {
    RawValue::Document(row).check_nesting(MAX_NESTING)?;
    check_size(row)
}

/// As [`check_row`], for a stage that has checked the nesting of what it added.
#[inline]
pub(super) fn check_size(row: &[u8]) -> Result<(), DocumentError> {
    if row.len() > MAX_COMPUTED_BYTES { Err(too_large(MAX_COMPUTED_BYTES)) } else { Ok(()) }
}

fn too_large(limit: usize) -> DocumentError {
    DocumentError::bson_object_too_large(format!(
        "a document between two stages exceeds {limit} bytes: use $unwind earlier, or $project fewer fields"
    ))
}
