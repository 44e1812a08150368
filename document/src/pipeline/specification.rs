//! Named arguments of stages, with MongoDB's usual errors.

use bson::{Bson, Document};

use crate::{DocumentError, compare::type_name, number::Number};

/// The named arguments of a stage.
#[derive(Clone, Copy)]
pub(super) struct Specification<'a> {
    /// For errors: the stage, or a part of its arguments.
    name: &'a str,
    fields: &'a Document,
}

impl<'a> Specification<'a> {
    /// Parses `argument` as a document with only `known` fields.
    ///
    /// # Errors
    ///
    /// `FailedToParse` for other types; 40415 for another field.
    pub(super) fn new(name: &'a str, argument: &'a Bson, known: &[&str]) -> Result<Self, DocumentError> {
        let Bson::Document(fields) = argument else {
            return Err(DocumentError::failed_to_parse(format!(
                "the {name} specification must be an object, but found {}",
                type_name(argument)
            )));
        };
        Self::of(name, fields, known)
    }

    /// As [`Specification::new`], of a document.
    ///
    /// # Errors
    ///
    /// 40415 for another field.
    pub(super) fn of(name: &'a str, fields: &'a Document, known: &[&str]) -> Result<Self, DocumentError> {
        match fields.keys().find(|field| !known.contains(&field.as_str())) {
            Some(field) => Err(DocumentError::location(
                40415,
                format!("BSON field '{name}.{field}' is an unknown field."),
            )),
            None => Ok(Self { name, fields }),
        }
    }

    /// An optional argument.
    pub(super) fn get(&self, field: &str) -> Option<&'a Bson> {
        self.fields.get(field)
    }

    /// A required argument.
    ///
    /// # Errors
    ///
    /// 40414 if it is missing.
    pub(super) fn require(&self, field: &str) -> Result<&'a Bson, DocumentError> {
        self.get(field).ok_or_else(|| {
            DocumentError::location(
                40414,
                format!("BSON field '{}.{field}' is missing but a required field", self.name),
            )
        })
    }

    /// An optional string.
    ///
    /// # Errors
    ///
    /// `TypeMismatch` for other types.
    pub(super) fn text(&self, field: &str) -> Result<Option<&'a str>, DocumentError> {
        match self.get(field) {
            None => Ok(None),
            Some(Bson::String(text)) => Ok(Some(text)),
            Some(other) => Err(self.wrong_type(field, other, "string")),
        }
    }

    /// An optional document.
    ///
    /// # Errors
    ///
    /// `TypeMismatch` for other types.
    pub(super) fn document(&self, field: &str) -> Result<Option<&'a Document>, DocumentError> {
        match self.get(field) {
            None => Ok(None),
            Some(Bson::Document(document)) => Ok(Some(document)),
            Some(other) => Err(self.wrong_type(field, other, "object")),
        }
    }

    /// An optional array.
    ///
    /// # Errors
    ///
    /// `TypeMismatch` for other types.
    pub(super) fn array(&self, field: &str) -> Result<Option<&'a [Bson]>, DocumentError> {
        match self.get(field) {
            None => Ok(None),
            Some(Bson::Array(elements)) => Ok(Some(elements)),
            Some(other) => Err(self.wrong_type(field, other, "array")),
        }
    }

    /// The error for an argument of the wrong type.
    pub(super) fn wrong_type(&self, field: &str, found: &Bson, expected: &str) -> DocumentError {
        DocumentError::type_mismatch(format!(
            "BSON field '{}.{field}' is the wrong type '{}', expected type '{expected}'",
            self.name,
            type_name(found)
        ))
    }
}

/// A pipeline within a stage.
///
/// # Errors
///
/// `TypeMismatch` if `value` isn't an array of documents.
pub(super) fn stages(name: &str, value: &Bson) -> Result<Vec<Document>, DocumentError> {
    let wrong = || {
        DocumentError::type_mismatch(format!("{name} must be an array of pipeline stages, which are objects"))
    };
    let Bson::Array(stages) = value else { return Err(wrong()) };
    stages.iter().map(|stage| crate::memory::copy_document(stage.as_document().ok_or_else(wrong)?)).collect()
}

/// The argument of `$limit` and `$skip`.
///
/// # Errors
///
/// `code` if it isn't a non-negative integer.
pub(super) fn whole_number(stage: &str, value: &Bson, code: i32) -> Result<u64, DocumentError> {
    let wrong = |expected: &str| {
        DocumentError::location(
            code,
            format!("invalid argument to {stage} stage: Expected {expected} in: {stage}"),
        )
    };
    let number = Number::of(value).ok_or_else(|| wrong("a number"))?;
    let whole = number.to_integer().ok_or_else(|| wrong("an integer"))?;
    u64::try_from(whole).map_err(|_| wrong("a non-negative number"))
}
