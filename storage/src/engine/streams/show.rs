//! Gives a stored event the shape that it has in MongoDB.

use bson::{
    DateTime, RawDocument, RawDocumentBuf,
    raw::{CStr, RawBsonRef, cstr},
    rawdoc,
};
use coffer_document::{decode_stored, encode_key};
use coffer_proto::internal::v1::{Event, EventKind};

use super::merge::Found;
use crate::{
    engine::{databases::Databases, records::uuid, state::CollectionReader},
    error::StorageError,
    instance::CollectionId,
    raft_types::wire::WireError,
};

/// Whether events have a stored image of their document.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Image {
    /// No.
    #[default]
    Off,
    /// Null where the collection has kept none.
    WhenAvailable,
    /// The stream fails where it has kept none.
    Required,
}

/// The `fullDocument` of updates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FullDocument {
    /// The document as it was after the update.
    Image(Image),
    /// The document as it is now, or null.
    UpdateLookup,
}

/// What the events of a stream show.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    /// `fullDocument`.
    pub after: FullDocument,
    /// `fullDocumentBeforeChange`.
    pub before: Image,
    /// `showExpandedEvents`.
    pub is_expanded: bool,
}

impl Shape {
    /// Whether there are events of this kind.
    pub(super) fn includes(self, kind: EventKind, is_of_view: bool) -> bool {
        use EventKind::{Create, CreateIndexes, DropIndexes, Modify};
        self.is_expanded || !(is_of_view || matches!(kind, Create | CreateIndexes | DropIndexes | Modify))
    }

    /// # Errors
    /// The disk fails.
    pub(super) fn show(
        self,
        databases: &Databases,
        found: &Found,
        token: &RawDocument,
    ) -> Result<RawDocumentBuf, StorageError> {
        let event = &found.event;
        let kind = found.event.kind();
        let mut shown = RawDocumentBuf::new();
        let namespace = |collection: &str| rawdoc! { "db": &*found.database, "coll": collection };
        if kind == EventKind::Rename {
            shown.append(cstr!("to"), namespace(&event.to));
        }
        append_all(&mut shown, &found.transaction)?;
        shown.append(cstr!("_id"), token);
        shown.append(cstr!("operationType"), name_of(kind));
        shown.append(cstr!("clusterTime"), databases.clock().time_of(found.position.index).timestamp());
        if self.is_expanded && event.collection_id != 0 && !event.is_of_view {
            shown.append(
                cstr!("collectionUUID"),
                uuid(found.database_id, CollectionId(event.collection_id), &event.collection_uuid),
            );
        }
        shown.append(cstr!("wallTime"), DateTime::from_millis(found.wall_ms));
        if matches!(kind, EventKind::Insert | EventKind::Replace) {
            shown.append(cstr!("fullDocument"), raw(&event.document)?);
        }
        match kind {
            EventKind::DropDatabase => shown.append(cstr!("ns"), rawdoc! { "db": &*found.database }),
            _ => shown.append(cstr!("ns"), namespace(&event.name)),
        }
        match kind {
            EventKind::Insert | EventKind::Update | EventKind::Replace | EventKind::Delete => {
                self.add_change(&mut shown, databases, found)?;
            }
            _ if !self.is_expanded => {}
            EventKind::Rename => {
                let mut description = rawdoc! { "to": namespace(&event.to) };
                append_all(&mut description, &event.description)?;
                shown.append(cstr!("operationDescription"), description);
            }
            _ => append_all(&mut shown, &event.description)?,
        }
        Ok(shown)
    }

    /// The fields of a document's event after its namespace.
    fn add_change(
        self,
        shown: &mut RawDocumentBuf,
        databases: &Databases,
        found: &Found,
    ) -> Result<(), StorageError> {
        let event = &found.event;
        let mut key = RawDocumentBuf::new();
        key.append(cstr!("_id"), id_of(event)?);
        shown.append(cstr!("documentKey"), &key);
        if event.kind() == EventKind::Update {
            shown.append(cstr!("updateDescription"), self.update_description(raw(&event.description)?)?);
        }
        if event.kind() != EventKind::Insert {
            add_image(shown, cstr!("fullDocumentBeforeChange"), self.before, &event.before)?;
        }
        match self.after {
            _ if event.kind() != EventKind::Update => Ok(()),
            FullDocument::Image(image) => add_image(shown, cstr!("fullDocument"), image, &event.document),
            FullDocument::UpdateLookup => {
                let current = look_up(databases, found, &key)?.unwrap_or_default();
                add_image(shown, cstr!("fullDocument"), Image::WhenAvailable, &current)
            }
        }
    }

