//! A stage at work.

use std::sync::Arc;

use bson::Document;

use super::{Host, context::Context, merge::Merge, sink::Sink};
use crate::limits::Limits;
use crate::{DocumentError, Metadata, Variables};

/// A running stage: rows go in and come out one at a time. The caller takes all finished rows before it adds more, so
/// that a stage buffers only what its semantics require.
pub(super) trait Operator<H: Host>: Send {
    /// Takes a row, and returns the first output row.
    fn push(&mut self, row: Document, context: &Context<H>) -> Result<Option<Document>, H::Error>;

    /// The stage as a [`Sink`], if it is one.
    fn sink(&mut self) -> Option<&mut dyn Sink<H>> {
        None
    }

    /// Its remaining output, if it has sorted its input.
    fn sorted(&mut self) -> Option<&mut Merge<H>> {
        None
    }

    /// Whether it passes or drops rows without looking at them.
    fn is_blind(&self) -> bool {
        false
    }

    /// Signals the end of the input.
    fn end(&mut self, _context: &Context<H>) -> Result<(), H::Error> {
        Ok(())
    }

    /// The next output row that needs no further input.
    fn next(&mut self, _context: &Context<H>) -> Result<Option<Document>, H::Error> {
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
}

impl<H: Host, T: Transform> Operator<H> for Arc<T> {
    fn push(&mut self, row: Document, context: &Context<H>) -> Result<Option<Document>, H::Error> {
        Ok(transform(&**self, row, &context.variables)?)
    }
}

/// Applies `stage` to `row` and checks the result.
///
/// # Errors
///
/// Those of the stage and of [`check_row`].
pub(super) fn transform<T: Transform>(
    stage: &T,
    row: Document,
    variables: &Variables,
) -> Result<Option<Document>, DocumentError> {
    let metadata = T::BUILDS.then(|| row.get(Metadata::FIELD).cloned()).flatten();
    let mut row = stage.apply(row, variables)?;
    if let (Some(row), Some(metadata)) = (&mut row, metadata) {
        row.insert(Metadata::FIELD, metadata);
    }
    if T::BUILDS
        && let Some(row) = &row
    {
        check_row_within(row, variables.limits)?;
    }
    Ok(row)
}

/// Checks whether a row can be passed to the next stage.
///
/// # Errors
///
/// `BSONObjectTooLarge` past [`crate::MAX_COMPUTED_BYTES`]; `Overflow` if it is nested deeper than a document may be.
pub(super) fn check_row(row: &Document) -> Result<(), DocumentError> {
    check_row_within(row, Limits::default())
}

fn check_row_within(row: &Document, limits: Limits) -> Result<(), DocumentError> {
    let limit = limits.computed_bytes;
    if limits.measure(row)? > limit {
        return Err(DocumentError::bson_object_too_large(format!(
            "a document between two stages exceeds {limit} bytes: use $unwind earlier, or \
             $project fewer fields"
        )));
    }
    Ok(())
}
