//! The input of an accumulator from a document.

use crate::{
    DocumentError, Sort,
    expression::Expression,
    raw::{RawValue, Row, kind},
};

/// The length and the subtype, with which binary data begins.
pub(super) const BINARY_HEADER: usize = 5;

/// The input of an accumulator from a document.
#[derive(Clone)]
pub(super) enum Input {
    /// Only that there is one.
    Nothing,
    /// A value.
    Value(Expression),
    /// A value and its sort key: as an array, so that it can be written to a temporary record like any other input.
    Ranked(Sort, Expression),
}

impl Input {
    #[inline]
    pub(super) fn of<'r>(&'r self, row: &'r Row<'r>) -> Result<RawValue<'r>, DocumentError> {
        match self {
            Self::Nothing => Ok(RawValue::Missing),
            Self::Value(expression) => expression.of_row(row),
            Self::Ranked(sort, output) => {
                let mut key = Vec::with_capacity(48);
                key.resize(BINARY_HEADER, 0);
                sort.write_key(row, Sort::key_with, &mut key)?;
                let length = (key.len() - BINARY_HEADER) as u32;
                key[..4].copy_from_slice(&length.to_le_bytes());
                let key = RawValue::Other(kind::BINARY, row.keep(&key));
                Ok(RawValue::List(row.keep(&[key, output.of_row(row)?.or_null()])))
            }
        }
    }
}