    /// `disambiguatedPaths` is stored only if it has any.
    fn update_description(self, stored: &RawDocument) -> Result<RawDocumentBuf, StorageError> {
        let mut shown = RawDocumentBuf::new();
        let name = cstr!("disambiguatedPaths");
        let mut paths = None;
        for field in stored {
            match field.map_err(damaged)? {
                (key, value) if key == name => paths = Some(value),
                (key, value) => shown.append(key, value),
            }
        }
        match paths {
            _ if !self.is_expanded => {}
            Some(paths) => shown.append(name, paths),
            None => shown.append(name, RawDocumentBuf::new()),
        }
        Ok(shown)
    }
}

/// The event that ends a stream after `cause`.
pub fn invalidate(databases: &Databases, cause: &Found, token: &RawDocument) -> RawDocumentBuf {
    rawdoc! {
        "_id": token.to_owned(),
        "operationType": "invalidate",
        "clusterTime": databases.clock().time_of(cause.position.index).timestamp(),
        "wallTime": DateTime::from_millis(cause.wall_ms),
    }
}

fn name_of(kind: EventKind) -> &'static str {
    match kind {
        EventKind::Insert => "insert",
        EventKind::Update => "update",
        EventKind::Replace => "replace",
        EventKind::Delete => "delete",
        EventKind::Create => "create",
        EventKind::Modify => "modify",
        EventKind::CreateIndexes => "createIndexes",
        EventKind::DropIndexes => "dropIndexes",
        EventKind::Rename => "rename",
        EventKind::Drop => "drop",
        EventKind::DropDatabase => "dropDatabase",
    }
}

fn id_of(event: &Event) -> Result<RawBsonRef<'_>, StorageError> {
    let holder = raw(if event.key.is_empty() { &event.document } else { &event.key })?;
    Ok(holder.get("_id").map_err(damaged)?.unwrap_or(RawBsonRef::Null))
}

fn add_image(
    shown: &mut RawDocumentBuf,
    name: &CStr,
    wanted: Image,
    image: &[u8],
) -> Result<(), StorageError> {
    match wanted {
        Image::Off => {}
        _ if !image.is_empty() => shown.append(name, raw(image)?),
        Image::WhenAvailable | Image::Required => shown.append(name, RawBsonRef::Null),
    }
    Ok(())
}

/// The current document with this key, in the collection that has the event's name now.
fn look_up(databases: &Databases, found: &Found, key: &RawDocument) -> Result<Option<Vec<u8>>, StorageError> {
    let state = databases.state(found.database_id)?;
    let Some(collection) = state.collection_or_view(&found.event.name)? else { return Ok(None) };
    let id = encode_key(decode_stored(key.as_bytes())?.get("_id").unwrap_or(&bson::Bson::Null))?;
    CollectionReader::new(&state, &collection, Vec::new()).value(&id)
}

/// Appends the fields of a stored document, if there is one.
fn append_all(shown: &mut RawDocumentBuf, stored: &[u8]) -> Result<(), StorageError> {
    if !stored.is_empty() {
        for field in raw(stored)? {
            let (name, value) = field.map_err(damaged)?;
            shown.append(name, value);
        }
    }
    Ok(())
}

fn raw(stored: &[u8]) -> Result<&RawDocument, StorageError> {
    RawDocument::from_bytes(stored).map_err(damaged)
}

/// Without the cause, which can quote a document.
fn damaged(_: bson::error::Error) -> StorageError {
    let source = WireError::Inconsistent { what: "an event", why: "it is not valid BSON".to_owned() };
    StorageError::Record { instance: "events".to_owned(), source }
}
