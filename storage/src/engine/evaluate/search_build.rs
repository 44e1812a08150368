//! Adds the existing documents of a collection to a search index, some at a time.
//!
//! Writes maintain the index only for the documents that the build has passed. Its counters would otherwise have a document twice.

use coffer_document::{Direction, DocumentError, Source};
use coffer_proto::internal::v1::{CollectionRecord, IndexBuild, SearchIndexRecord};
use coffer_search::{DocumentChange, IndexKind};
use prost::Message;

use super::{
    Evaluation,
    refusal::separate,
    search_changes::{MAX_DOCUMENT_TERMS, STEP_WEIGHT, change_index, difference_in, too_many_terms},
};
use crate::{
    engine::state::{CollectionReader, as_it_is},
    error::StorageError,
    instance::{CollectionId, Key, SearchIndex},
};

/// A byte of text takes about so many times longer to index than one of a vector.
const TEXT_COST: u64 = 8;

/// A document with more terms in the new index is also analyzed for the collection's other indexes, to check their sum.
const MANY_TERMS: usize = 2000;

/// The most documents and bytes of one step.
#[derive(Clone, Copy)]
pub struct StepLimits {
    pub documents: u64,
    pub bytes: u64,
}

/// Adds the next documents to `index`, and saves its record. The last step removes the versions that it replaces.
///
/// # Errors
/// The disk fails.
pub fn build_step(
    evaluation: &mut Evaluation<'_>,
    collection: &CollectionRecord,
    index: &SearchIndex,
    limits: StepLimits,
) -> Result<(), StorageError> {
    let id = CollectionId(collection.id);
    let record = match separate(add_documents(evaluation, collection, index, limits))? {
        Ok(build) => SearchIndexRecord { build, ..index.record.clone() },
        Err(error) => {
            fail_build(evaluation, id, index, error);
            return Ok(());
        }
    };
    evaluation.changes.put(Key::search_index(id, index.id), record.encode_to_vec());
    if record.build.is_none() {
        let catalog = evaluation.state.catalog().collection(id);
        for replaced in catalog.search_versions(&index.given.name).filter(|version| version.id != index.id) {
            evaluation.remove_search_index(id, replaced.id);
        }
    }
    Ok(())
}

/// Deletes the entries of `index`. Nobody waits for the build of a search index, so the `error` stays in the list of indexes.
pub fn fail_build(
    evaluation: &mut Evaluation<'_>,
    collection: CollectionId,
    index: &SearchIndex,
    error: DocumentError,
) {
    evaluation.remove_search_index(collection, index.id);
    let record = SearchIndexRecord { build: None, failure: error.message, ..index.record.clone() };
    evaluation.changes.put(Key::search_index(collection, index.id), record.encode_to_vec());
}

/// Returns how far the build is afterwards; `None` if it is complete.
fn add_documents(
    evaluation: &mut Evaluation<'_>,
    collection: &CollectionRecord,
    index: &SearchIndex,
    limits: StepLimits,
) -> Result<Option<IndexBuild>, StorageError> {
    let build = index.record.build.clone().unwrap_or_default();
    let view = CollectionReader::new(evaluation.state, collection, Vec::new());
    let mut rest = view.records();
    if !build.built_through.is_empty() {
        // No key is a prefix of another: this is the first possible next key.
        rest.lower = [&build.built_through[..], &[0]].concat();
    }
    let max_bytes = limits.bytes / if index.definition.kind() == IndexKind::Text { TEXT_COST } else { 1 };
    let mut found = view.read(Source::Collection, vec![rest], Direction::Forward, as_it_is);
    let mut stored: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
    let mut differences = Vec::new();
    let mut bytes = 0;
    // One command can begin many builds, and they share its step.
    let mut weight = evaluation.search_work.built_weight;
    let mut next = found.next().transpose()?;
    while let Some(document) = next
        .take_if(|_| (stored.len() as u64) < limits.documents && bytes <= max_bytes && weight < STEP_WEIGHT)
    {
        let difference = difference_in(evaluation.state, index, None, Some(&document.1))?;
        if difference.new_terms() > MANY_TERMS {
            check_terms(evaluation, collection, index, &document.1, difference.new_terms())?;
            // The check has not seen the other indexes of this command, so they wait for steps of their own.
            evaluation.search_work.built_weight = STEP_WEIGHT;
        }
        bytes += document.1.len() as u64;
        weight += difference.weight();
        differences.push(difference);
        stored.push(document);
        next = found.next().transpose()?;
    }
    evaluation.search_work.built_weight = weight.max(evaluation.search_work.built_weight);
    let added = stored.iter().zip(differences).map(|((record_key, document), difference)| DocumentChange {
        record_key,
        is_known: false,
        after: Some(document),
        difference,
    });
    change_index(evaluation, index, added)?;
    let documents = build.documents + stored.len() as u64;
    let built_through = stored.pop().map_or_else(|| build.built_through.clone(), |(last, _)| last.into());
    Ok(next.map(|_| IndexBuild { built_through, documents, ..build }))
}

/// Refuses a document whose `terms` in `index` are too many together with those in the other indexes. Otherwise its deletion would
/// be more work than one entry may have.
fn check_terms(
    evaluation: &Evaluation<'_>,
    collection: &CollectionRecord,
    index: &SearchIndex,
    document: &[u8],
    mut terms: usize,
) -> Result<(), StorageError> {
    let catalog = evaluation.state.catalog().collection(CollectionId(collection.id));
    for other in catalog
        .latest_search_indexes()
        .filter(|other| other.given.name != index.given.name && !other.has_failed())
    {
        terms += difference_in(evaluation.state, other, None, Some(document))?.new_terms();
        if terms > MAX_DOCUMENT_TERMS {
            return Err(too_many_terms().into());
        }
    }
    Ok(())
}
