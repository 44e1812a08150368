//! Updates the search indexes of a collection for the documents that a command has written.
//!
//! Their blocks and counters are shared by many documents. So they change once, when the command has ended, and only for the
//! documents that it has really written.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use coffer_keyring::planted;
use coffer_search::{DocumentChange, update};

use super::{Evaluation, Evaluator};
use crate::{
    engine::state::SearchStore,
    error::StorageError,
    instance::{CollectionCatalog, Key, SearchIndex},
};

/// The documents that one command has written, as far as search indexes need them.
pub struct SearchChanges {
    indexes: Vec<Arc<SearchIndex>>,
    /// By their record keys.
    documents: BTreeMap<Vec<u8>, Versions>,
}

/// A document before the command and after it.
struct Versions {
    before: Option<Vec<u8>>,
    after: Option<Bytes>,
}

impl SearchChanges {
    /// None yet.
    pub fn new(catalog: &CollectionCatalog, evaluator: Evaluator) -> Self {
        // A commit writes the documents of its transaction again, and the effect of a prescan is discarded.
        let is_needed = !matches!(evaluator, Evaluator::Transaction | Evaluator::Prescan);
        let indexes = if is_needed { catalog.search_indexes.clone() } else { Vec::new() };
        Self { indexes, documents: BTreeMap::new() }
    }

    /// Whether there is an index that must hear of the documents.
    pub fn is_needed(&self) -> bool {
        !self.indexes.is_empty()
    }

    /// Notes a document that was not stored before.
    pub fn note_insert(&mut self, record_key: &[u8], document: &Bytes) {
        if self.is_needed() {
            let versions =
                self.documents.entry(record_key.to_vec()).or_insert(Versions { before: None, after: None });
            versions.after = Some(document.clone());
        }
    }

    /// Notes that the document at `key` is about to be replaced or deleted. Returns about how many bytes that will write.
    ///
    /// # Errors
    /// The disk fails.
    pub fn note_change(
        &mut self,
        evaluation: &Evaluation<'_>,
        key: &[u8],
        after: Option<&Bytes>,
    ) -> Result<usize, StorageError> {
        if !self.is_needed() {
            return Ok(0);
        }
        let before = evaluation.get(key)?;
        let length = before.as_ref().map_or(0, Vec::len).max(after.map_or(0, Bytes::len));
        let versions =
            self.documents.entry(Key::rest_of(key).to_vec()).or_insert(Versions { before, after: None });
        versions.after = after.cloned();
        Ok(self.indexes.iter().map(|index| index.definition.rewritten_bytes(length)).sum())
    }

    /// Adds the changes of the indexes to the evaluation.
    ///
    /// # Errors
    /// The disk fails, an index is damaged, or the command has used up its memory.
    pub fn finish(self, evaluation: &mut Evaluation<'_>) -> Result<(), StorageError> {
        for index in self.indexes.iter().filter(|_| !self.documents.is_empty()) {
            let covered = self
                .documents
                .iter()
                .filter(|(key, _)| index.covers(key) || planted!(SearchBuildCountsTwice));
            let changes = covered.map(|(record_key, Versions { before, after })| DocumentChange {
                record_key,
                before: before.as_deref(),
                after: after.as_deref(),
            });
            change_index(evaluation, index, changes)?;
        }
        Ok(())
    }
}

/// Adds the changes of one index for `documents` to the evaluation.
///
/// # Errors
/// As [`SearchChanges::finish`].
pub fn change_index<'d>(
    evaluation: &mut Evaluation<'_>,
    index: &SearchIndex,
    documents: impl Iterator<Item = DocumentChange<'d>>,
) -> Result<(), StorageError> {
    let mut state = Cow::Borrowed(evaluation.state);
    if evaluation.changes.with_prefix(&Key::search_entries(index.id)).next().is_some() {
        // An earlier part of this command has changed the index already.
        state.to_mut().add(Arc::new(evaluation.changes.clone()));
    }
    let store = SearchStore::new(&state, index, None);
    for (key, value) in update(&store, &index.definition, documents).map_err(|error| store.error(error))? {
        match value {
            Some(value) => evaluation.changes.put(store.key(&key), value),
            None => evaluation.changes.delete(store.key(&key)),
        }
    }
    Ok(())
}
