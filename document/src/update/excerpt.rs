//! Lets a write decode only the top-level fields that it needs. The others keep their bytes.
//!
//! Invariant: the new document, its description and its index entries are those that the whole document gives.

use bson::Document;

use super::{Kind, Update};
use crate::{
    DocumentError, FieldSet, Filter, IndexSpec,
    decode::check_length,
    decode_stored, memory,
    raw::{encoded, merge_fields},
};

/// Its fields are in memory twice more than those of a whole document.
const MAX_BYTES: usize = 1 << 20;

/// Room for what most updates add.
const SPARE_BYTES: usize = 64;

/// The fields that a write reads or changes.
#[derive(Clone, Debug)]
pub struct Excerpt(FieldSet);

impl Excerpt {
    /// For a delete from a collection with these `indexes`; `None` if they need whole documents.
    pub fn of_delete<'a>(indexes: impl IntoIterator<Item = &'a IndexSpec>) -> Option<Self> {
        IndexSpec::paths_read(indexes).map(FieldSet::of_paths).map(Self)
    }

    /// For an `update` of the matches of `filter`; `None` if it or the `indexes` need whole documents.
    pub fn of_update<'a>(
        update: &'a Update,
        filter: &'a Filter,
        indexes: impl IntoIterator<Item = &'a IndexSpec>,
    ) -> Option<Self> {
        // Whether the event of a pipeline is an update depends on the size of all fields.
        let Kind::Operators(operators) = &update.kind else { return None };
        let mut paths = IndexSpec::paths_read(indexes)?;
        paths.extend(operators.top_level()?);
        if operators.is_positional() {
            paths.extend(filter.paths()?.into_iter().map(|path| path.text()));
        }
        Some(Self(FieldSet::of_paths(paths)))
    }

    /// Those fields of a `stored` document; `None` if they are so large that it should be decoded whole.
    ///
    /// # Errors
    ///
    /// `InvalidBSON` if the store is corrupted; those of the request's budget.
    pub fn decode(&self, stored: &[u8]) -> Result<Option<Document>, DocumentError> {
        let mut fields = Vec::with_capacity(128);
        self.0.copy(stored, &mut fields)?;
        (fields.len() <= MAX_BYTES).then(|| decode_stored(&fields)).transpose()
    }

    /// The `stored` document, with `updated` in place of those fields.
    ///
    /// # Errors
    ///
    /// 17419 if it is too large; those of [`Excerpt::decode`].
    pub fn splice(&self, stored: &[u8], updated: &Document) -> Result<Vec<u8>, DocumentError> {
        let updated = encoded(updated)?;
        let capacity = stored.len().max(updated.len());
        memory::reserve::<u8>(capacity)?;
        let mut whole = Vec::with_capacity(capacity + SPARE_BYTES);
        merge_fields(&updated, stored, |name| !self.0.contains(name), &mut whole)?;
        check_length(whole.len(), DocumentError::updated_too_large).map(|()| whole)
    }
}
