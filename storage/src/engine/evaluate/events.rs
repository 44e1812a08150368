//! The events that a command has for change streams.

use bson::{Document, doc};
use bytes::Bytes;
use coffer_document::{DocumentError, IndexSpec};
use coffer_proto::internal::v1::{
    CollectionKind, CollectionOptions, CollectionRecord, Command, CommandResult, Event, EventKind,
    LostEvents, TrimEvents,
};
use prost::Message;

use super::Evaluation;
use crate::Feature;
use crate::Features;
use crate::{
    engine::{
        records::{EventLog, is_listed, options_document, type_name},
        state::{State, to_bytes},
    },
    error::StorageError,
    instance::Key,
};

/// Whether a command records its events in `state`.
///
/// # Errors
/// The disk fails.
pub fn records_events(state: &State, command: &Command) -> Result<bool, StorageError> {
    // In logs of 0.1.0, commands have a lower version while a new member had not reported its own. Those commands were
    // recorded if the database had events already.
    Ok(!command.skips_events
        && (Features::of(command.feature).has(Feature::Streams) || state.get(Key::EVENT_LOG)?.is_some()))
}

/// An event of a collection, without its details.
pub fn event_of(collection: &CollectionRecord, kind: EventKind) -> Event {
    Event {
        kind: kind.into(),
        name: collection.name.clone(),
        collection_id: collection.id,
        collection_uuid: collection.uuid.clone(),
        is_of_view: collection.kind() == CollectionKind::View,
        ..Event::default()
    }
}

/// The `key` of a document's event.
pub fn key_of(document: &Document) -> Result<Bytes, DocumentError> {
    Ok(to_bytes(&doc! { "_id": document.get("_id") })?.into())
}

impl Evaluation<'_> {
    /// Adds an event if the command records them. Returns its size.
    pub fn record(
        &mut self,
        event: impl FnOnce() -> Result<Event, DocumentError>,
    ) -> Result<usize, DocumentError> {
        let Some(events) = &mut self.events else { return Ok(0) };
        let event = event()?;
        // Streams learn of a restored collection by the rename that publishes it.
        let is_published = event.kind() == EventKind::Rename && is_listed(&event.to);
        if !is_listed(&event.name) && !is_published {
            return Ok(0);
        }
        events.push(event);
        Ok(events.last().map_or(0, Message::encoded_len))
    }

    /// Adds the event of a change of the catalog, with the further `fields` that it has when expanded.
    pub fn record_catalog(
        &mut self,
        collection: &CollectionRecord,
        kind: EventKind,
        fields: impl FnOnce() -> Result<Document, DocumentError>,
    ) -> Result<(), DocumentError> {
        self.record(|| Ok(Event { description: to_bytes(&fields()?)?.into(), ..event_of(collection, kind) }))
            .map(drop)
    }

    /// Adds the event of a new collection.
    pub fn record_creation(
        &mut self,
        collection: &CollectionRecord,
        options: &CollectionOptions,
        id_index: &IndexSpec,
    ) -> Result<(), DocumentError> {
        self.record_catalog(collection, EventKind::Create, || {
            let mut description = options_document(options)?;
            // MongoDB shows only those that were given.
            for (name, default) in [("validationLevel", "strict"), ("validationAction", "error")] {
                if description.get_str(name).is_ok_and(|value| value == default) {
                    description.remove(name);
                }
            }
            if options.clustered_index.is_none() && options.time_series.is_none() {
                description.insert("idIndex", id_index.to_document());
            }
            Ok(doc! { "operationDescription": description, "nsType": type_name(options) })
        })
    }

    /// Adds the event of indexes that were created or dropped together.
    pub fn record_indexes<'i>(
        &mut self,
        collection: &CollectionRecord,
        kind: EventKind,
        indexes: impl IntoIterator<Item = &'i IndexSpec>,
    ) -> Result<(), DocumentError> {
        self.record_catalog(collection, kind, || {
            let indexes: Vec<Document> = indexes.into_iter().map(IndexSpec::to_document).collect();
            Ok(doc! { "operationDescription": { "indexes": indexes } })
        })
    }
}

/// Deletes the oldest events, and notes how far.
pub fn trim(evaluation: &mut Evaluation<'_>, action: &TrimEvents) -> Result<CommandResult, StorageError> {
    let before = EventLog::of(evaluation.state)?.trimmed()?.unwrap_or_default();
    if let Some(through) = action.through.filter(|through| through.log_index > before.log_index) {
        let [from, to] = [before, through].map(|lost| Key::events(lost.log_index + 1, 0));
        evaluation.changes.delete_range(from, to);
        let through = LostEvents { wall_ms: through.wall_ms.max(before.wall_ms), ..through };
        evaluation.changes.put(Key::TRIMMED, through.encode_to_vec());
    }
    Ok(CommandResult::default())
}
