//! Computes the BSON length of a document without encoding it.

use bson::{Bson, Document, spec::BinarySubtype};

use crate::limits::Limits;
use crate::{DocumentError, db_pointer, limits::MAX_NESTING};

/// The BSON length of `document`.
///
/// # Errors
///
/// `Overflow` if it is nested deeper than [`MAX_NESTING`], so this can be called first for a document of unknown depth.
pub(crate) fn measure(document: &Document) -> Result<usize, DocumentError> {
    measure_document(document, 1, MAX_NESTING)
}

/// The BSON length of `value`, without its type and its name.
///
/// # Errors
///
/// As [`measure`], with `value` in a document.
pub(crate) fn value_length(value: &Bson) -> Result<usize, DocumentError> {
    measure_value(value, 1, MAX_NESTING)
}

/// Checks that a value of unknown depth is nested no deeper than [`MAX_NESTING`]: `Overflow` if it is.
pub(crate) fn check_nesting(value: &Bson) -> Result<(), DocumentError> {
    measure_value(value, 0, MAX_NESTING).map(drop)
}

impl Limits {
    /// As [`measure`], within these limits.
    pub(crate) fn measure(self, document: &Document) -> Result<usize, DocumentError> {
        measure_document(document, 1, self.nesting)
    }

    /// As [`value_length`], within these limits; 0 for a missing value.
    pub(crate) fn value_length(self, value: Option<&Bson>) -> Result<usize, DocumentError> {
        value.map_or(Ok(0), |value| measure_value(value, 1, self.nesting))
    }
}

fn measure_document(document: &Document, level: usize, most: usize) -> Result<usize, DocumentError> {
    check_level(level, most)?;
    let mut length = 5;
    for (name, value) in document {
        length += 1 + name.len() + 1 + measure_value(value, level, most)?;
    }
    Ok(length)
}

fn measure_value(value: &Bson, level: usize, most: usize) -> Result<usize, DocumentError> {
    Ok(match value {
        Bson::MinKey | Bson::Undefined | Bson::Null | Bson::MaxKey => 0,
        Bson::Boolean(_) => 1,
        Bson::Int32(_) => 4,
        Bson::Int64(_) | Bson::Double(_) | Bson::DateTime(_) | Bson::Timestamp(_) => 8,
        Bson::ObjectId(_) => 12,
        Bson::Decimal128(_) => 16,
        Bson::String(text) | Bson::Symbol(text) | Bson::JavaScriptCode(text) => 4 + text.len() + 1,
        Bson::Binary(binary) => {
            let inner_length = if binary.subtype == BinarySubtype::BinaryOld { 4 } else { 0 };
            4 + 1 + inner_length + binary.bytes.len()
        }
        Bson::RegularExpression(regex) => regex.pattern.as_str().len() + 1 + regex.options.as_str().len() + 1,
        Bson::DbPointer(_) => 4 + db_pointer::parts(value).0.len() + 1 + 12,
        Bson::Document(document) => measure_document(document, level + 1, most)?,
        Bson::Array(elements) => {
            check_level(level + 1, most)?;
            let mut length = 5;
            for (index, element) in elements.iter().enumerate() {
                let digits = index.checked_ilog10().unwrap_or(0) as usize + 1;
                length += 1 + digits + 1 + measure_value(element, level + 1, most)?;
            }
            length
        }
        Bson::JavaScriptCodeWithScope(code) => {
            4 + 4 + code.code.len() + 1 + measure_document(&code.scope, level + 1, most)?
        }
    })
}

fn check_level(level: usize, most: usize) -> Result<(), DocumentError> {
    if level > most { Err(too_deep()) } else { Ok(()) }
}

pub(crate) fn too_deep() -> DocumentError {
    DocumentError::overflow(format!("the document is nested deeper than {MAX_NESTING} levels"))
}
