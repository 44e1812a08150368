//! Why a search or a change of an index fails.

use std::error::Error;

use coffer_document::{DocumentError, ErrorCode};

/// Why a search or a change of an index fails.
#[derive(Debug)]
pub enum SearchError {
    /// The request is invalid.
    Request(DocumentError),
    /// This part of the index can't be read.
    Damaged(&'static str),
    /// The error of a [`Store`](crate::Store).
    Store(Box<dyn Error + Send + Sync>),
}

pub(crate) type Result<T> = std::result::Result<T, SearchError>;

impl From<DocumentError> for SearchError {
    fn from(error: DocumentError) -> Self {
        Self::Request(error)
    }
}

/// A mistake in a stage. Atlas reports nearly all of them with this code.
pub(crate) fn invalid_query(message: impl Into<String>) -> DocumentError {
    DocumentError::new(ErrorCode::UnknownError, message)
}
