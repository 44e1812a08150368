//! `a.$`: the array element that matched the find's filter.

use bson::{Bson, Document};

use crate::{
    DocumentError, Filter,
    path::FieldPath,
    raw::{Declined, RawValue, Row, set_path},
};

/// Reduces the first array in `path` to the element at `position`. Without an array nothing changes.
///
/// # Errors
///
/// 51246 if there is an array and no position: the filter has matched no element. 51247 if the array has no such
/// element, or the element has nothing to return: the filter has matched an element of another array.
pub(super) fn cut(
    document: &mut Document,
    path: &FieldPath,
    position: Option<usize>,
) -> Result<(), DocumentError> {
    let mut document = document;
    let mut names = path.components().iter();
    while let Some(name) = names.next() {
        match document.get_mut(&name.name) {
            Some(Bson::Document(inner)) => document = inner,
            Some(Bson::Array(elements)) => {
                let position = position.ok_or_else(no_match)?;
                // If the path continues, a value without fields returns nothing.
                let is_shown = |element: &Bson| {
                    names.len() == 0 || matches!(element, Bson::Document(_) | Bson::Array(_))
                };
                if !elements.get(position).is_some_and(is_shown) {
                    return Err(DocumentError::location(
                        51247,
                        format!(
                            "positional operator '.$' element mismatch: the filter matched another array \
                             than '{}'",
                            path.text()
                        ),
                    ));
                }
                *elements = vec![elements.swap_remove(position)];
                return Ok(());
            }
            _ => return Ok(()),
        }
    }
    Ok(())
}

/// As [`cut`], for an encoded `row` that `filter` has found.
pub(super) fn cut_encoded(row: &Row<'_>, path: &FieldPath, filter: &Filter) -> Result<Vec<u8>, Declined> {
    let mut array = RawValue::Document(row.bytes());
    let mut names = Vec::new();
    while !array.is_array() {
        let name = &path.components().get(names.len()).ok_or(Declined)?.name;
        array = array.field(name.as_bytes())?;
        names.push(name.clone());
    }
    let element = array.at(filter.position_in(row)?.ok_or(Declined)?)?;
    if element.is_missing() || names.len() < path.components().len() && !element.is_document() {
        return Err(Declined);
    }
    let mut cut = Vec::new();
    set_path(row.bytes(), &names, RawValue::List(&[element]), &mut cut)?;
    Ok(cut)
}

/// The error if there is no such element.
pub(super) fn no_match() -> DocumentError {
    DocumentError::location(
        51246,
        "positional operator '.$' couldn't find a matching element in the array: the filter must have a condition on it",
    )
}
