//! The bytes of a stored document, wherever they are.

use std::ops::Deref;

use coffer_memory::SharedBytes;

/// The bytes of a stored document, wherever they are.
pub enum DocumentBytes<'a> {
    Borrowed(&'a [u8]),
    Owned(Vec<u8>),
    /// Shared with the cache of records.
    Cached(SharedBytes),
}

impl DocumentBytes<'_> {
    /// The same without a lender. Only borrowed ones are copied.
    pub fn into_static(self) -> DocumentBytes<'static> {
        match self {
            Self::Cached(value) => DocumentBytes::Cached(value),
            other => DocumentBytes::Owned(other.into_vec()),
        }
    }

    pub fn into_vec(self) -> Vec<u8> {
        match self {
            Self::Owned(bytes) => bytes,
            other => other.to_vec(),
        }
    }
}

impl Deref for DocumentBytes<'_> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match self {
            Self::Borrowed(bytes) => bytes,
            Self::Owned(bytes) => bytes,
            Self::Cached(value) => value,
        }
    }
}

impl<'a> From<&'a [u8]> for DocumentBytes<'a> {
    fn from(bytes: &'a [u8]) -> Self {
        Self::Borrowed(bytes)
    }
}

impl From<Vec<u8>> for DocumentBytes<'_> {
    fn from(bytes: Vec<u8>) -> Self {
        Self::Owned(bytes)
    }
}
