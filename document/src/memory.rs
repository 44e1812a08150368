//! Asks the member's budget of memory and time while values are built. Only work that is not in the log yet can be refused:
//! applying a log entry never is, so results don't depend on the budget.

use bson::{Bson, Document};
use coffer_memory::{Shortage, is_large};

use crate::DocumentError;

/// An entry of a document: a hash, a name, a value, and its place in the index.
const ENTRY_BYTES: usize = 2 * size_of::<usize>() + size_of::<String>() + size_of::<Bson>();

/// A document that is not empty has room for this many entries.
const MIN_ENTRIES: usize = 3;

impl From<Shortage> for DocumentError {
    fn from(shortage: Shortage) -> Self {
        match shortage {
            Shortage::Time => Self::max_time_ms_expired(shortage.to_string()),
            Shortage::TooLarge(_) | Shortage::Busy => {
                Self::new(crate::ErrorCode::ExceededMemoryLimit, shortage.to_string())
            }
        }
    }
}

/// Books what was allocated and computed so far.
#[inline]
pub(crate) fn check() -> Result<(), DocumentError> {
    Ok(coffer_memory::check()?)
}

/// As [`check`], before `count` values of type `T` are allocated.
#[inline]
pub(crate) fn reserve<T>(count: usize) -> Result<(), DocumentError> {
    Ok(coffer_memory::reserve(count.saturating_mul(size_of::<T>()))?)
}

/// Clones a value of any size, if there is room for it.
pub(crate) fn copy(value: &Bson) -> Result<Bson, DocumentError> {
    let is_nested = matches!(value, Bson::Array(_) | Bson::Document(_));
    reserve::<u8>(if is_nested && is_large() { heap_bytes(value) } else { 0 })?;
    Ok(value.clone())
}

/// As [`copy`].
pub(crate) fn copy_document(document: &Document) -> Result<Document, DocumentError> {
    reserve_copy(document)?;
    Ok(document.clone())
}

/// As [`check`], before `document` is cloned.
pub(crate) fn reserve_copy(document: &Document) -> Result<(), DocumentError> {
    reserve::<u8>(if is_large() { document_bytes(document) } else { 0 })
}

fn heap_bytes(value: &Bson) -> usize {
    match value {
        Bson::Array(elements) => size_of_val(&**elements) + elements.iter().map(heap_bytes).sum::<usize>(),
        Bson::Document(document) => document_bytes(document),
        Bson::String(text) => text.len(),
        Bson::Binary(binary) => binary.bytes.len(),
        _ => 0,
    }
}

fn document_bytes(document: &Document) -> usize {
    let entries = if document.is_empty() { 0 } else { document.len().max(MIN_ENTRIES) };
    entries * ENTRY_BYTES + document.iter().map(|(name, value)| name.len() + heap_bytes(value)).sum::<usize>()
}
