//! The documents of a large insert, with their `_id`s and index entries.

use bytes::Bytes;
use coffer_document::{decode_document, is_surely_storable, sequence_key, write_id_key};
use coffer_proto::internal::v1::{CollectionRecord, TimeSeries};

use super::{
    Bulk, EntryRuns, Evaluation, Part,
    buckets::Bucketing,
    in_parts,
    run::{NewKey, Run},
};
use crate::{
    engine::{
        evaluate::{
            Evaluator,
            time_series::{is_surely_normal, normalized},
        },
        state::{Changes, State, to_bytes},
    },
    error::StorageError,
    instance::{CollectionCatalog, CollectionId, Key, TIME_INDEX},
};

/// The limit of their index entries.
const MAX_BYTES: usize = 16 << 20;

/// For a collection without a cap, and documents that need no validation. Outside a time series, the changes have the very bytes of `documents`.
///
/// # Errors
/// The disk fails.
pub fn for_insert(
    evaluation: &Evaluation<'_>,
    collection: &CollectionRecord,
    catalog: &CollectionCatalog,
    documents: &[Bytes],
) -> Result<Bulk, StorageError> {
    let Evaluation { state, changes, .. } = evaluation;
    let series = catalog.options.time_series.as_ref();
    let is_sequenced = collection.next_sequence > 0;
    // Buckets are kept apart from those of the state, not from earlier ones of this command.
    let has_buckets = series.is_some()
        && evaluation.evaluator != Evaluator::Members
        && changes.with_prefix(Key::DOCUMENTS).next().is_none();
    let all = in_parts(documents.len(), MAX_BYTES, |places, room| {
        let mut entries = EntryRuns::new(&catalog.indexes, places.len(), room);
        let mut records = Run::new(Key::documents(CollectionId(collection.id)), places.len());
        let mut sequences = Run::new(Key::by_id(collection, &[]), places.len());
        let mut stored = Vec::with_capacity(places.len());
        let mut id = Vec::new();
        let mut record_key = Vec::new();
        places.into_iter().try_for_each(|place| {
            let document = stored_form(&documents[place], series)?;
            write_id_key(&document, &mut id).ok()?;
            let sequence =
                if is_sequenced { sequence_key(collection.next_sequence + place as u64) } else { Vec::new() };
            record_key.clone_from(&sequence);
            record_key.extend_from_slice(&id);
            entries.add(&record_key, &document)?;
            if has_buckets {
                records.push(&[], &record_key, &document);
                return Some(());
            }
            records.push(&record_key, &[], &[]);
            if is_sequenced && series.is_none() {
                sequences.push(&id, &[], &sequence);
            }
            stored.push(document);
            Some(())
        });
        if has_buckets {
            // If the disk fails, the caller meets that again.
            return in_buckets(state, catalog, entries, records).unwrap_or_default();
        }
        let records = records.sorted_with(&stored);
        let sequences = sequences.sorted();
        if !are_surely_free(state, changes, if is_sequenced { &sequences } else { &records }) {
            return Part::default();
        }
        let mut part = entries.finish();
        part.runs.extend([records, sequences]);
        part
    });
    all.checked(evaluation, &catalog.indexes)
}

/// The measurements, and their entries in the indexes that follow their time.
fn in_buckets(
    state: &State,
    catalog: &CollectionCatalog,
    entries: EntryRuns<'_>,
    records: Run,
) -> Result<Part, StorageError> {
    let mut buckets = Bucketing::new(state);
    let mut part = entries.finish_with(|position, run| {
        let index = &catalog.indexes[position];
        // A build would write the same entries again, as plain keys.
        match index.is_ready() && (index.spec.name() == TIME_INDEX || index.spec.holds_documents()) {
            true => buckets.of(run),
            false => Ok(run.sorted()),
        }
    })?;
    part.runs.push(buckets.of(records)?);
    Ok(Part { spans: buckets.spans, ..part })
}

/// `None` if it is invalid.
fn stored_form(bytes: &Bytes, series: Option<&TimeSeries>) -> Option<Bytes> {
    if is_surely_storable(bytes) && series.is_none_or(|series| is_surely_normal(series, bytes)) {
        return Some(bytes.clone());
    }
    let document = decode_document(bytes).ok()?;
    match series.map_or(Ok(None), |series| normalized(series, &document)).ok()? {
        Some(sorted) => to_bytes(&sorted).ok().map(Bytes::from),
        None => Some(bytes.clone()),
    }
}

fn are_surely_free(state: &State, changes: &Changes, sorted: &[NewKey]) -> bool {
    let (Some(first), Some(last)) = (sorted.first(), sorted.last()) else { return true };
    // Most `_id`s ascend, so nothing is stored among them.
    sorted.iter().all(|new| changes.get(&new.key).is_none())
        && (state.has_surely_none(first.key.to_vec(), last.key.to_vec())
            || sorted.iter().all(|new| matches!(state.get(&new.key), Ok(None))))
}
