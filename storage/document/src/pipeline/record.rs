//! A document with its sort key, as bytes: in memory and on disk, because a decoded document takes many times its
//! encoded size.
//!
//! ```text
//! length of the key (4, LE)  key  document as BSON
//! ```

use bson::Document;

use crate::ErrorCode;
use crate::{DocumentError, decode::decode_own};

const LENGTH_BYTES: usize = 4;

/// A document and its key.
pub(super) struct Record {
    bytes: Vec<u8>,
    key_end: usize,
}

impl Record {
    /// Encodes a record.
    ///
    /// # Errors
    ///
    /// `InvalidBSON` for a document that can't be encoded: a stage has created a field name with a NUL.
    pub(super) fn new(key: &[u8], document: &Document) -> Result<Self, DocumentError> {
        let document = document.to_vec().map_err(|_| {
            DocumentError::invalid_bson("a field name of a document in the pipeline contains a NUL character")
        })?;
        Self::of_encoded(key, &document)
    }

    /// The record of a document that is encoded already.
    ///
    /// # Errors
    ///
    /// `KeyTooLong` past 4 GiB.
    pub(super) fn of_encoded(key: &[u8], document: &[u8]) -> Result<Self, DocumentError> {
        let length = u32::try_from(key.len())
            .map_err(|_| DocumentError::new(ErrorCode::KeyTooLong, "a sort key exceeds 4 GiB"))?;
        let mut bytes = Vec::with_capacity(LENGTH_BYTES + key.len() + document.len());
        bytes.extend(length.to_le_bytes());
        bytes.extend(key);
        bytes.extend(document);
        Ok(Self { bytes, key_end: LENGTH_BYTES + key.len() })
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
        Ok(Self { bytes, key_end })
    }

    /// As it is written.
    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// What orders it.
    pub(super) fn key(&self) -> &[u8] {
        &self.bytes[LENGTH_BYTES..self.key_end]
    }

    /// Reads the document.
    ///
    /// # Errors
    ///
    /// `InvalidBSON` if the bytes are not a record.
    pub(super) fn document(&self) -> Result<Document, DocumentError> {
        decode_own(&self.bytes[self.key_end..])
    }

    /// The document as BSON.
    pub(super) fn into_encoded(mut self) -> Vec<u8> {
        self.bytes.drain(..self.key_end);
        self.bytes
    }

    /// Its memory in bytes.
    pub(super) fn held(&self) -> usize {
        size_of::<Self>() + self.bytes.len()
    }
}

fn damaged() -> DocumentError {
    DocumentError::invalid_bson("a temporary record is corrupted")
}
