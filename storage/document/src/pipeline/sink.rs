//! Stages that read all rows before they return one. As the first stage, they read stored documents in place, and decode
//! only what they look at.

use bson::Document;

use super::{Host, context::Context, host::Lent};
use crate::{DocumentError, FieldReader};

/// Stages that read all rows before they return one.
pub(super) trait Sink<H: Host> {
    /// Has the effect of [`super::operator::Operator::push`].
    fn take_lent(&mut self, row: LentRow<'_>, context: &Context<H>) -> Result<(), H::Error>;
}

/// A document of the store, with the reader of the fields that the pipeline needs.
pub(super) struct LentRow<'a> {
    pub(super) stored: Lent<'a>,
    pub(super) needed: &'a mut FieldReader,
}

impl<'a> LentRow<'a> {
    /// The row.
    pub(super) fn document(self) -> Result<&'a Document, DocumentError> {
        self.stored.fields(self.needed)
    }

    /// The row as BSON, if it is the stored document as it is.
    pub(super) fn encoded(&self) -> Option<&'a [u8]> {
        match self.stored {
            Lent::Encoded(bytes) if self.needed.reads_all() => Some(bytes),
            _ => None,
        }
    }
}
