//! The events of inserts share their documents with the collection, so that these are stored once.
//!
//! The documents that a collection gets within one second are a *run* of record keys. The first change of such
//! a document saves its *original*, and a drop leaves it where it is, until the run's events are trimmed. Every member
//! derives this from the same entries, so the log knows nothing of it.
//!
//! Invariant: the document of a stored event with a `record_key` is its original if it has one, and else under that key.

use std::{collections::HashMap, ops::Range};

use bytes::Bytes;
use coffer_document::{Direction, split_record_key};
use coffer_proto::internal::v1::{Event, EventKind, LostEvents, SharedRun, SharingRecord};
use prost::Message;

use crate::{
    engine::state::{Changes, State},
    error::StorageError,
    instance::{CollectionId, Key},
    raft_types::wire::{self, WireError},
};

/// The copies of fewer bytes in an entry, or of shorter documents, cost less than the lookups of later updates.
const MIN_BYTES: usize = 512;
const MIN_MEAN_BYTES: usize = 128;

/// Sets the `record_key` of those `events` of an entry that need no copy of their document.
///
/// # Errors
/// The disk fails, as for all functions.
pub fn share(
    state: &State,
    changes: &mut Changes,
    (log_index, wall_ms): (u64, i64),
    events: &mut [Event],
) -> Result<(), StorageError> {
    if changes.size_in_bytes() < MIN_BYTES {
        return Ok(());
    }
    // An event has the very bytes of its change, unless a later one has replaced that.
    let address = |bytes: &Bytes| (bytes.as_ptr(), bytes.len());
    let mut inserts: HashMap<_, &mut Event> = events
        .iter_mut()
        .filter(|event| event.kind() == EventKind::Insert)
        .map(|event| ((CollectionId(event.collection_id), address(&event.document)), event))
        .collect();
    if inserts.is_empty() {
        return Ok(());
    }
    for collection in changes.collections_with_documents() {
        let run: Vec<(Bytes, &mut Event)> = changes
            .with_prefix(&Key::documents(collection))
            .skip_while(|(key, _)| !is_new(changes, key))
            .filter_map(|(key, value)| {
                Some((
                    key.slice_ref(Key::rest_of(key)),
                    inserts.remove(&(collection, address(value.as_ref()?)))?,
                ))
            })
            .collect();
        let bytes: usize = run.iter().map(|(_, event)| event.document.len()).sum();
        if bytes < MIN_BYTES.max(MIN_MEAN_BYTES * run.len()) {
            continue;
        }
        let [first, last] = [0, run.len() - 1].map(|at| &run[at].0);
        let mut sharing = sharing(state, changes, collection)?.unwrap_or_else(|| SharingRecord {
            format: wire::FORMAT,
            start: first.clone(),
            ..SharingRecord::default()
        });
        let end = [&last[..], &[0]].concat().into();
        let second = wall_ms / 1000;
        if let Some(before) =
            sharing.newest.replace(SharedRun { format: wire::FORMAT, end, log_index, second })
            && before.second != second
        {
            changes.put(Key::run(collection, &before.end[..before.end.len() - 1]), before.encode_to_vec());
        }
        changes.put(Key::sharing(collection), sharing.encode_to_vec());
        run.into_iter().for_each(|(record_key, event)| event.record_key = record_key);
    }
    Ok(())
}

/// Gives a stored event its document back.
pub fn resolve(state: &State, event: &mut Event) -> Result<(), StorageError> {
    let collection = CollectionId(event.collection_id);
    let record_key = std::mem::take(&mut event.record_key);
    if record_key.is_empty() {
        return Ok(());
    }
    let document = match state.get(&Key::original(collection, &record_key))? {
        None => state.get(&Key::document(collection, &record_key))?,
        original => original,
    };
    let lost = || WireError::Inconsistent { what: "an event", why: "its document is not there".to_owned() };
    event.document = document.ok_or_else(|| state.instance.record(lost()))?.into();
    Ok(())
}

/// Amends the `changes` of an entry, so that shared documents live exactly as long as their events.
pub fn maintain(state: &State, changes: &mut Changes) -> Result<(), StorageError> {
    for collection in changes.collections_with_documents() {
        let originals = originals(state, changes, collection)?;
        changes.append(originals);
    }
    // Only a drop deletes a range of documents.
    let ranges = changes.ranges().iter().filter(|range| range.start.starts_with(Key::DOCUMENTS));
    for collection in Vec::from_iter(ranges.filter_map(|range| Key::collection_of(&range.start))) {
        if let Some(sharing) = sharing(state, changes, collection)? {
            changes.shorten_range(&Key::documents(collection), &Key::document(collection, &sharing.start));
            changes
                .put(Key::sharing(collection), SharingRecord { is_dropped: true, ..sharing }.encode_to_vec());
        }
    }
    if let Some(Some(trimmed)) = changes.get(Key::TRIMMED) {
        let through = state.decode("event log", trimmed, |lost: &LostEvents| lost.format)?.log_index;
        for collection in sharing_collections(state)? {
            release(state, changes, collection, through)?;
        }
    }
    Ok(())
}

