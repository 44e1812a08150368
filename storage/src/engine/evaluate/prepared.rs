//! Does the work for many new documents that doesn't depend on their order, on all processors: decoding, index keys, and
//! the search for their `_id`s.
//!
//! Invariant: this changes no result. What can't be prepared, for any reason, is left to the caller, who does it in order.

use std::{
    num::NonZero,
    sync::{Arc, LazyLock},
    thread,
};

use bson::{Bson, Document};
use bytes::Bytes;
use coffer_document::{
    DocumentError, IndexEntries, IndexSpec, decode_document, encode_key, is_surely_storable,
};
use coffer_proto::internal::v1::{CollectionRecord, TimeSeries};

use super::time_series::normalized;
use crate::{
    contain_panic,
    engine::state::State,
    instance::{Index, Key},
};

/// The fewest documents that are worth a thread, or one search for all their `_id`s.
pub const MIN_DOCUMENTS: usize = 128;

/// The limit of a thread's results, because the index keys of a document can be far larger than it is.
const MAX_BYTES: usize = 4 << 20;

/// More would only wait for the part that runs in order.
const MAX_THREADS: usize = 8;

static THREADS: LazyLock<usize> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, NonZero::get).min(MAX_THREADS));

/// A valid document whose `_id` is not stored.
pub struct NewDocument {
    /// The encoded `_id`.
    pub id: Vec<u8>,
    /// For each index.
    pub entries: Vec<IndexEntries>,
}

/// The encoded `_id` of a document to insert, and the document.
pub fn read(bytes: &[u8]) -> Result<(Vec<u8>, Document), DocumentError> {
    let document = decode_document(bytes)?;
    Ok((encode_key(document.get("_id").unwrap_or(&Bson::Null))?, document))
}

/// Prepares each of `documents` for an insert.
pub fn for_insert(
    state: &State,
    collection: &CollectionRecord,
    indexes: &[Arc<Index>],
    series: Option<&TimeSeries>,
    documents: &[Bytes],
) -> Vec<Option<NewDocument>> {
    in_parts(documents, |part| {
        let mut room = MAX_BYTES;
        let mut fields = IndexSpec::field_reader(indexes.iter().map(|index| &index.spec));
        let mut prepare = |bytes: &Bytes| {
            let document = match series.is_none() && is_surely_storable(bytes) {
                true => fields.read(bytes).ok()?,
                false => &decode_document(bytes).ok()?,
            };
            let id = encode_key(document.get("_id").unwrap_or(&Bson::Null)).ok()?;
            if series.is_some_and(|series| !matches!(normalized(series, document), Ok(None))) {
                return None;
            }
            Some(NewDocument { id, entries: entries(indexes, document, &mut room)? })
        };
        let mut new: Vec<_> = part.iter().map_while(|bytes| prepare(bytes).map(Some)).collect();
        let key = |document: &NewDocument| Key::by_id(collection, &document.id);
        let ids = || new.iter().flatten().map(|document| &document.id);
        // Most `_id`s ascend, so nothing is stored among them.
        let are_free = ids().min().zip(ids().max()).is_some_and(|(first, last)| {
            state.has_surely_none(Key::by_id(collection, first), Key::by_id(collection, last))
        });
        if !are_free && series.is_none() {
            for slot in &mut new {
                slot.take_if(|document| !matches!(state.get(&key(document)), Ok(None)));
            }
        }
        new
    })
}

/// The entries of each stored document, for the build of `indexes`.
pub fn for_build(indexes: &[Arc<Index>], documents: &[Vec<u8>]) -> Vec<Option<Vec<IndexEntries>>> {
    in_parts(documents, |part| {
        let mut room = MAX_BYTES;
        let mut fields = IndexSpec::field_reader(indexes.iter().map(|index| &index.spec));
        part.iter()
            .map_while(|bytes| entries(indexes, fields.read(bytes).ok()?, &mut room).map(Some))
            .collect()
    })
}

/// `None` if an index can't contain the document, or its entries exceed `room`.
fn entries(indexes: &[Arc<Index>], document: &Document, room: &mut usize) -> Option<Vec<IndexEntries>> {
    let of_index = |index: &Arc<Index>| {
        let entries = index.spec.entries(document).ok()?;
        let keys: usize = entries.keys.iter().map(|key| size_of_val(key) + key.len()).sum();
        *room = room.checked_sub(size_of_val(&entries) + keys + entries.value.len())?;
        Some(entries)
    };
    indexes.iter().map(of_index).collect()
}

/// One result for each item. `work` gets consecutive items, and may stop before their end.
fn in_parts<T: Sync, R: Send>(items: &[T], work: impl Fn(&[T]) -> Vec<Option<R>> + Sync) -> Vec<Option<R>> {
    let threads = (items.len() / MIN_DOCUMENTS).clamp(1, *THREADS);
    let mut parts = items.chunks(items.len().div_ceil(threads).max(1));
    let own = parts.next().unwrap_or_default();
    thread::scope(|scope| {
        let work = &work;
        let start = |part| {
            thread::Builder::new()
                .name("prepare".to_owned())
                .spawn_scoped(scope, move || contain_panic(|| work(part)))
        };
        let others: Vec<_> = parts.map(|part| (part.len(), start(part))).collect();
        let mut results = work(own);
        results.resize_with(own.len(), || None);
        for (length, thread) in others {
            let end = results.len() + length;
            // After a panic, the caller meets the same document itself.
            if let Ok(Ok(Ok(prepared))) = thread.map(thread::ScopedJoinHandle::join) {
                results.extend(prepared);
            }
            results.resize_with(end, || None);
        }
        results
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_keep_their_places_where_a_part_stops_early() {
        for length in [0, 1, MIN_DOCUMENTS, 2 * MIN_DOCUMENTS + 1, 20 * MIN_DOCUMENTS - 1] {
            let items: Vec<usize> = (0..length).collect();
            let results = in_parts(&items, |part| part.iter().take(100).copied().map(Some).collect());
            assert_eq!(results.len(), length);
            assert!(results.iter().take(100).all(Option::is_some));
            assert!(
                results.iter().enumerate().all(|(place, result)| result.is_none_or(|item| item == place))
            );
        }
    }
}
