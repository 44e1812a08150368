//! Stages that keep their input by a key, such as sorts and groups. Any thread of a scan can compute the key of a row and
//! the record to keep, so that the stage itself only files them, in the order of the rows.

use std::sync::Arc;

use super::{Host, context::Context};
use crate::{DocumentError, raw::Row};

/// The part of such a stage that needs no other row.
pub(super) trait Keying: Send + Sync {
    /// Writes the key of `row` and then its record into the empty `out`. Returns the length of the key; `None` if the row
    /// can't change the result.
    fn write_keyed(&self, row: &Row<'_>, out: &mut Vec<u8>) -> Result<Option<usize>, DocumentError>;

    /// Whether `row` surely can't change the result. `key` is empty scratch space.
    fn rejects(&self, _row: &Row<'_>, _key: &mut Vec<u8>) -> bool {
        false
    }
}

/// The running stage. It has no rows before its input ends.
pub(super) trait Sink<H: Host> {
    /// `None` if keys depend on the position of a row.
    fn keying(&self) -> Option<Arc<dyn Keying>>;

    /// Has the effect of pushing the row that these were made of.
    fn push_keyed(&mut self, key: &[u8], record: &[u8], context: &Context<H>) -> Result<(), H::Error>;
}
