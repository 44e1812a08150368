//! Limits the work and the memory of one update on one document.
//!
//! A path can select every element of an array, so a short update can require a large amount of both.

use super::current_path::CurrentPath;
use crate::ErrorCode;
use crate::{DocumentError, MAX_ARRAY_PADDING, MAX_COMPUTED_BYTES, MAX_UPDATE_STEPS, work};

/// The remaining limits.
pub(super) struct Budget {
    /// Nulls that can still be added to arrays. Shared by all paths, since many of them could exhaust the memory.
    padding: usize,
    /// Bytes that values may still add.
    bytes: usize,
    steps: usize,
}

impl Budget {
    pub(super) fn new() -> Self {
        Self { padding: MAX_ARRAY_PADDING, bytes: MAX_COMPUTED_BYTES, steps: MAX_UPDATE_STEPS }
    }

    /// Counts the nulls added before a new element of an array.
    pub(super) fn pad(&mut self, nulls: usize, place: &CurrentPath<'_>) -> Result<(), DocumentError> {
        self.padding = self.padding.checked_sub(nulls).ok_or_else(|| {
            DocumentError::new(
                ErrorCode::CannotBackfillArray,
                format!(
                    "the index in '{place}' is too far past the end of the array: one update can add at most \
                 {MAX_ARRAY_PADDING} nulls"
                ),
            )
        })?;
        Ok(())
    }

    /// Counts bytes that are added to the document, whether or not they remain there.
    pub(super) fn grow(&mut self, bytes: usize) -> Result<(), DocumentError> {
        self.bytes = self.bytes.checked_sub(bytes).ok_or_else(|| {
            DocumentError::updated_too_large(format!(
                "the update adds more than {MAX_COMPUTED_BYTES} bytes to one document"
            ))
        })?;
        Ok(())
    }

    /// Counts steps.
    pub(super) fn work(&mut self, steps: usize) -> Result<(), DocumentError> {
        self.steps = self.steps.checked_sub(steps).ok_or_else(|| {
            DocumentError::bad_value(format!(
                "the update takes more than {MAX_UPDATE_STEPS} steps in one document: use several updates \
                 with fewer fields and array elements"
            ))
        })?;
        Ok(())
    }
}

impl Drop for Budget {
    fn drop(&mut self) {
        work::count(MAX_UPDATE_STEPS - self.steps);
    }
}
