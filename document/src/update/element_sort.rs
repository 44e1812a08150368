//! `$sort` of a `$push`: sorts the elements of one array.
//!
//! Unlike the sort of a find, it compares an array in an element as a whole, not by its least or greatest element.

use std::cmp::Ordering;

use bson::{Bson, Document};

use crate::{Collation, DocumentError, MAX_SORT_FIELDS, number::Number, path::FieldPath, sort::value_along};

/// An order of elements.
#[derive(Clone)]
pub(super) enum ElementSort {
    /// By the whole elements, ascending or not.
    Whole(bool),
    /// By fields of them, each ascending or not.
    Fields(Vec<(FieldPath, bool)>),
}

impl ElementSort {
    /// Parses `1`, `-1` or a document of fields.
    ///
    /// # Errors
    ///
    /// `BadValue` for anything else and for more than [`MAX_SORT_FIELDS`] fields.
    pub(super) fn parse(argument: &Bson) -> Result<Self, DocumentError> {
        match argument {
            Bson::Document(fields) => Self::parse_fields(fields),
            _ => ascending(argument).map(Self::Whole).ok_or_else(|| {
                DocumentError::bad_value(
                    "The $sort is invalid: use 1/-1 to sort the whole element, or {field:1/-1} to sort embedded fields",
                )
            }),
        }
    }

    fn parse_fields(fields: &Document) -> Result<Self, DocumentError> {
        if fields.is_empty() || fields.len() > MAX_SORT_FIELDS {
            return Err(DocumentError::bad_value(format!(
                "The $sort pattern has {} fields when it should have 1 to {MAX_SORT_FIELDS}",
                fields.len()
            )));
        }
        let mut sort = Vec::with_capacity(fields.len());
        for (name, direction) in fields {
            if name.split('.').any(str::is_empty) {
                return Err(DocumentError::bad_value(format!(
                    "The $sort field '{name}' is empty or has an empty part"
                )));
            }
            let Some(ascending) = ascending(direction) else {
                return Err(DocumentError::bad_value(format!(
                    "The $sort element value must be either 1 or -1: that of '{name}' is neither"
                )));
            };
            sort.push((FieldPath::parse(name)?, ascending));
        }
        Ok(Self::Fields(sort))
    }

    /// Sorts `elements`; the sort is stable.
    pub(super) fn apply(&self, elements: &mut [Bson], collation: &Collation) {
        let direct = |order: Ordering, ascending: bool| if ascending { order } else { order.reverse() };
        match self {
            Self::Whole(ascending) => elements.sort_by(|a, b| direct(collation.compare(a, b), *ascending)),
            Self::Fields(fields) => elements.sort_by(|a, b| {
                fields
                    .iter()
                    .map(|(path, ascending)| {
                        direct(
                            collation.compare(
                                value_along(a, path.components()),
                                value_along(b, path.components()),
                            ),
                            *ascending,
                        )
                    })
                    .find(|order| order.is_ne())
                    .unwrap_or(Ordering::Equal)
            }),
        }
    }
}

fn ascending(direction: &Bson) -> Option<bool> {
    match Number::of(direction).and_then(Number::to_integer) {
        Some(1) => Some(true),
        Some(-1) => Some(false),
        _ => None,
    }
}