/// The collections that have runs, also dropped ones.
pub fn sharing_collections(state: &State) -> Result<Vec<CollectionId>, StorageError> {
    state
        .with_prefix(Key::SHARING)
        .filter_map(|item| item.map(|(key, _)| Key::collection_of(&key)).transpose())
        .collect()
}

/// The deleted keys before the runs of such a collection.
pub fn released_ranges(state: &State, collection: CollectionId) -> Result<Vec<Range<Vec<u8>>>, StorageError> {
    let sharing = sharing(state, &Changes::default(), collection)?;
    Ok(sharing.map_or_else(Vec::new, |sharing| held(collection, sharing.is_dropped, &[][..]..&sharing.start)))
}

/// The originals that `changes` would destroy.
fn originals(state: &State, changes: &Changes, collection: CollectionId) -> Result<Changes, StorageError> {
    let keys = changes.with_prefix(&Key::documents(collection)).map(|(key, _)| key);
    let mut keys = keys.take_while(|key| !is_new(changes, key)).peekable();
    let mut originals = Changes::default();
    let Some(sharing) = keys.peek().map_or(Ok(None), |_| sharing(state, changes, collection))? else {
        return Ok(originals);
    };
    let shared = sharing.start..sharing.newest.unwrap_or_default().end;
    let keys = Vec::from_iter(keys.filter(|key| shared.contains(Key::rest_of(key))));
    let saved = Vec::from_iter(keys.iter().map(|key| Key::original(collection, Key::rest_of(key))));
    for ((is_saved, saved), key) in state.contains_each(&saved)?.into_iter().zip(saved).zip(keys) {
        if !is_saved && let Some(original) = state.get_once(key)? {
            match originals.size_in_bytes() > state.instance.thresholds().held_original_bytes {
                true => state.instance.write_ahead(&saved, &original)?,
                false => originals.put(saved, original),
            }
        }
    }
    Ok(originals)
}

/// Ends the runs of the entries up to `through`.
fn release(
    state: &State,
    changes: &mut Changes,
    collection: CollectionId,
    through: u64,
) -> Result<(), StorageError> {
    let Some(sharing) = sharing(state, changes, collection)? else { return Ok(()) };
    let mut end = Bytes::from_static(&[u8::MAX]);
    if sharing.newest.as_ref().is_some_and(|newest| newest.log_index > through) {
        let Some(run) = last_run_through(state, collection, &sharing.start, through)? else { return Ok(()) };
        end = run.end;
        changes.put(
            Key::sharing(collection),
            SharingRecord { start: end.clone(), ..sharing.clone() }.encode_to_vec(),
        );
    } else {
        changes.delete(Key::sharing(collection));
    }
    for range in held(collection, sharing.is_dropped, &sharing.start[..]..&end) {
        changes.delete_range(range.start, range.end);
    }
    Ok(())
}

/// The keys that are kept for the runs among `records`.
fn held(collection: CollectionId, is_dropped: bool, records: Range<&[u8]>) -> Vec<Range<Vec<u8>>> {
    let range = |key: fn(CollectionId, &[u8]) -> Vec<u8>| {
        key(collection, records.start)..key(collection, records.end)
    };
    [range(Key::run), range(Key::original)]
        .into_iter()
        .chain(is_dropped.then(|| range(Key::document)))
        .collect()
}

fn last_run_through(
    state: &State,
    collection: CollectionId,
    start: &[u8],
    through: u64,
) -> Result<Option<SharedRun>, StorageError> {
    let mut last = None;
    for item in
        state.scan(Key::run(collection, start)..Key::run(collection, &[u8::MAX]), Direction::Forward, true)
    {
        let run = state.decode("shared run", &item?.1, |run: &SharedRun| run.format)?;
        if run.log_index > through {
            break;
        }
        last = Some(run);
    }
    Ok(last)
}

fn sharing(
    state: &State,
    changes: &Changes,
    collection: CollectionId,
) -> Result<Option<SharingRecord>, StorageError> {
    let key = Key::sharing(collection);
    let value = match changes.get(&key) {
        Some(value) => value.cloned(),
        None => state.get(&key)?.map(Bytes::from),
    };
    value
        .map(|value| state.decode("sharing record", &value, |record: &SharingRecord| record.format))
        .transpose()
}

/// Whether `changes` give a document its sequence number. Then they do so for all later ones of its collection.
fn is_new(changes: &Changes, key: &[u8]) -> bool {
    changes
        .get(&Key::identity(key))
        .flatten()
        .is_some_and(|sequence| **sequence == *split_record_key(Key::rest_of(key)).0)
}
