//! A document's sort key, as bytes.

use std::fmt;

use bson::Bson;

use crate::{Collation, key_encoding::KeyWriter, limits::MAX_NESTING};

/// Keys of the same sort have the order of their documents. Created by [`crate::Sort::key`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SortKey {
    bytes: Vec<u8>,
}

impl SortKey {
    /// The key of one value per field, each with whether the field ascends.
    pub(super) fn new<'a>(collation: &Collation, values: impl Iterator<Item = (&'a Bson, bool)>) -> Self {
        // Sort keys exist only in memory: the size limit of stored keys doesn't apply, and documents are within theirs.
        let mut writer = KeyWriter::new(usize::MAX, MAX_NESTING).with_collation(collation);
        for (value, ascending) in values {
            let start = writer.len();
            // Fails only for a value beyond the limits of a document, which then sorts by the encoded part.
            let _ = writer.write(value);
            if !ascending {
                writer.complement_from(start);
            }
        }
        Self { bytes: writer.finish() }
    }

    /// The memory of the key in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// The bytes, whose order is that of the keys.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Whether the sort had no fields.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }
}

impl fmt::Debug for SortKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SortKey").field("len", &self.len()).finish_non_exhaustive()
    }
}
