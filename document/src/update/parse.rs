//! Parses updates that are documents.

use std::cell::Cell;

use bson::{Bson, Document};

use super::{arguments, array_filters::ArrayFilters, operators::Operators};
use crate::ErrorCode;
use crate::{DocumentError, Variables, compare::type_name};

/// Parses operators and rejects unused array filters.
pub(super) fn operators(
    update: &Document,
    filters: ArrayFilters,
    variables: &Variables,
    patterns: &Cell<usize>,
) -> Result<Operators, DocumentError> {
    let mut operators = Operators::new(filters, variables.rules());
    for (operator, fields) in update {
        arguments::check_known(operator)?;
        let Bson::Document(fields) = fields else {
            return Err(DocumentError::failed_to_parse(format!(
                "Modifiers operate on fields but we found type {} instead. For example: {{{operator}: {{<field>: ...}}}}",
                type_name(fields)
            )));
        };
        for (path, argument) in fields {
            if operator == "$rename" {
                operators.add_rename(path, argument)?;
            } else {
                operators.add(path, arguments::change(operator, path, argument, variables, patterns)?)?;
            }
        }
    }
    operators.filters.check_used()?;
    Ok(operators)
}

/// Reads a replacement.
pub(super) fn replacement(update: &Document) -> Result<Document, DocumentError> {
    if let Some(name) = update.keys().find(|name| name.starts_with('$')) {
        return Err(DocumentError::new(
            ErrorCode::DollarPrefixedFieldName,
            format!(
                "The dollar ($) prefixed field '{name}' is not allowed in the context of an update's replacement document"
            ),
        ));
    }
    crate::memory::copy_document(update)
}
