//! Estimates the memory of values.

use bson::Bson;

/// Memory per field besides the bytes of its name and value: the name's pointer and length, and its entry in the
/// document's index.
const FIELD_BYTES: usize = 48;

/// The approximate memory of `value` in bytes. The recursion is as deep as the value, which is limited by that of
/// documents.
pub(crate) fn footprint(value: &Bson) -> usize {
    size_of::<Bson>()
        + match value {
            Bson::String(text) | Bson::Symbol(text) | Bson::JavaScriptCode(text) => text.len(),
            Bson::Binary(binary) => binary.bytes.len(),
            Bson::Array(elements) => elements.iter().map(footprint).sum(),
            Bson::Document(document) => {
                document.iter().map(|(name, value)| FIELD_BYTES + name.len() + footprint(value)).sum()
            }
            _ => 0,
        }
}
