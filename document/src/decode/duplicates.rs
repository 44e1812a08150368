//! Finds duplicate field names, which are lost in a decoded document.

use std::collections::BTreeSet;

use bson::{Bson, Document, RawBsonRef, RawDocument, spec::ElementType};

use crate::{DocumentError, raw::Elements};

/// Whether a scanned document is known to have none without decoding it.
pub(super) fn has_surely_none(bytes: &[u8]) -> bool {
    check(bytes, false, &mut Vec::with_capacity(32)).is_some()
}

/// `names` has those of the enclosing documents.
fn check<'b>(bytes: &'b [u8], is_array: bool, names: &mut Vec<&'b [u8]>) -> Option<()> {
    let mut elements = Elements::of(bytes).ok()?;
    let first = names.len();
    while let Some(element) = elements.take().ok()? {
        match ElementType::from(element.kind)? {
            kind @ (ElementType::EmbeddedDocument | ElementType::Array) => {
                check(element.value, kind == ElementType::Array, names)?
            }
            ElementType::JavaScriptCodeWithScope => return None,
            _ => {}
        }
        names.extend((!is_array).then_some(element.name));
    }
    names[first..].sort_unstable_by_key(|name| (name.len(), *name));
    let differ = names[first..].windows(2).all(|pair| pair[0] != pair[1]);
    names.truncate(first);
    differ.then_some(())
}

/// The number of fields in `document` and all nested ones, without elements of arrays. The scan has limited the
/// nesting.
pub(super) fn count_fields(document: &Document) -> usize {
    document.len() + document.values().map(count_in_value).sum::<usize>()
}

fn count_in_value(value: &Bson) -> usize {
    match value {
        Bson::Document(document) => count_fields(document),
        Bson::Array(elements) => elements.iter().map(count_in_value).sum(),
        Bson::JavaScriptCodeWithScope(code) => count_fields(&code.scope),
        _ => 0,
    }
}

/// The error for a document that decoded to fewer fields than its bytes contain.
pub(super) fn error(raw: &RawDocument) -> DocumentError {
    match find(raw, false) {
        Some(name) => DocumentError::invalid_bson(format!("duplicate field name '{name}' in a document")),
        None => DocumentError::invalid_bson("duplicate field name in a document"),
    }
}

fn find(raw: &RawDocument, is_array: bool) -> Option<String> {
    let mut names = BTreeSet::new();
    for element in raw.iter() {
        let (name, value) = element.ok()?;
        if !is_array && !names.insert(name.as_str()) {
            return Some(name.as_str().to_owned());
        }
        let nested = match value {
            RawBsonRef::Document(document) => find(document, false),
            RawBsonRef::Array(array) => {
                RawDocument::from_bytes(array.as_bytes()).ok().and_then(|raw| find(raw, true))
            }
            RawBsonRef::JavaScriptCodeWithScope(code) => find(code.scope, false),
            _ => None,
        };
        if nested.is_some() {
            return nested;
        }
    }
    None
}
