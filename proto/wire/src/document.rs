//! The frame of a BSON document: its length, and a zero byte at the end.

const MIN_DOCUMENT_BYTES: usize = 5;

/// Returns the length of the document at the start of `bytes`, or `None` if it is invalid or incomplete.
///
/// The fields are not validated.
pub fn document_len(bytes: &[u8]) -> Option<usize> {
    let len = usize::try_from(i32::from_le_bytes(*bytes.first_chunk()?)).ok()?;
    (len >= MIN_DOCUMENT_BYTES && bytes.get(len - 1) == Some(&0)).then_some(len)
}
