//! `$mergeObjects`.

use std::borrow::Cow;

use bson::{Bson, Document};

use super::{Arguments, MeteredOperator, Value};
use crate::{
    DocumentError,
    expression::{
        elements::Elements,
        meter::Meter,
        value::{is_nullish, type_of},
    },
};

/// The operators of this family.
pub(super) const OPERATORS: &[MeteredOperator] = &[MeteredOperator {
    name: "$mergeObjects",
    arguments: Arguments::Listed(0, usize::MAX),
    apply: |values, meter| match values {
        // A single array represents its elements.
        [Some(Cow::Borrowed(Bson::Array(elements)))] => {
            merge(Elements::Borrowed(elements.iter()).map(Some), meter)
        }
        [Some(Cow::Owned(Bson::Array(elements)))] => {
            merge(Elements::Owned(std::mem::take(elements).into_iter()).map(Some), meter)
        }
        values => merge(values.iter_mut().map(Option::take), meter),
    },
}];

/// Merges documents: a field keeps its first position and gets its last value.
fn merge<'v>(values: impl Iterator<Item = Value<'v>>, meter: &Meter) -> Result<Value<'v>, DocumentError> {
    let mut merged = Document::new();
    for value in values {
        if is_nullish(&value) {
            continue;
        }
        match value {
            Some(value) if matches!(*value, Bson::Document(_)) => {
                if let Bson::Document(document) = meter.own(value)? {
                    if merged.is_empty() {
                        merged = document;
                    } else {
                        merged.extend(document);
                    }
                }
            }
            value => {
                return Err(DocumentError::location(
                    40400,
                    format!("$mergeObjects requires object inputs, but one is of type {}", type_of(&value)),
                ));
            }
        }
    }
    Ok(Some(Cow::Owned(Bson::Document(merged))))
}
