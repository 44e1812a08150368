//! Converts between the `Changes` of one database and a `Section`, the form in which a log entry carries them.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{DeletedRange, Events, KeyChange, Section, key_change::Value};

use super::{delta, pieces};
use crate::{
    engine::state::{Changes, State},
    error::StorageError,
    instance::Key,
    raft_types::wire::WireError,
};

/// Encodes the `changes` of a database and their change `events` as a section of a log entry.
///
/// `replaced` has the previous values of large documents that the changes overwrite. Such a document is encoded as a
/// delta if that saves at least half of its bytes.
pub fn to_section(
    database: DatabaseId,
    changes: &Changes,
    replaced: &BTreeMap<Bytes, Vec<u8>>,
    events: Option<Events>,
) -> Section {
    let change = |(key, value): (&Bytes, &Option<Bytes>)| {
        let encode = |new: &Bytes| match replaced.get(key).and_then(|old| delta::between(old, new)) {
            Some(delta) => Value::Delta(delta),
            None => Value::Whole(new.clone()),
        };
        KeyChange { key: key.clone(), value: value.as_ref().map(encode) }
    };
    let ranges =
        changes.ranges().iter().cloned().map(|range| DeletedRange { from: range.start, to: range.end });
    Section {
        database_id: database.0,
        ranges: ranges.collect(),
        changes: changes.keys().map(change).collect(),
        events: events.map(|events| without_copies(events, changes)),
        pieces: None,
        sealed: None,
    }
}

/// Replaces the document in each event by a reference to the change that writes the same document, so that the log
/// entry contains the document only once. The reference is the change's position, counted from 1; 0 means none.
fn without_copies(mut events: Events, changes: &Changes) -> Events {
    let mut with_document = events.events.iter_mut().filter(|event| !event.document.is_empty()).peekable();
    if with_document.peek().is_some() {
        // An event and the change that it describes share one buffer, so comparing addresses is enough. If a later
        // change has overwritten the document, no address matches, and the event keeps its own copy.
        let address = |bytes: &Bytes| (bytes.as_ptr(), bytes.len());
        let documents = (1..).zip(changes.keys()).filter(|(_, (key, _))| key.starts_with(Key::DOCUMENTS));
        let places: HashMap<_, u32> =
            documents.filter_map(|(place, (_, value))| Some((address(value.as_ref()?), place))).collect();
        for event in with_document {
            if let Some(place) = places.get(&address(&event.document)) {
                (event.document, event.document_change) = (Bytes::new(), *place);
            }
        }
    }
    events
}

/// Decodes `section` into changes and change events. `state` is the database before the entry, and supplies the old
/// values for deltas and the stored pieces of a large effect. The events are `None` if the entry records none.
///
/// # Errors
/// The disk fails, or this member's data differs from the leader's, so that a delta does not fit or a piece is missing.
pub fn from_section(section: &Section, state: &State) -> Result<(Changes, Option<Events>), StorageError> {
    if let Some(pieces) = &section.pieces {
        return from_section(&pieces::join(pieces, state)?, state);
    }
    let differs = || {
        let why = "it differs from the one that the leader has changed".to_owned();
        state.instance.record(WireError::Inconsistent { what: "a document", why })
    };
    let change = |KeyChange { key, value }: &KeyChange| {
        let value = match value {
            None => None,
            Some(Value::Whole(value)) => Some(value.clone()),
            Some(Value::Delta(delta)) => {
                Some(state.get(key)?.and_then(|old| delta::apply(&old, delta)).ok_or_else(differs)?.into())
            }
        };
        Ok::<_, StorageError>((key.clone(), value))
    };
    let ranges = section.ranges.iter().map(|range| range.from.clone()..range.to.clone()).collect();
    let changes: Vec<(Bytes, Option<Bytes>)> =
        section.changes.iter().map(change).collect::<Result<_, _>>()?;
    // Put back the documents that `without_copies` has replaced by references.
    let mut events = section.events.clone();
    for event in events.iter_mut().flat_map(|events| &mut events.events) {
        if let Some(place) = (std::mem::take(&mut event.document_change) as usize).checked_sub(1) {
            event.document = changes.get(place).and_then(|(_, value)| value.clone()).ok_or_else(differs)?;
        }
    }
    Ok((Changes::new(ranges, changes.into_iter().collect()), events))
}
