//! The entries of a document in an index.

use std::{borrow::Cow, fmt};

use bson::{Bson, Document};

use super::{
    field::{FieldKind, IndexField, hash_of_key},
    kind::IndexKind,
    rows,
    spec::IndexSpec,
};
use crate::{
    DocumentError, FieldReader,
    compare::identical,
    encode_key,
    key_encoding::KeyWriter,
    limits::{MAX_INDEX_BYTES, MAX_INDEX_KEYS, MAX_KEY_BYTES, MAX_NESTING},
    path::lies_within,
};

/// The entries of a document in an index. The key of an entry is one of `keys` followed by the document's record
/// key, its value is [`IndexEntries::value_at`].
#[derive(Clone, Default, PartialEq)]
pub struct IndexEntries {
    /// Ascending and distinct; empty if the document is not in the index. In a unique index no other document may have
    /// one of them.
    pub keys: Vec<Vec<u8>>,
    /// What covered queries need in addition to the key; usually empty.
    pub value: Vec<u8>,
    /// In a text index, one for each key.
    pub scores: Vec<f64>,
    /// A bit for each field whose path traverses arrays; 0 if none does. An index has the union of the bits of all
    /// documents that it ever contained, for [`crate::IndexCandidate`].
    pub multikey: u64,
}

impl IndexEntries {
    /// The value of the entry with the key at `place`.
    pub fn value_at(&self, place: usize) -> Cow<'_, [u8]> {
        self.scores.get(place).map_or(Cow::Borrowed(&self.value), |score| {
            [&score.to_be_bytes(), &self.value[..]].concat().into()
        })
    }

    /// The score in such a value.
    pub(crate) fn score_in(value: &[u8]) -> Option<f64> {
        value.first_chunk().copied().map(f64::from_be_bytes)
    }
}

impl fmt::Debug for IndexEntries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IndexEntries").field("keys", &self.keys.len()).finish_non_exhaustive()
    }
}

impl IndexSpec {
    /// The entries of `document`, which must have an `_id`.
    ///
    /// # Errors
    ///
    /// `CannotIndexParallelArrays` for arrays in two fields, 16766 for an array in a hashed one, 16746 for an array
    /// whose documents have a field that the index takes for a position; `KeyTooLong` for a key of more than
    /// [`crate::MAX_KEY_BYTES`]; `CannotBuildIndexKeys` for more than [`MAX_INDEX_KEYS`] of them or more than
    /// [`crate::MAX_INDEX_BYTES`] in total; those of the partial filter.
    pub fn entries(&self, document: &Document) -> Result<IndexEntries, DocumentError> {
        if let Some(partial) = &self.partial
            && !partial.filter.matches(document)?
        {
            return Ok(IndexEntries::default());
        }
        match &self.kind {
            IndexKind::Plain => self.plain_entries(document),
            IndexKind::Text(text, suffix) => self.text_entries(text, suffix, document),
            IndexKind::Geo(surface) => self.geo_entries(*surface, document),
            IndexKind::Wildcard(wildcard) => self.wildcard_entries(wildcard, document),
        }
    }

    fn plain_entries(&self, document: &Document) -> Result<IndexEntries, DocumentError> {
        let mut keys = Vec::new();
        let mut bytes = 0;
        let multikey = rows::visit(document, &self.fields, &mut |row| {
            if self.sparse && row.iter().all(Option::is_none) {
                return Ok(());
            }
            let key = self.key_of(row)?;
            // A long text of ignored characters has a short sort key, but takes as long.
            let read = row.iter().flatten().map(|value| self.collation.collated_bytes(value)).sum();
            bytes += key.len().max(read);
            keys.push(key);
            self.check_size(keys.len(), bytes)
        })?;
        keys.sort_unstable();
        keys.dedup();
        let Some(first) = keys.first() else {
            return Ok(IndexEntries { multikey, ..IndexEntries::default() });
        };
        let id = encode_key(document.get("_id").unwrap_or(&Bson::Null))?;
        let value = match self.has_plain_values(document, multikey) {
            // One with several keys is looked up instead.
            _ if self.holds_documents => {
                crate::raw::encoded(document).ok().filter(|_| keys.len() == 1).unwrap_or_default()
            }
            true => Vec::new(),
            false => self.value_of(document, &[first.as_slice(), &id].concat(), multikey)?,
        };
        self.check_size(keys.len(), bytes + keys.len() * (id.len() + value.len()))?;
        Ok(IndexEntries { keys, value, scores: Vec::new(), multikey })
    }

