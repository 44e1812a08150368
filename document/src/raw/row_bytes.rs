//! The bytes of a row between two stages.
//!
//! ```text
//! the document as BSON   its metadata as BSON, if it has any
//! ```
//!
//! The metadata is outside the length of the document. So no filter or projection can see it, and code that takes both for one
//! document fails at once.

use super::append;
use crate::DocumentError;

/// An encoded document, with its [metadata](crate::Metadata).
#[derive(Clone, Copy)]
pub struct RowBytes<'a> {
    both: &'a [u8],
    document_length: usize,
}

impl<'a> RowBytes<'a> {
    /// Reads what a stage has written.
    #[inline]
    pub(crate) fn split(both: &'a [u8]) -> Self {
        let length = both.first_chunk().map_or(0, |length| u32::from_le_bytes(*length) as usize);
        Self { both, document_length: length.min(both.len()) }
    }

    /// A document without metadata.
    #[inline]
    pub(crate) fn plain(document: &'a [u8]) -> Self {
        Self { both: document, document_length: document.len() }
    }

    /// Its fields.
    #[inline]
    pub fn document(self) -> &'a [u8] {
        &self.both[..self.document_length]
    }

    /// Its encoded metadata; no bytes if it has none.
    #[inline]
    pub fn metadata(self) -> &'a [u8] {
        &self.both[self.document_length..]
    }

    /// The document with its metadata, for a stage that keeps the row.
    #[inline]
    pub(crate) fn both(self) -> &'a [u8] {
        self.both
    }

    /// Gives its metadata to the row that was `written` in its place, unless that row has new metadata.
    #[inline]
    pub(crate) fn pass_metadata(self, written: &mut Vec<u8>) -> Result<(), DocumentError> {
        if self.metadata().is_empty() || !RowBytes::split(written).metadata().is_empty() {
            return Ok(());
        }
        append(written, self.metadata())
    }
}

impl std::fmt::Debug for RowBytes<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RowBytes").field("length", &self.both.len()).finish_non_exhaustive()
    }
}
