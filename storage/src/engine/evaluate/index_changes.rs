//! Updates the indexes of a collection for written documents.
//!
//! Unchanged entries are not rewritten. Unique indexes are checked against the state so far within this command,
//! including its earlier documents.

use std::sync::Arc;

use bson::Document;
use coffer_document::{DocumentError, IndexEntries, MAX_INDEX_BYTES};
use coffer_proto::internal::v1::IndexRecord;

use super::{bulk::Bulk, refusal::duplicate};
use crate::{
    engine::state::{Changes, State},
    error::StorageError,
    instance::{Index, IndexId, Key},
};

/// The changes of one command to the indexes of a collection.
pub struct IndexChanges {
    /// By position of the index: its multikey fields.
    multikey: Vec<u64>,
}

impl IndexChanges {
    /// None yet.
    pub fn new(indexes: &[Arc<Index>]) -> Self {
        let multikey = indexes.iter().map(|index| index.record.multikey).collect();
        Self { multikey }
    }

    /// Adds the changes of a document's index entries to `batch`, or nothing if it is refused. `id` is its
    /// record key. Returns the number of written bytes.
    ///
    /// # Errors
    /// `DuplicateKey`; others if an index can't contain the document.
    pub fn apply(
        &mut self,
        state: &State,
        batch: &mut Changes,
        indexes: &[Arc<Index>],
        id: &[u8],
        before: Option<&Document>,
        after: Option<&Document>,
    ) -> Result<usize, StorageError> {
        let mut changes = Vec::new();
        let mut multikey = Vec::new();
        let mut bytes = 0;
        for (place, index) in indexes.iter().enumerate() {
            if index.is_ready()
                && before.zip(after).is_some_and(|(before, after)| index.spec.ignores_change(before, after))
            {
                continue;
            }
            let [old, new] = [before, after].map(|document| {
                document.map_or_else(|| Ok(IndexEntries::default()), |document| index.spec.entries(document))
            });
            let new = match new {
                Ok(new) => new,
                // This was already violated before: the build of this index has yet to reach it, and will fail there.
                Err(_) if old.is_err() && !index.is_ready() => continue,
                Err(error) => return Err(error.into()),
            };
            let old = old.unwrap_or_default();
            multikey.extend((new.multikey & !self.multikey[place] != 0).then_some((place, new.multikey)));
            for (number, fields) in new.keys.iter().enumerate() {
                let value = new.value_at(number);
                let old_place = old.keys.binary_search(fields).ok();
                if old_place.is_none_or(|old_place| old.value_at(old_place) != value) {
                    // As in MongoDB, a term is a duplicate only with the same score.
                    let scored = index.spec.is_text().then_some(&*value);
                    if (old_place.is_none() || scored.is_some())
                        && index.refuses_duplicates()
                        && is_taken(state, batch, index.id, fields, id, scored)?
                    {
                        return Err(duplicate(&index.spec, fields, after).into());
                    }
                    bytes += fields.len() + id.len() + value.len();
                    // A single index already has this limit.
                    if bytes > MAX_INDEX_BYTES {
                        return Err(DocumentError::cannot_build_index_keys(format!(
                            "the document adds more than {MAX_INDEX_BYTES} bytes to the indexes"
                        ))
                        .into());
                    }
                    changes.push((Key::entry_for(index.id, fields, id), Some(value.into_owned())));
                }
            }
            let gone = old.keys.iter().filter(|fields| new.keys.binary_search(fields).is_err());
            changes.extend(gone.map(|fields| (Key::entry_for(index.id, fields, id), None)));
        }
        // From here on, the document is accepted.
        for (place, fields) in multikey {
            self.multikey[place] |= fields;
        }
        let mut written = 0;
        for (key, value) in changes {
            written += key.len() + value.as_ref().map_or(0, Vec::len);
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        Ok(written)
    }

    /// Adds the changes of many new documents to `batch`.
    pub fn add(&mut self, batch: &mut Changes, new: Bulk) {
        self.multikey.iter_mut().zip(new.multikey).for_each(|(fields, more)| *fields |= more);
        batch.append(new.changes);
    }

    /// The multikey fields of each index, including those in its record.
    pub fn multikey(&self) -> &[u64] {
        &self.multikey
    }

    /// The records of the indexes that became multikey.
    pub fn changed_records(&self, indexes: &[Arc<Index>]) -> Vec<(IndexId, IndexRecord)> {
        indexes
            .iter()
            .zip(&self.multikey)
            .filter(|(index, multikey)| index.record.multikey != **multikey)
            .map(|(index, multikey)| (index.id, IndexRecord { multikey: *multikey, ..index.record.clone() }))
            .collect()
    }
}

/// Whether another document than that of `id` has the key `fields`, after the command's `changes` so far.
fn is_taken(
    state: &State,
    changes: &Changes,
    index: IndexId,
    fields: &[u8],
    id: &[u8],
    with_value: Option<&[u8]>,
) -> Result<bool, StorageError> {
    // No encoded key is a prefix of another: an entry that starts with these fields has exactly them.
    let prefix = Key::entry(index, fields);
    let is_other =
        |key: &[u8], value: &[u8]| key[prefix.len()..] != *id && with_value.is_none_or(|own| own == value);
    if changes
        .range(&prefix, &Key::after_prefix(&prefix))
        .any(|(key, value)| value.as_ref().is_some_and(|value| is_other(key, value)))
    {
        return Ok(true);
    }
    for item in state.with_prefix(&prefix) {
        let (key, value) = item?;
        if is_other(&key, &value) && changes.get(&key).is_none() {
            return Ok(true);
        }
    }
    Ok(false)
}
