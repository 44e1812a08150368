//! The rules for storing a well-formed document: field names and `_id`.

use bson::{Bson, Document};

use super::measure;
use crate::ErrorCode;
use crate::{DocumentError, compare::type_name, limits::MAX_DOCUMENT_BYTES};

/// Fully validates a document created by an update or an upsert: names, `_id`, nesting, size. `too_large` creates the
/// error for its size from a message. `allows_dollar` decides on top-level fields whose names start with `$`.
pub(crate) fn check_storable(
    document: &Document,
    allows_dollar: impl Fn(&str, &Bson) -> bool,
    too_large: fn(String) -> DocumentError,
) -> Result<(), DocumentError> {
    let length = measure(document)?;
    if length > MAX_DOCUMENT_BYTES {
        return Err(too_large(format!(
            "the resulting document has {length} bytes; at most {MAX_DOCUMENT_BYTES} are allowed"
        )));
    }
    check_names_and_id(document, allows_dollar)
}

/// Checks the top-level field names and `_id`.
pub(super) fn check_names_and_id(
    document: &Document,
    allows_dollar: impl Fn(&str, &Bson) -> bool,
) -> Result<(), DocumentError> {
    for (name, value) in document {
        if name.starts_with('$') && !allows_dollar(name, value) {
            return Err(DocumentError::new(
                ErrorCode::DollarPrefixedFieldName,
                format!(
                    "the field '{name}' cannot be stored: names at the top of a document must not start with '$'"
                ),
            ));
        }
        check_no_nul(name)?;
        if name == "_id" {
            check_id(value)?;
        }
    }
    Ok(())
}

/// Checks that `value` can be an `_id`.
fn check_id(value: &Bson) -> Result<(), DocumentError> {
    match value {
        Bson::Array(_) | Bson::RegularExpression(_) | Bson::Undefined => Err(DocumentError::new(
            ErrorCode::InvalidIdField,
            format!(
                "the '_id' value cannot be of type {}; use another type, or omit it to have one generated",
                type_name(value)
            ),
        )),
        Bson::Document(document) => check_names_in_id(document),
        _ => Ok(()),
    }
}

fn check_names_in_id(document: &Document) -> Result<(), DocumentError> {
    for (name, value) in document {
        if name.starts_with('$') {
            return Err(DocumentError::new(
                ErrorCode::DollarPrefixedFieldName,
                format!(
                    "the field '{name}' within '_id' cannot be stored: names there must not start with '$'"
                ),
            ));
        }
        check_no_nul(name)?;
        check_names_in_value(value)?;
    }
    Ok(())
}

fn check_names_in_value(value: &Bson) -> Result<(), DocumentError> {
    match value {
        Bson::Document(document) => check_names_in_id(document),
        Bson::Array(elements) => elements.iter().try_for_each(check_names_in_value),
        _ => Ok(()),
    }
}

/// Names decoded from bytes can't contain NUL; those of a document created in memory could, and couldn't be encoded.
fn check_no_nul(name: &str) -> Result<(), DocumentError> {
    if name.contains('\0') {
        return Err(DocumentError::bad_value("a field name must not contain the NUL character"));
    }
    Ok(())
}
