//! The interface of a plan to a store.

use std::fmt;

use bson::Document;

use super::{Direction, KeyRange, Scan};
use crate::DocumentError;

/// Keys, or documents by key, in the order of a scan.
pub type Stream<'v, T, E> = Box<dyn Iterator<Item = Result<(Vec<u8>, T), E>> + 'v>;

/// A document from a store: decoded, or decoded on first use.
pub trait Stored: From<Document> {
    /// The document.
    ///
    /// # Errors
    ///
    /// `InvalidBSON` if the store is corrupted.
    fn document(&mut self) -> Result<&Document, DocumentError>;

    /// From the BSON in an index entry.
    ///
    /// # Errors
    /// As [`Stored::document`].
    fn from_encoded(bytes: Vec<u8>) -> Result<Self, DocumentError> {
        crate::decode_stored(&bytes).map(Self::from)
    }

    /// Its BSON, if it has not been decoded.
    fn encoded(&self) -> Option<&[u8]> {
        None
    }
}

impl Stored for Document {
    fn document(&mut self) -> Result<&Document, DocumentError> {
        Ok(self)
    }
}

/// An immutable snapshot of a collection and its indexes, for the execution of a plan.
///
/// For each scan of the plan, entries or documents are requested once, in the order of the scans.
pub trait ReadCollection {
    /// Why reading failed; also used by a store to end a scan that takes too long.
    type Error: From<DocumentError>;
    /// A document in this store's form.
    type Document: Stored;

    /// The entries of a scan of an index: the key, which is the fields' keys followed by the record key, and the value.
    /// Those that [`Scan::jump_from`] leads past can be left out.
    fn entries<'v>(&'v self, scan: &'v Scan) -> Stream<'v, Vec<u8>, Self::Error>;

    /// The documents whose `_id` has a key in one of `ranges`, in order, or backward from the last, with that key.
    /// For a part of [`KeyRange::insertion_order`], the same with record keys.
    fn documents<'v>(
        &'v self,
        ranges: &'v [KeyRange],
        direction: Direction,
    ) -> Stream<'v, Self::Document, Self::Error>;

    /// The document of an entry, by its record key.
    ///
    /// # Errors
    ///
    /// If it is missing: the index is corrupted.
    fn document(&self, id: &[u8]) -> Result<Self::Document, Self::Error>;
}

/// A match.
#[derive(Clone)]
pub struct Match<D = Document> {
    /// Its record key; only the key of its `_id` if it was found by that.
    pub id: Vec<u8>,
    /// The document; for a covered plan its `_id` and the fields that the request requires, possibly with others.
    pub document: D,
    /// Its score or its distance, if the plan knows that.
    pub rank: Option<f64>,
}

impl<D> fmt::Debug for Match<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Match").finish_non_exhaustive()
    }
}
