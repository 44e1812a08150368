//! `$rename`.

use bson::{Bson, Document};

use super::update_path::{is_positional, parse_plain};
use crate::ErrorCode;
use crate::{DocumentError, compare::type_name, path::FieldPath};

/// Moves a field to another path.
#[derive(Clone)]
pub(super) struct Rename {
    from: FieldPath,
    to: FieldPath,
}

impl Rename {
    /// Parses the old path and the argument, which is the new one.
    ///
    /// # Errors
    ///
    /// `BadValue` if that isn't a string, is positional, or the same; those of paths.
    pub(super) fn parse(from: &str, argument: &Bson) -> Result<Self, DocumentError> {
        let Bson::String(to) = argument else {
            return Err(DocumentError::bad_value(format!(
                "The 'to' field for $rename must be a string: that of '{from}' is of type {}",
                type_name(argument)
            )));
        };
        for (path, what) in [(from, "source"), (to, "destination")] {
            if is_positional(path) {
                return Err(DocumentError::bad_value(format!(
                    "The {what} field for $rename may not be dynamic: {path}"
                )));
            }
        }
        let rename = Self { from: parse_plain(from)?, to: parse_plain(to)? };
        if rename.from.is_prefix_of(&rename.to) || rename.to.is_prefix_of(&rename.from) {
            return Err(DocumentError::bad_value(format!(
                "The source and target field for $rename must differ and must not be on the same path: '{from}' and \
                 '{to}'"
            )));
        }
        Ok(rename)
    }

    /// The value to move; None if the document has no such field.
    ///
    /// # Errors
    ///
    /// `BadValue` if one of the paths leads to an array element; `PathNotViable` if the old one traverses a value
    /// without fields.
    pub(super) fn value(&self, document: &Document) -> Result<Option<Bson>, DocumentError> {
        let Some(value) = self.source(document)? else { return Ok(None) };
        self.check_destination(document)?;
        Ok(Some(value.clone()))
    }

    /// Whether it moves a value into `_id`, or into a part of it.
    pub(super) fn changes_id(&self, document: &Document) -> Result<bool, DocumentError> {
        let is_into_id = self.to.components().first().is_some_and(|name| name.name == "_id");
        Ok(is_into_id && self.source(document)?.is_some())
    }

    fn source<'d>(&self, document: &'d Document) -> Result<Option<&'d Bson>, DocumentError> {
        let (first, rest) = match self.from.components() {
            [first, rest @ ..] => (first, rest),
            [] => return Ok(None),
        };
        let Some(mut value) = document.get(&first.name) else { return Ok(None) };
        let mut in_array = false;
        for component in rest {
            let next = match (value, component.index) {
                (Bson::Document(document), _) => document.get(&component.name),
                (Bson::Array(elements), Some(index)) => {
                    in_array = true;
                    elements.get(index)
                }
                (other, _) => {
                    return Err(DocumentError::new(
                        ErrorCode::PathNotViable,
                        format!(
                            "Cannot use the part ({}) of ({}) to traverse an element of type {}",
                            component.name,
                            self.from.text(),
                            type_name(other)
                        ),
                    ));
                }
            };
            match next {
                Some(next) => value = next,
                None => return Ok(None),
            }
        }
        if in_array { Err(element("source", &self.from)) } else { Ok(Some(value)) }
    }

    fn check_destination(&self, document: &Document) -> Result<(), DocumentError> {
        let mut document = document;
        let names = self.to.components();
        for component in &names[..names.len() - 1] {
            match document.get(&component.name) {
                Some(Bson::Document(inner)) => document = inner,
                Some(Bson::Array(_)) => return Err(element("destination", &self.to)),
                // The walk handles existing values at the new path.
                _ => return Ok(()),
            }
        }
        Ok(())
    }
}

fn element(what: &str, path: &FieldPath) -> DocumentError {
    DocumentError::bad_value(format!("The {what} field cannot be an array element, '{}'", path.text()))
}
