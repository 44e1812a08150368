//! The rules for storing a well-formed document: field names and `_id`.

use bson::{Bson, Document};

use super::{duplicates, scan};
use crate::ErrorCode;
use crate::{
    DocumentError, Rules,
    compare::type_name,
    legacy::EARLIER_NESTING,
    limits::{Limits, MAX_DOCUMENT_BYTES, MAX_STORED_NESTING},
    raw::Elements,
};

/// Larger documents are left to the decoder, which asks the memory budget.
const MAX_UNDECODED_BYTES: usize = 64 << 10;

/// Whether a look at its bytes shows that [`super::validate_document`] accepts a document, at a fraction of the cost.
pub fn is_surely_storable(bytes: &[u8]) -> bool {
    use bson::spec::ElementType::{Array, EmbeddedDocument, RegularExpression, Undefined};
    let is_plain_id = |kind: u8| {
        ![Array, EmbeddedDocument, RegularExpression, Undefined].map(|kind| kind as u8).contains(&kind)
    };
    bytes.len() <= MAX_UNDECODED_BYTES
        && scan(bytes, MAX_STORED_NESTING).is_ok()
        && duplicates::has_surely_none(bytes)
        && Elements::of(bytes)
            .and_then(|mut fields| fields.find(b"_id"))
            .is_ok_and(|id| id.is_none_or(|id| is_plain_id(id.kind)))
}

/// Fully validates a document created by an update or an upsert: names, `_id`, nesting, size. `too_large` creates the
/// error for its size from a message. `allows_dollar` decides on top-level fields whose names start with `$`.
pub(crate) fn check_storable(
    document: &Document,
    rules: Rules,
    allows_dollar: impl Fn(&str, &Bson) -> bool,
    too_large: fn(String) -> DocumentError,
) -> Result<(), DocumentError> {
    let nesting = if rules.stores_less() { EARLIER_NESTING } else { MAX_STORED_NESTING };
    let too_deep =
        |_| DocumentError::overflow(format!("the document is nested deeper than {nesting} levels"));
    let length = Limits { nesting, ..Limits::default() }.measure(document).map_err(too_deep)?;
    check_length(length, too_large)?;
    check_names_and_id(document, rules, allows_dollar)
}

/// Checks the size of such a document, or of some of its fields.
pub(crate) fn check_length(
    length: usize,
    too_large: fn(String) -> DocumentError,
) -> Result<(), DocumentError> {
    if length > MAX_DOCUMENT_BYTES {
        return Err(too_large(format!(
            "the resulting document has {length} bytes; at most {MAX_DOCUMENT_BYTES} are allowed"
        )));
    }
    Ok(())
}

/// Checks the top-level field names and `_id`.
pub(super) fn check_names_and_id(
    document: &Document,
    rules: Rules,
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
            check_id(value, rules)?;
        }
    }
    Ok(())
}

/// Checks that `value` can be an `_id`.
fn check_id(value: &Bson, rules: Rules) -> Result<(), DocumentError> {
    match value {
        Bson::Array(_) | Bson::RegularExpression(_) | Bson::Undefined => Err(DocumentError::new(
            ErrorCode::InvalidIdField,
            format!(
                "the '_id' value cannot be of type {}; use another type, or omit it to have one generated",
                type_name(value)
            ),
        )),
        Bson::Document(document) => check_names_in_id(document, rules),
        _ => Ok(()),
    }
}

/// How many of its first fields are those of a DBRef.
fn reference_fields(document: &Document) -> usize {
    let mut fields = document.iter().map(|(name, value)| (name.as_str(), value));
    match [fields.next(), fields.next(), fields.next()] {
        [Some(("$ref", Bson::String(_))), Some(("$id", _)), third] => {
            2 + usize::from(matches!(third, Some(("$db", Bson::String(_)))))
        }
        _ => 0,
    }
}

fn check_names_in_id(document: &Document, rules: Rules) -> Result<(), DocumentError> {
    for (name, value) in
        document.iter().skip(if rules.stores_less() { 0 } else { reference_fields(document) })
    {
        if name.starts_with('$') {
            return Err(DocumentError::new(
                ErrorCode::DollarPrefixedFieldName,
                format!(
                    "the field '{name}' within '_id' cannot be stored: names there must not start with '$'"
                ),
            ));
        }
        check_no_nul(name)?;
        check_names_in_value(value, rules)?;
    }
    Ok(())
}

fn check_names_in_value(value: &Bson, rules: Rules) -> Result<(), DocumentError> {
    match value {
        Bson::Document(document) => check_names_in_id(document, rules),
        Bson::Array(elements) => elements.iter().try_for_each(|element| check_names_in_value(element, rules)),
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
