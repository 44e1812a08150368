//! Decodes BSON bytes to documents. The `bson` crate does too, but copies the bytes of a nested document once for each
//! level above it.

use bson::{Bson, Document, JavaScriptCodeWithScope, RawArray, RawBsonRef, RawDocument};

use crate::MAX_EVENT_NESTING;
use crate::{DocumentError, memory};

/// Decodes the top-level fields that `is_wanted` accepts.
///
/// # Errors
///
/// `InvalidBSON` for bytes that are not well-formed, or nested deeper than a document may be.
pub(super) fn build(raw: &RawDocument, is_wanted: impl Fn(&str) -> bool) -> Result<Document, DocumentError> {
    let mut document = Document::new();
    for element in raw.iter_elements() {
        let element = element.map_err(malformed)?;
        let name = element.key().as_str();
        if is_wanted(name) {
            document.insert(name, value(element.value().map_err(malformed)?, 1)?);
        }
    }
    Ok(document)
}

fn inner_document(raw: &RawDocument, level: usize) -> Result<Document, DocumentError> {
    let mut document = Document::new();
    for field in raw {
        let (name, inner) = field.map_err(malformed)?;
        document.insert(name.as_str(), value(inner, level)?);
    }
    Ok(document)
}

fn array(raw: &RawArray, level: usize) -> Result<Vec<Bson>, DocumentError> {
    // Counted first: a growing vector would leave up to half of its memory unused.
    let length = raw.iter_elements().count();
    memory::reserve::<Bson>(length)?;
    let mut elements = Vec::with_capacity(length);
    for element in raw {
        elements.push(value(element.map_err(malformed)?, level)?);
    }
    Ok(elements)
}

/// Decodes a value that lies `level` levels deep.
pub(crate) fn value(raw: RawBsonRef<'_>, level: usize) -> Result<Bson, DocumentError> {
    if level > MAX_EVENT_NESTING {
        return Err(malformed(()));
    }
    memory::check()?;
    Ok(match raw {
        RawBsonRef::Document(inner) => Bson::Document(inner_document(inner, level + 1)?),
        RawBsonRef::Array(inner) => Bson::Array(array(inner, level + 1)?),
        RawBsonRef::String(text) => Bson::String(text.to_owned()),
        RawBsonRef::Int32(number) => Bson::Int32(number),
        RawBsonRef::Int64(number) => Bson::Int64(number),
        RawBsonRef::Double(number) => Bson::Double(number),
        RawBsonRef::Boolean(value) => Bson::Boolean(value),
        RawBsonRef::ObjectId(id) => Bson::ObjectId(id),
        RawBsonRef::DateTime(date) => Bson::DateTime(date),
        RawBsonRef::Null => Bson::Null,
        RawBsonRef::JavaScriptCodeWithScope(inner) => {
            Bson::JavaScriptCodeWithScope(JavaScriptCodeWithScope {
                code: inner.code.to_owned(),
                scope: inner_document(inner.scope, level + 1)?,
            })
        }
        // Rare types without nested documents.
        other => other.try_into().map_err(malformed)?,
    })
}

pub(crate) fn malformed<E>(_: E) -> DocumentError {
    DocumentError::invalid_bson("invalid BSON document")
}
