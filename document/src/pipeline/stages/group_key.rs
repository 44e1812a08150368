//! The key of a group.

use bson::Bson;

use crate::{
    DocumentError,
    expression::Expression,
    raw::{EMPTY, RawValue, Row},
};

/// The key of a group.
#[derive(Clone)]
pub(super) enum GroupKey {
    /// The value of an expression; null if it is missing.
    Value {
        value: Expression,
        /// The field of an `_id` that is a document with a single field. If that is missing it is null, unlike with
        /// several fields: MongoDB groups by its value, and creates the document from that.
        only: Option<String>,
    },
    /// The greatest boundary that isn't above the value: `$bucket`.
    Bucket {
        /// What is compared.
        value: Expression,
        /// The boundaries by their keys, sorted. The last one is above all buckets.
        boundaries: Vec<(Vec<u8>, Bson)>,
        /// The bucket for all other values.
        default: Option<Bson>,
    },
}

impl GroupKey {
    /// The `_id` of the group of `row`.
    pub(super) fn of<'r>(&'r self, row: &'r Row<'r>) -> Result<RawValue<'r>, DocumentError> {
        match self {
            Self::Value { value, only } => Ok(match (value.of_row(row)?, only) {
                (RawValue::Fields([]) | RawValue::Document(EMPTY), Some(only)) => {
                    RawValue::Fields(row.keep(&[(only.as_bytes(), RawValue::Null)]))
                }
                (id, _) => id.or_null(),
            }),
            Self::Bucket { value, boundaries, default } => {
                // A missing value sorts before null, as in comparisons.
                let key = value.of_row(row)?.key(row.variables().collation())?;
                let above = boundaries.partition_point(|(boundary, _)| *boundary <= key);
                if above > 0 && above < boundaries.len() {
                    return row.encode(&boundaries[above - 1].1);
                }
                row.encode(default.as_ref().ok_or_else(|| {
                    DocumentError::location(
                        40066,
                        "$bucket could not find a matching branch for an input, and no default was specified: the value of \
                         'groupBy' is outside of all boundaries",
                    )
                })?)
            }
        }
    }
}
