//! `$replaceOne`, `$replaceAll`.

use bson::Bson;

use super::{Arguments, Operator, Value, append, argument, is_null};
use crate::{DocumentError, compare::type_name, expression::form::Form};

const FORM: Form = Form {
    names: &["input", "find", "replacement"],
    required: &[("input", 51749), ("find", 51748), ("replacement", 51747)],
    unknown: 51750,
    no_document: Some(51751),
    fallbacks: &[],
};

/// The operators of this family.
pub(in super::super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$replaceOne",
        arguments: Arguments::Form(&FORM),
        apply: |values, _| replace(values, "$replaceOne", 1),
    },
    Operator {
        name: "$replaceAll",
        arguments: Arguments::Form(&FORM),
        apply: |values, _| replace(values, "$replaceAll", usize::MAX),
    },
];

/// Replaces at most `most` matches. An empty string matches before every character and at the end.
fn replace(values: &[Value<'_>], name: &str, most: usize) -> Result<Option<Bson>, DocumentError> {
    let string = |index: usize| match argument(values, index) {
        Bson::String(text) => Ok(Some(text)),
        value if is_null(value) => Ok(None),
        other => Err(DocumentError::location(
            10_503_904 - index as i32,
            format!("{name} requires that '{}' be a string, found: {}", FORM.names[index], type_name(other)),
        )),
    };
    let (Some(text), Some(sought), Some(replacement)) = (string(0)?, string(1)?, string(2)?) else {
        return Ok(None);
    };
    let mut result = String::new();
    let mut rest = 0;
    for (start, found) in text.match_indices(sought.as_str()).take(most) {
        append(&mut result, &text[rest..start])?;
        append(&mut result, replacement)?;
        rest = start + found.len();
    }
    append(&mut result, &text[rest..])?;
    Ok(Some(result.into()))
}
