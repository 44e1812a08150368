//! A value that a schema is applied to.

use std::borrow::Cow;

use bson::{Bson, Document};

use super::unordered::{canonical, canonical_array, canonical_document};
use crate::filter::type_set::TypeSet;

/// The kinds of length in a schema.
#[derive(Clone, Copy)]
pub(super) enum Measure {
    /// The code points of a string.
    Characters,
    /// The elements of an array.
    Items,
    /// The fields of a document.
    Properties,
}

/// A value by its kind: also a whole document, or an array of an `$elemMatch`.
#[derive(Clone, Copy)]
pub(in crate::filter) enum Instance<'a> {
    Document(&'a Document),
    Array(&'a [Bson]),
    /// Neither of the two.
    Scalar(&'a Bson),
}

impl<'a> From<&'a Bson> for Instance<'a> {
    fn from(value: &'a Bson) -> Self {
        match value {
            Bson::Document(document) => Self::Document(document),
            Bson::Array(elements) => Self::Array(elements),
            scalar => Self::Scalar(scalar),
        }
    }
}

impl<'a> Instance<'a> {
    pub(super) fn is_of(self, types: TypeSet) -> bool {
        match self {
            Self::Document(_) => types.intersects(TypeSet::OBJECT),
            Self::Array(_) => types.intersects(TypeSet::ARRAY),
            Self::Scalar(value) => types.contains(value),
        }
    }

    /// Its value with the fields of all documents sorted.
    pub(super) fn canonical(self) -> Cow<'a, Bson> {
        match self {
            Self::Document(document) => Cow::Owned(canonical_document(document)),
            Self::Array(elements) => Cow::Owned(canonical_array(elements)),
            Self::Scalar(value) => canonical(value),
        }
    }

    /// Its length; None if it has another type.
    pub(super) fn length(self, measure: Measure) -> Option<u64> {
        let length = match (measure, self) {
            (Measure::Characters, Self::Scalar(Bson::String(text))) => text.chars().count(),
            (Measure::Items, Self::Array(elements)) => elements.len(),
            (Measure::Properties, Self::Document(document)) => document.len(),
            _ => return None,
        };
        Some(length as u64)
    }
}
