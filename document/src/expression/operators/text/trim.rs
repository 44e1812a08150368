//! `$trim`, `$ltrim`, `$rtrim`.

use bson::Bson;

use super::{Arguments, Operator, Value, argument};
use crate::{
    DocumentError,
    compare::type_name,
    expression::{form::Form, operators::is_given_null},
    limits::MAX_TRIMMED_CHARACTERS_BYTES,
};

const FORM: Form = Form {
    names: &["input", "chars"],
    required: &[("input", 50695)],
    unknown: 50694,
    no_document: Some(50696),
    fallbacks: &[],
};

/// The operators of this family.
pub(in super::super) const OPERATORS: &[Operator] = &[
    Operator {
        name: "$trim",
        arguments: Arguments::Form(&FORM),
        apply: |values, _| trim(values, "$trim", |text, is_trimmed| text.trim_matches(is_trimmed)),
    },
    Operator {
        name: "$ltrim",
        arguments: Arguments::Form(&FORM),
        apply: |values, _| trim(values, "$ltrim", |text, is_trimmed| text.trim_start_matches(is_trimmed)),
    },
    Operator {
        name: "$rtrim",
        arguments: Arguments::Form(&FORM),
        apply: |values, _| trim(values, "$rtrim", |text, is_trimmed| text.trim_end_matches(is_trimmed)),
    },
];

type IsTrimmed<'c> = &'c dyn Fn(char) -> bool;

/// MongoDB's white space characters for these operators.
fn is_space(character: char) -> bool {
    matches!(character, '\0' | '\t'..='\r' | ' ' | '\u{A0}' | '\u{1680}' | '\u{2000}'..='\u{200A}')
}

fn trim(
    values: &[Value<'_>],
    name: &str,
    cut: for<'t> fn(&'t str, IsTrimmed<'_>) -> &'t str,
) -> Result<Option<Bson>, DocumentError> {
    let refuse = |code, what, value| {
        let found = type_name(value);
        Err(DocumentError::location(
            code,
            format!("{name} requires {what} to be a string, got {found} instead."),
        ))
    };
    let text = match argument(values, 0) {
        Bson::String(text) => text,
        _ if is_given_null(&values[0]) => return Ok(None),
        other => return refuse(50699, "its input", other),
    };
    let trimmed = match values[1].as_deref() {
        None => cut(text, &is_space),
        Some(Bson::String(characters)) if characters.len() > MAX_TRIMMED_CHARACTERS_BYTES => {
            return Err(DocumentError::location(
                12_066_800,
                format!("{name} takes at most {MAX_TRIMMED_CHARACTERS_BYTES} bytes of 'chars'"),
            ));
        }
        Some(Bson::String(characters)) => {
            let mut characters: Vec<char> = characters.chars().collect();
            characters.sort_unstable();
            cut(text, &|character| characters.binary_search(&character).is_ok())
        }
        Some(_) if is_given_null(&values[1]) => return Ok(None),
        Some(other) => return refuse(50700, "'chars'", other),
    };
    Ok(Some(trimmed.into()))
}
