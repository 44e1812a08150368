//! Encodes values as bytes in the order of [`crate::compare()`]: the keys of `_id`s and index entries on disk.
//!
//! Invariants:
//! - `encode_key(a).cmp(&encode_key(b)) == compare(a, b)`. Values that compare equal have identical bytes: the key
//!   doesn't distinguish `1` from `1.0`, the document does.
//! - No key is a prefix of another, so concatenated keys sort field by field.
//! - This is an on-disk format, fixed by the golden test; it must never change, except that unused tags can be
//!   assigned.
//!
//! The format is described in `docs/key-encoding.md` of this crate:
#![doc = include_str!("../../docs/key-encoding.md")]

mod number;
mod reader;
mod writer;

use bson::Bson;

use crate::{
    DocumentError,
    compare::TypeClass,
    limits::{MAX_KEY_BYTES, MAX_NESTING},
};

pub(crate) use reader::KeyReader;
pub(crate) use writer::KeyWriter;

/// The tag of a hashed field's key. No value has it, so it isn't a [`TypeClass`].
const HASH_TAG: u8 = 0x90;

/// The key of `value`.
///
/// # Errors
///
/// `KeyTooLong` if the key would be longer than [`crate::MAX_KEY_BYTES`], `Overflow` if the value is nested deeper than
/// [`crate::MAX_NESTING`].
///
/// ```
/// use bson::Bson;
/// use coffer_document::encode_key;
/// assert_eq!(encode_key(&Bson::Int32(7))?, encode_key(&Bson::Double(7.0))?);
/// assert!(encode_key(&Bson::Int32(7))? < encode_key(&Bson::String("7".into()))?);
/// # Ok::<(), coffer_document::DocumentError>(())
/// ```
pub fn encode_key(value: &Bson) -> Result<Vec<u8>, DocumentError> {
    let mut writer = KeyWriter::new(MAX_KEY_BYTES, MAX_NESTING);
    writer.write(value)?;
    Ok(writer.finish())
}

/// The value of a key, with the most common type; `None` for invalid bytes.
pub fn decode_key(key: &[u8]) -> Option<Bson> {
    KeyReader::new(key).read(false)
}

/// The first byte of the keys of `class`, a lower bound for all of them.
pub(crate) fn class_start(class: TypeClass) -> Vec<u8> {
    vec![class.tag()]
}

/// An upper bound for the keys of `class`, below those of the next one.
pub(crate) fn class_end(class: TypeClass) -> Vec<u8> {
    vec![class.tag() + 1]
}

#[cfg(test)]
mod tests;
