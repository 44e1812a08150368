//! A document between the store and its reader.

use bson::Document;
use bytes::Bytes;
use coffer_document::{DocumentError, Stored, decode_stored};

use super::{DocumentBytes, to_bytes};
use crate::{error::StorageError, instance::DatabaseInstance};

/// An encoded document that is decoded on demand, or one from a covered index.
#[derive(Default)]
pub struct StoredDocument<'a> {
    bytes: Option<DocumentBytes<'a>>,
    decoded: Option<Document>,
}

impl StoredDocument<'static> {
    /// Copies the current value of an iterator.
    ///
    /// # Errors
    /// None; the type is that of all such readers.
    pub fn copied(_: &DatabaseInstance, bytes: &[u8]) -> Result<Self, StorageError> {
        Ok(Self::new(bytes.to_vec()))
    }

    /// Decodes it instead.
    ///
    /// # Errors
    /// The document is corrupted.
    pub fn decoded(instance: &DatabaseInstance, bytes: &[u8]) -> Result<Self, StorageError> {
        instance.decode_document(bytes).map(Self::from)
    }
}

impl<'a> StoredDocument<'a> {
    /// Wraps a stored value.
    pub fn new(bytes: impl Into<DocumentBytes<'a>>) -> Self {
        Self { bytes: Some(bytes.into()), decoded: None }
    }

    /// The document as BSON.
    ///
    /// # Errors
    /// None for documents that come from the store.
    #[inline]
    pub fn into_encoded(self) -> Result<DocumentBytes<'a>, DocumentError> {
        match self.bytes {
            Some(bytes) => Ok(bytes),
            None => to_bytes(&self.decoded.unwrap_or_default()).map(DocumentBytes::Owned),
        }
    }

    /// The decoded document.
    ///
    /// # Errors
    /// It is corrupted.
    pub fn into_decoded(mut self) -> Result<Document, DocumentError> {
        self.document()?;
        Ok(self.decoded.unwrap_or_default())
    }

    /// The document as BSON of its own.
    ///
    /// # Errors
    /// None for documents that come from the store.
    pub fn into_bytes(self) -> Result<Bytes, DocumentError> {
        Ok(self.into_encoded()?.into_vec().into())
    }
}

impl From<Document> for StoredDocument<'_> {
    fn from(document: Document) -> Self {
        Self { bytes: None, decoded: Some(document) }
    }
}

impl Stored for StoredDocument<'_> {
    fn from_encoded(bytes: Vec<u8>) -> Result<Self, DocumentError> {
        Ok(Self::new(bytes))
    }

    fn document(&mut self) -> Result<&Document, DocumentError> {
        let Self { bytes, decoded } = self;
        match decoded {
            Some(document) => Ok(document),
            None => Ok(decoded.insert(decode_stored(bytes.as_deref().unwrap_or_default())?)),
        }
    }

    fn encoded(&self) -> Option<&[u8]> {
        self.bytes.as_deref().filter(|_| self.decoded.is_none())
    }
}
