//! Equality for `enum` and `uniqueItems`: the order of a document's fields doesn't matter.
//!
//! Values are converted to a canonical form with fields sorted by name, and compared with [`compare()`]. The recursion
//! is as deep as the value.

use std::borrow::Cow;

use bson::{Bson, Document};

use crate::compare::compare;

/// The canonical form of `value`.
pub(super) fn canonical(value: &Bson) -> Cow<'_, Bson> {
    match value {
        Bson::Document(document) => Cow::Owned(canonical_document(document)),
        Bson::Array(elements) => Cow::Owned(canonical_array(elements)),
        scalar => Cow::Borrowed(scalar),
    }
}

pub(super) fn canonical_document(document: &Document) -> Bson {
    let mut fields: Vec<(&String, &Bson)> = document.iter().collect();
    fields.sort_unstable_by_key(|(name, _)| *name);
    let fields = fields.into_iter().map(|(name, value)| (name.clone(), canonical(value).into_owned()));
    Bson::Document(fields.collect())
}

pub(super) fn canonical_array(elements: &[Bson]) -> Bson {
    Bson::Array(elements.iter().map(|element| canonical(element).into_owned()).collect())
}

/// Whether all `elements` are distinct.
pub(super) fn are_unique(elements: &[Bson]) -> bool {
    let mut sorted: Vec<Cow<'_, Bson>> = elements.iter().map(canonical).collect();
    sorted.sort_unstable_by(|a, b| compare(a, b));
    sorted.windows(2).all(|pair| match pair {
        [a, b] => compare(a, b).is_ne(),
        _ => true,
    })
}
