//! The operations at the end of a path.

use bson::Bson;

use super::modifier::Modifier;

/// An operator on one path.
#[derive(Clone)]
pub(super) enum Change {
    /// `$unset`.
    Unset,
    /// `$setOnInsert`.
    SetOnInsert(Bson),
    /// The source of a `$rename`.
    Moved,
    /// The target of a `$rename`, by its index among the renames of the update.
    Renamed(usize),
    /// An operator that computes a new value from the old one.
    Modify {
        /// Which.
        modifier: Modifier,
        /// The maximum number of bytes that it adds to a document.
        growth: usize,
    },
}

impl Change {
    /// Whether it changes existing documents, not only one that an upsert inserts.
    pub(super) fn is_for_stored_documents(&self) -> bool {
        !matches!(self, Self::SetOnInsert(_))
    }
}