    /// A reader of the fields on which the entries in `indexes` depend.
    pub fn field_reader<'i>(indexes: impl IntoIterator<Item = &'i Self>) -> FieldReader {
        Self::paths_read(indexes).map_or_else(FieldReader::of_all, FieldReader::of_paths)
    }

    /// The paths on which the entries of `indexes` depend, and `_id`; `None` for whole documents.
    pub(crate) fn paths_read<'i>(indexes: impl IntoIterator<Item = &'i Self>) -> Option<Vec<&'i str>> {
        let mut paths = vec!["_id"];
        for index in indexes {
            paths.extend(index.paths().filter(|_| !index.holds_documents)?);
            if let Some(filter) = index.partial() {
                paths.extend(filter.paths()?.into_iter().map(|path| path.text()));
            }
        }
        Some(paths)
    }

    /// Whether a quick look shows that an update leaves the entries of a document as they are.
    pub fn ignores_change(&self, before: &Document, after: &Document) -> bool {
        let Some(paths) = self.paths().filter(|_| !self.holds_documents) else { return false };
        let is_indexed =
            |(name, _): &(&String, &Bson)| *name == "_id" || paths.iter().any(|path| lies_within(path, name));
        let mut new = after.iter().filter(is_indexed);
        // Filters and collations count evaluation steps, on which the windows of logged commands depend.
        self.partial.is_none()
            && self.collation.is_simple()
            && before
                .iter()
                .filter(is_indexed)
                .all(|old| new.next().is_some_and(|new| old.0 == new.0 && identical(old.1, new.1)))
            && new.next().is_none()
    }

    /// The values of `document` that have `key`, by the paths of the key pattern; `None` if it has no such key. Unlike
    /// [`IndexSpec::key_values`], this also works for sort keys and hashes.
    pub fn values_with_key(&self, document: &Document, key: &[u8]) -> Option<Document> {
        if !self.is_plain() {
            return self.key_values(key);
        }
        let mut found = None;
        let visited = rows::visit(document, &self.fields, &mut |row| {
            if found.is_none() && self.key_of(row)? == key {
                let values = row.iter().map(|value| value.cloned().unwrap_or(Bson::Null));
                found = Some(self.key_pattern.keys().cloned().zip(values).collect());
            }
            Ok(())
        });
        visited.ok().and(found)
    }

    /// The key of one value per field; `None` is a missing one.
    pub(crate) fn key_of(&self, row: &[Option<&Bson>]) -> Result<Vec<u8>, DocumentError> {
        self.key_in(&self.fields, row)
    }

    /// The same for some of its fields.
    pub(super) fn key_in(
        &self,
        fields: &[IndexField],
        row: &[Option<&Bson>],
    ) -> Result<Vec<u8>, DocumentError> {
        let mut writer = KeyWriter::new(MAX_KEY_BYTES, MAX_NESTING).with_collation(&self.collation);
        for (field, value) in fields.iter().zip(row) {
            let value = value.unwrap_or(&Bson::Null);
            let start = writer.len();
            match field.kind {
                FieldKind::Ascending
                | FieldKind::Term
                | FieldKind::Cell
                | FieldKind::LeafPath
                | FieldKind::Leaf => writer.write(value)?,
                FieldKind::Descending => {
                    writer.write(value)?;
                    writer.complement_from(start);
                }
                FieldKind::Hashed => writer.write_hash(hash_of_key(&self.collation.stored_key(value)?))?,
            }
        }
        Ok(writer.finish())
    }

    pub(super) fn check_size(&self, keys: usize, bytes: usize) -> Result<(), DocumentError> {
        if keys > MAX_INDEX_KEYS || bytes > MAX_INDEX_BYTES {
            return Err(DocumentError::cannot_build_index_keys(format!(
                "the document has too many keys in the index '{}': the limit is {MAX_INDEX_KEYS} keys and \
                 {MAX_INDEX_BYTES} bytes; shorten its arrays",
                self.name
            )));
        }
        Ok(())
    }
}
