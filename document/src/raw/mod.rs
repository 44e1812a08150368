//! Values that borrow encoded BSON. Reads work on these, because a decoded document takes an allocation for each name and
//! string, and up to 60 times the memory.
//!
//! Invariant: what is computed *in place* has the result that the decoded document gives. Rare operators, errors and
//! limits are [`Declined`], and left to the code for decoded documents, which writes use too.
//!
//! | file | content |
//! | --- | --- |
//! | `elements` | walks the fields of encoded bytes |
//! | `value`, `members`, `order` | a value, what it contains, and comparisons |
//! | `row` | a document with the memory and the steps of its evaluation |
//! | `row_bytes` | a document with its metadata |
//! | `write` | from values to bytes |
//! | `field_set` | copies some fields of a document |
//! | `glance` | single fields, for inserts |

mod elements;
mod field_set;
mod glance;
mod members;
mod order;
mod row;
mod row_bytes;
mod value;
mod write;

pub(crate) use elements::{Element, Elements, MAX_SEARCHED_NAMES, WIDE_BYTES, kind, name_bit, same_name};
pub use field_set::FieldSet;
pub use glance::{date_field, encoded_field, is_field_surely_sorted};
pub(crate) use row::Row;
pub use row_bytes::RowBytes;
pub(crate) use value::RawValue;
pub(crate) use write::{Writer, append, encoded, merge_fields, set_path, unencodable};

use crate::DocumentError;

/// A document or an array without members.
pub(crate) const EMPTY: &[u8] = &[5, 0, 0, 0, 0];

/// The bytes are not well-formed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Damaged;

/// The work is left to the code for decoded documents.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Declined;

/// The result of an evaluation in place.
pub(crate) type InPlace<'r> = Result<RawValue<'r>, Declined>;

impl From<Damaged> for DocumentError {
    #[cold]
    fn from(_: Damaged) -> Self {
        crate::decode::malformed(())
    }
}

impl From<Damaged> for Declined {
    #[inline]
    fn from(_: Damaged) -> Self {
        Self
    }
}

impl From<DocumentError> for Declined {
    #[cold]
    fn from(_: DocumentError) -> Self {
        Self
    }
}

#[cfg(test)]
mod tests;
