//! A document with its sort key, as bytes: in memory and on disk, because a decoded document takes many times its
//! encoded size.
//!
//! ```text
//! length of the key (4, LE)  key  document as BSON  its metadata, if it has any
//! ```

use std::cmp::Ordering;

use crate::{DocumentError, ErrorCode, RowBytes};

const LENGTH_BYTES: usize = 4;

/// A document and its key.
pub(super) struct Record {
    bytes: Box<[u8]>,
    /// The first bytes of the key, padded with zeros. Most comparisons end here, without a look at other memory.
    start: [u64; 2],
}

impl Record {
    /// Copies a key and an encoded document.
    ///
    /// # Errors
    ///
    /// `KeyTooLong` past 4 GiB.
    pub(super) fn new(key: &[u8], document: &[u8]) -> Result<Self, DocumentError> {
        let length = u32::try_from(key.len())
            .map_err(|_| DocumentError::new(ErrorCode::KeyTooLong, "a sort key exceeds 4 GiB"))?;
        let mut bytes = Vec::with_capacity(LENGTH_BYTES + key.len() + document.len());
        bytes.extend(length.to_le_bytes());
        bytes.extend(key);
        bytes.extend(document);
        Self::from_bytes(bytes)
    }

    /// Wraps an encoded record.
    ///
    /// # Errors
    ///
    /// `InvalidBSON` if there are too few bytes.
    pub(super) fn from_bytes(bytes: Vec<u8>) -> Result<Self, DocumentError> {
        let key_end = bytes
            .first_chunk::<LENGTH_BYTES>()
            .map(|length| LENGTH_BYTES + u32::from_le_bytes(*length) as usize)
            .filter(|key_end| *key_end <= bytes.len())
            .ok_or_else(damaged)?;
        let mut start = [[0; 8]; 2];
        let key = &bytes[LENGTH_BYTES..key_end.min(LENGTH_BYTES + size_of_val(&start))];
        start.as_flattened_mut()[..key.len()].copy_from_slice(key);
        Ok(Self { bytes: bytes.into(), start: start.map(u64::from_be_bytes) })
    }

    /// As it is written.
    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// What orders it.
    #[inline]
    pub(super) fn key(&self) -> &[u8] {
        &self.bytes[LENGTH_BYTES..self.key_end()]
    }

    #[inline]
    pub(super) fn document(&self) -> &[u8] {
        self.row().document()
    }

    /// The document with its metadata.
    #[inline]
    pub(super) fn row(&self) -> RowBytes<'_> {
        RowBytes::split(&self.bytes[self.key_end()..])
    }

    /// The order of the keys.
    #[inline]
    pub(super) fn compare(&self, other: &Self) -> Ordering {
        let start = |record: &Self| u128::from(record.start[0]) << 64 | u128::from(record.start[1]);
        start(self).cmp(&start(other)).then_with(|| self.key().cmp(other.key()))
    }

    #[inline]
    fn key_end(&self) -> usize {
        LENGTH_BYTES + self.bytes.first_chunk().map_or(0, |length| u32::from_le_bytes(*length) as usize)
    }

    /// Its memory in bytes.
    pub(super) fn held(&self) -> usize {
        size_of::<Self>() + self.bytes.len()
    }
}

fn damaged() -> DocumentError {
    DocumentError::invalid_bson("a temporary record is corrupted")
}
