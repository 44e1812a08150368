//! Creates the document that an upsert inserts, before an `_id` is generated if it has none.
//!
//! Source: "Upsert Behavior" of `update` in MongoDB's manual.

use std::collections::BTreeMap;

use bson::{Bson, Document};

use super::{
    check_id_kept, operators::Operators, pipeline::UpdatePipeline, replace, update_path::parse_plain,
};
use crate::ErrorCode;
use crate::{DocumentError, Filter, Rules};

/// The replacement, with the `_id` that the filter defines.
pub(super) fn by_replacement(
    replacement: &Document,
    filter: &Filter,
    rules: Rules,
) -> Result<Document, DocumentError> {
    let mut fixed = Document::new();
    let fields =
        if rules.infers_unused_fields() { filter.equality_fields() } else { filter.equality_fields_of_id() };
    for (path, value) in fields? {
        if path == "_id" {
            fixed.insert(path, value);
        } else if path.starts_with("_id.") {
            return Err(DocumentError::new(
                ErrorCode::NotExactValueField,
                format!("field at '_id' must be exactly specified, field at sub-path '{path}' found"),
            ));
        }
    }
    replace(&fixed, replacement.clone())
}

/// The fields that the filter defines, with the operators applied.
pub(super) fn by_operators(operators: &Operators, filter: &Filter) -> Result<Document, DocumentError> {
    let fixed = fixed_fields(filter)?;
    let mut document = fixed.clone();
    operators.apply(&mut document, None, true, false)?;
    check_id_kept(operators, &fixed, &document)?;
    Ok(document)
}

/// Applies the stages to the fields that the filter defines.
pub(super) fn by_pipeline(pipeline: &UpdatePipeline, filter: &Filter) -> Result<Document, DocumentError> {
    let fixed = fixed_fields(filter)?;
    replace(&fixed, pipeline.apply(&fixed)?)
}

/// A document of the fields that the filter defines, in the order of their paths as text, as in MongoDB.
fn fixed_fields(filter: &Filter) -> Result<Document, DocumentError> {
    let mut fixed = Document::new();
    for (text, value) in BTreeMap::from_iter(filter.equality_fields()?) {
        let path = parse_plain(&text)?;
        let (last, names) = match path.components() {
            [names @ .., last] => (last, names),
            [] => continue,
        };
        let mut document = &mut fixed;
        for component in names {
            let inner =
                document.entry(component.name.clone()).or_insert_with(|| Bson::Document(Document::new()));
            // No path of the filter lies within another, so there is no other value in the path.
            let Bson::Document(inner) = inner else {
                return Err(DocumentError::new(
                    ErrorCode::NotSingleValueField,
                    format!("cannot infer query fields to set, a part of the path '{text}' is matched too"),
                ));
            };
            document = inner;
        }
        document.insert(last.name.clone(), value);
    }
    Ok(fixed)
}
