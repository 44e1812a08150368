//! Continues the build of indexes on existing documents.
//!
//! Writes maintain an index from its creation on, for documents before and after the current position of its build. The
//! build only adds what exists when it reaches a document, and the index is complete at the end.

use std::sync::Arc;

use coffer_document::{Direction, DocumentError, ErrorCode, Source};
use coffer_proto::internal::v1::{
    BuildIndex, CollectionRecord, CommandResult, EventKind, IndexBuild, IndexRecord, IndexesResult,
};

use super::{
    Evaluation, Evaluator, bulk,
    index_changes::IndexChanges,
    rebuild::note_failed_rebuild,
    refusal::{command_error, separate},
    search_build::{StepLimits, build_step, fail_build},
};
use crate::{
    engine::state::{CollectionReader, as_it_is},
    error::StorageError,
    instance::{CollectionId, Index},
};

/// Default if the command has no limit. Writes are blocked for some milliseconds while a part is applied.
const DEFAULT_DOCUMENTS: u32 = 1000;

/// Default if the command has no limit.
const DEFAULT_BYTES: u64 = 2 << 20;

const EXCEEDS_QUOTA: &str = "the index doesn't fit into the tenant's storage quota: delete documents or drop collections, or ask the operator to raise the quota";

/// Adds some documents to the indexes of the oldest build. The last part makes them ready. A document that one of
/// them can't contain ends the build and removes all its indexes, since they were created together.
pub fn build_index(
    evaluation: &mut Evaluation<'_>,
    action: &BuildIndex,
) -> Result<CommandResult, StorageError> {
    let collection = CollectionId(action.collection_id);
    let catalog = evaluation.state.catalog().collection(collection);
    // The next build may be another one than the build that the quota has refused, but a rebuild never fails for the quota.
    let failure = (action.exceeds_quota && !catalog.is_rebuilding())
        .then(|| DocumentError::new(ErrorCode::TenantQuotaExceeded, EXCEEDS_QUOTA));
    let Some(build) = catalog.oldest_build() else {
        // Clients wait for ordinary indexes, so search indexes come last.
        if let Some(index) = catalog.search_indexes.iter().find(|index| index.is_building()) {
            match failure {
                Some(error) => fail_build(evaluation, collection, index, error),
                None => {
                    build_step(evaluation, &record_of(evaluation, collection)?, index, limits_of(action))?
                }
            }
        }
        return Ok(CommandResult::default());
    };
    let indexes: Vec<Arc<Index>> =
        catalog.indexes.iter().filter(|index| is_of(index, build)).cloned().collect();
    let mut result = CommandResult::default();
    let step = match failure {
        Some(error) => Err(error),
        None => separate(enter_stretch(evaluation, action, build, &indexes))?,
    };
    let is_done = match step {
        Ok(is_done) => is_done,
        Err(error) => {
            evaluation.revert();
            for index in &indexes {
                evaluation.remove_index(collection, index.id);
                note_failed_rebuild(evaluation, collection, index);
            }
            result.error = Some(command_error(error));
            false
        }
    };
    let build = if is_done { 0 } else { build.id };
    result.indexes = Some(IndexesResult { build, ..IndexesResult::default() });
    Ok(result)
}

/// Returns whether the indexes contain all documents now.
fn enter_stretch(
    evaluation: &mut Evaluation<'_>,
    action: &BuildIndex,
    build: &IndexBuild,
    indexes: &[Arc<Index>],
) -> Result<bool, StorageError> {
    let StepLimits { documents: max_documents, bytes: max_bytes } = limits_of(action);
    let collection = CollectionId(action.collection_id);
    let state = evaluation.state;
    let record = record_of(evaluation, collection)?;
    let view = CollectionReader::new(state, &record, Vec::new());
    let mut rest = view.records();
    if !build.built_through.is_empty() {
        // No key is a prefix of another: this is the first possible next key.
        rest.lower = [&build.built_through[..], &[0]].concat();
    }
    let mut found = view.read(Source::Collection, vec![rest], Direction::Forward, as_it_is);
    // All that the part can have if nothing is written, and the bytes read up to each.
    let mut stored = Vec::new();
    let mut read = Vec::new();
    while (stored.len() as u64) < max_documents
        && view.bytes_read() < max_bytes
        && let Some(document) = found.next().transpose()?
    {
        stored.push(document);
        read.push(view.bytes_read());
    }
    let mut changes = IndexChanges::new(indexes);
    let mut documents = 0;
    let mut written = 0;
    // Members must end a part exactly where all earlier versions do.
    if evaluation.evaluator != Evaluator::Members {
        let new = bulk::for_build(evaluation, indexes, &stored, max_bytes as usize)?;
        documents = new.documents;
        changes.add(&mut evaluation.changes, new);
    }
    if documents == 0 {
        for ((record_key, bytes), read) in stored.iter().zip(read) {
            let document = state.instance.decode_document(bytes)?;
            written +=
                changes.apply(state, &mut evaluation.changes, indexes, record_key, None, Some(&document))?
                    as u64;
            documents += 1;
            if read + written >= max_bytes {
                break;
            }
        }
    }
    let is_done = documents == stored.len()
        && (documents as u64) < max_documents
        && view.bytes_read() + written < max_bytes;
    let further = (!is_done).then(|| IndexBuild {
        id: build.id,
        built_through: stored.swap_remove(documents - 1).0.into(),
        documents: build.documents + documents as u64,
        replaces: build.replaces,
    });
    for (index, multikey) in indexes.iter().zip(changes.multikey()) {
        let record = IndexRecord { multikey: *multikey, build: further.clone(), ..index.record.clone() };
        evaluation.save_index(collection, index.id, &record);
        if let Some(old) = index.replaces().filter(|_| is_done) {
            evaluation.remove_index(collection, old);
        }
    }
    if is_done && build.replaces == 0 {
        evaluation.record_indexes(
            &record,
            EventKind::CreateIndexes,
            indexes.iter().map(|index| &index.spec),
        )?;
    }
    Ok(is_done)
}

fn limits_of(action: &BuildIndex) -> StepLimits {
    let or = |given: u64, default: u64| if given > 0 { given } else { default };
    StepLimits {
        documents: or(action.max_documents.into(), DEFAULT_DOCUMENTS.into()),
        bytes: or(action.max_bytes, DEFAULT_BYTES),
    }
}

/// The command has only the id, and a database has far fewer collections than a part has documents.
pub fn record_of(
    evaluation: &Evaluation<'_>,
    collection: CollectionId,
) -> Result<CollectionRecord, StorageError> {
    Ok(evaluation
        .state
        .collections()?
        .into_iter()
        .find(|record| record.id == collection.0)
        .unwrap_or_default())
}

fn is_of(index: &Index, build: &IndexBuild) -> bool {
    index.record.build.as_ref().is_some_and(|own| own.id == build.id)
}
