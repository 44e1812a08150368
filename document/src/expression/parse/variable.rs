//! Names of variables: letters, digits, underscores and non-ASCII characters. User variables start with a lower-case
//! letter, system variables with an upper-case one.

use crate::DocumentError;

/// Checks a name that a user defines: `let` of a command, `vars` of `$let`, `as` of `$map`. `CURRENT` is the only
/// system variable that can be redefined.
///
/// # Errors
///
/// `FailedToParse` for an empty name or an invalid character.
pub(in crate::expression) fn check_variable_name(name: &str) -> Result<(), DocumentError> {
    if name == "CURRENT" {
        return Ok(());
    }
    check(name, |first| first.is_ascii_lowercase())
}

/// Checks the name of a referenced variable.
///
/// # Errors
///
/// Those of [`check_variable_name`].
pub(super) fn check_used_name(name: &str) -> Result<(), DocumentError> {
    check(name, |first| first.is_ascii_alphabetic())
}

fn check(name: &str, may_begin: impl Fn(char) -> bool) -> Result<(), DocumentError> {
    let Some(first) = name.chars().next() else {
        return Err(DocumentError::failed_to_parse("empty variable names are not allowed"));
    };
    if first.is_ascii() && !may_begin(first) {
        return Err(DocumentError::failed_to_parse(format!(
            "'{name}' starts with an invalid character for a variable name"
        )));
    }
    match name.chars().find(|other| other.is_ascii() && !other.is_ascii_alphanumeric() && *other != '_') {
        Some(other) => Err(DocumentError::failed_to_parse(format!(
            "'{name}' contains an invalid character for a variable name: '{other}'"
        ))),
        None => Ok(()),
    }
}
