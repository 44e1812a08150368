//! Computes the fields of a projection for one document.

use std::collections::{BTreeMap, btree_map::Entry};

use bson::{Bson, Document};

use super::computed::Computed;
use crate::{DocumentError, Variables};

/// The original document, and the values computed from it.
///
/// A field within an array is computed once for all elements, and copied into each, so that the work doesn't grow with
/// the array.
pub(super) struct Evaluation<'a> {
    document: &'a Document,
    variables: &'a Variables,
    /// Whether unnamed fields are omitted.
    pub(super) including: bool,
    /// The arrays enclosing the current position.
    arrays: usize,
    /// Values of fields within arrays and their sizes, by slot.
    kept: BTreeMap<usize, (Option<Bson>, usize)>,
    bytes_left: usize,
}

impl<'a> Evaluation<'a> {
    pub(super) fn new(document: &'a Document, variables: &'a Variables, including: bool) -> Self {
        Self {
            document,
            variables,
            including,
            arrays: 0,
            kept: BTreeMap::new(),
            bytes_left: variables.limits.computed_bytes,
        }
    }

    /// Called when entering an array.
    pub(super) fn enter_array(&mut self) {
        self.arrays += 1;
    }

    /// Called when leaving an array.
    pub(super) fn leave_array(&mut self) {
        self.arrays -= 1;
    }

    /// The value of a field; None if it is missing.
    pub(super) fn compute(&mut self, computed: &Computed) -> Result<Option<Bson>, DocumentError> {
        if self.arrays == 0 {
            let (value, bytes) = evaluate(computed, self.document, self.variables)?;
            self.spend(bytes)?;
            return Ok(value);
        }
        let (value, bytes) = match self.kept.entry(computed.slot) {
            Entry::Occupied(kept) => kept.into_mut(),
            Entry::Vacant(free) => free.insert(evaluate(computed, self.document, self.variables)?),
        };
        spend(&mut self.bytes_left, *bytes, self.variables)?;
        Ok(value.clone())
    }

    /// Counts the added bytes.
    ///
    /// # Errors
    ///
    /// 10334 past [`crate::MAX_COMPUTED_BYTES`].
    pub(super) fn spend(&mut self, bytes: usize) -> Result<(), DocumentError> {
        spend(&mut self.bytes_left, bytes, self.variables)
    }
}

fn evaluate(
    computed: &Computed,
    document: &Document,
    variables: &Variables,
) -> Result<(Option<Bson>, usize), DocumentError> {
    let value = computed.evaluate(document, variables)?;
    let bytes = variables.limits.value_length(value.as_ref())?;
    Ok((value, bytes))
}

/// Two more bytes for each value: its type and the terminator of its name.
fn spend(left: &mut usize, bytes: usize, variables: &Variables) -> Result<(), DocumentError> {
    *left = left.checked_sub(bytes + 2).ok_or_else(|| {
        DocumentError::bson_object_too_large(format!(
            "the computed fields of one document exceed {} bytes",
            variables.limits.computed_bytes
        ))
    })?;
    Ok(())
}
