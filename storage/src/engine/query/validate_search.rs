//! Compares a search index with the documents of its collection.

use coffer_document::{Direction, Source};
use coffer_proto::internal::v1::CollectionRecord;
use coffer_search::{SearchError, Verifier};

use crate::{
    engine::state::{Cancel, CollectionReader, SearchStore, State, as_it_is},
    error::StorageError,
    instance::SearchIndex,
};

/// Says how the index differs from the documents that it must have, if it does.
///
/// # Errors
/// The read was cancelled, or the disk fails.
pub fn search_index_problem(
    state: &State,
    collection: &CollectionRecord,
    index: &SearchIndex,
    cancel: &Cancel,
) -> Result<Option<String>, StorageError> {
    let store = SearchStore::new(state, index, Some(cancel));
    let view = CollectionReader::new(state, collection, Vec::new()).cancelled_by(cancel);
    let verify = || {
        let mut verifier = Verifier::new(&store, &index.definition);
        for item in view.read(Source::Collection, vec![view.records()], Direction::Forward, as_it_is) {
            let (record_key, document) = item?;
            if index.covers(&record_key) {
                verifier.add_document(&record_key, &document)?;
            }
        }
        verifier.finish()
    };
    match verify() {
        Ok(()) => Ok(None),
        Err(error @ SearchError::Damaged(_)) => Ok(Some(store.error(error).to_string())),
        Err(error) => Err(store.error(error)),
    }
}
