//! MongoDB extended JSON v2 (<https://www.mongodb.com/docs/manual/reference/mongodb-extended-json/>), and the older
//! forms that MongoDB's tools wrote.
//!
//! Invariants:
//! - Nothing is dropped silently: a duplicate name in an object is an error, as on the members.
//! - No number is rounded: a number that integers and doubles can't hold becomes a decimal, or is an error.
//! - Canonical output is read back as the same document, with the same types.

pub mod date;
mod numbers;
mod print;
mod read;
mod surrogates;
mod typed;

use bson::Document;

pub use self::numbers::fits_double;
pub use self::print::{to_line, to_value};
pub use self::read::{Parsed, Use};
pub use self::surrogates::without_half_pairs;
pub use self::typed::decimal;
use crate::failure::Failure;

/// Parses one document, relaxed or canonical. `what` names it in an error, such as "the filter".
///
/// # Errors
/// [`Failure::Usage`] says where the text is invalid.
pub fn parse_document(what: &str, text: &str) -> Result<Document, Failure> {
    let parsed = parse(text, Use::Command).map_err(|error| {
        Failure::Usage(format!(
            "{what}: {error}; write it like '{{\"name\": \"German\"}}', in single quotes for the shell"
        ))
    })?;
    document(what, parsed)
}

/// Parses all documents of a text: one after another, or an array of them.
///
/// # Errors
/// [`Failure::Usage`] says where the text is invalid.
pub fn parse_documents(what: &str, text: &str, purpose: Use) -> Result<Vec<Document>, Failure> {
    let mut documents = Vec::new();
    for parsed in read::all(text, purpose) {
        match parsed.map_err(|error| Failure::Usage(format!("{what}: {error}")))? {
            Parsed::Array(values) => {
                for value in values {
                    documents.push(document(what, value)?);
                }
            }
            other => documents.push(document(what, other)?),
        }
    }
    if documents.is_empty() {
        return Err(Failure::Usage(format!("{what} contains no document")));
    }
    Ok(documents)
}

/// Parses an array of documents, which may be empty.
///
/// # Errors
/// [`Failure::Usage`] says what the text is instead.
pub fn parse_array(what: &str, text: &str) -> Result<Vec<Document>, Failure> {
    match parse(text, Use::Command).map_err(|error| Failure::Usage(format!("{what}: {error}")))? {
        Parsed::Array(values) => values.into_iter().map(|value| document(what, value)).collect(),
        other => Err(Failure::Usage(format!("{what} must be an array of documents, not {}", other.kind()))),
    }
}

/// Parses exactly one JSON value.
///
/// # Errors
/// Says what is wrong and where.
pub fn parse(text: &str, purpose: Use) -> Result<Parsed, String> {
    let mut values = read::all(text, purpose);
    let value = values.next().ok_or("it is empty")??;
    match values.next() {
        None => Ok(value),
        Some(Ok(_)) => Err("expected one JSON value, found more".into()),
        Some(Err(error)) => Err(error),
    }
}

fn document(what: &str, parsed: Parsed) -> Result<Document, Failure> {
    match parsed {
        Parsed::Document(document) => Ok(document),
        other => Err(Failure::Usage(format!("{what} must be a document in braces, not {}", other.kind()))),
    }
}

#[cfg(test)]
mod tests;
