//! The types of stages' named arguments, where MongoDB checks them before anything else and takes null for a missing one.

use std::borrow::Cow;

use bson::{Bson, Document};

use self::Type::{Array, Flag, Number, Object, Text};
use crate::{DocumentError, compare::type_name};

#[derive(Clone, Copy)]
enum Type {
    Text,
    Flag,
    Number,
    Object,
    Array,
}

/// By their paths. A stage's own parser checks the others.
const TYPES: &[(&str, &[(&str, Type)])] = &[
    (
        "$collStats",
        &[
            ("count", Object),
            ("latencyStats", Object),
            ("latencyStats.histograms", Flag),
            ("queryExecStats", Object),
            ("storageStats", Object),
            ("storageStats.scale", Number),
        ],
    ),
    ("$densify", &[("field", Text), ("partitionByFields", Array), ("range", Object), ("range.unit", Text)]),
    ("$fill", &[("output", Object), ("partitionByFields", Array), ("sortBy", Object)]),
    ("$lookup", &[("as", Text), ("foreignField", Text), ("let", Object), ("localField", Text)]),
    ("$merge", &[("into.coll", Text), ("into.db", Text), ("let", Object), ("whenNotMatched", Text)]),
    ("$out", &[("coll", Text), ("db", Text), ("timeseries", Object)]),
    (
        "$rankFusion",
        &[
            ("input", Object),
            ("input.pipelines", Object),
            ("combination", Object),
            ("combination.weights", Object),
            ("scoreDetails", Flag),
        ],
    ),
    ("$score", &[("normalization", Text), ("weight", Number), ("scoreDetails", Flag)]),
    (
        "$scoreFusion",
        &[
            ("input", Object),
            ("input.pipelines", Object),
            ("input.normalization", Text),
            ("combination", Object),
            ("combination.weights", Object),
            ("combination.method", Text),
            ("scoreDetails", Flag),
        ],
    ),
    ("$setWindowFields", &[("output", Object), ("sortBy", Object)]),
    ("$unionWith", &[("coll", Text)]),
];

impl Type {
    /// Its name, if `value` has another.
    fn missed_by(self, value: &Bson) -> Option<&'static str> {
        let (name, fits) = match self {
            Text => ("string", value.as_str().is_some()),
            Flag => ("bool", value.as_bool().is_some()),
            Number => ("number", crate::number::Number::of(value).is_some()),
            Object => ("object", value.as_document().is_some()),
            Array => ("array", value.as_array().is_some()),
        };
        (!fits).then_some(name)
    }
}

/// The argument of a stage without those that are null.
///
/// # Errors
/// `TypeMismatch`.
pub(super) fn checked<'a>(stage: &str, argument: &'a Bson) -> Result<Cow<'a, Bson>, DocumentError> {
    let mut checked = Cow::Borrowed(argument);
    for (path, wanted) in TYPES.iter().filter(|(name, _)| *name == stage).flat_map(|(_, types)| *types) {
        let Some(value) = path.split('.').try_fold(argument, |value, name| value.as_document()?.get(name))
        else {
            continue;
        };
        if *value == Bson::Null {
            checked.to_mut().as_document_mut().and_then(|fields| remove(fields, path));
        } else if let Some(expected) = wanted.missed_by(value) {
            return Err(DocumentError::type_mismatch(format!(
                "BSON field '{stage}.{path}' is the wrong type '{}', expected type '{expected}'",
                type_name(value)
            )));
        }
    }
    Ok(checked)
}

fn remove(fields: &mut Document, path: &str) -> Option<Bson> {
    match path.split_once('.') {
        Some((first, rest)) => remove(fields.get_document_mut(first).ok()?, rest),
        None => fields.remove(path),
    }
}
