//! What has changed on a side after a time, from its change stream.

use std::time::{Duration, SystemTime};

use bson::{Document, RawDocument, Timestamp, doc};

use crate::catalog::{Namespace, Selection};
use crate::documents::Key;
use crate::server::{Batches, Time};
use crate::{Error, Server};

const BATCH_EVENTS: u32 = 5000;

/// A field that the stream of a split adds to its events.
const MAY_CHANGE_TENANT: &str = "mayChangeTenant";

pub struct Change {
    pub time: Time,
    pub name: Namespace,
    pub subject: Subject,
    /// Whether a collection was created, which changes no document.
    pub is_creation: bool,
}

pub enum Subject {
    Document {
        key: Key,
        operation: Operation,
    },
    /// The options or the indexes.
    Definition,
    /// The name means another collection now, or none. Without a collection, that holds for the whole database.
    Collection,
}

/// What has happened to a document.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Insert,
    Update,
    /// A replacement, or in a split an update that may have given it to another tenant.
    Replace,
    Delete,
}

/// An open stream.
pub struct Changes<'a> {
    batches: Batches,
    selection: &'a Selection,
    /// All changes up to this time have been returned.
    pub through: Time,
    /// The age of the last event, if more are waiting.
    pub lag: Duration,
}

impl<'a> Changes<'a> {
    /// Those of one `database`, or of all.
    pub async fn after(
        server: &Server,
        selection: &'a Selection,
        database: Option<&str>,
        time: Time,
    ) -> Result<Self, Error> {
        let options = doc! { "allChangesForCluster": database.is_none(), "showExpandedEvents": true, "startAtOperationTime": Timestamp::from(Time(time.0 + 1)) };
        // Whole events can exceed the size of a document.
        let mut fields =
            doc! { "operationType": 1, "clusterTime": 1, "wallTime": 1, "ns": 1, "to": 1, "documentKey": 1 };
        if let Some(split) = &selection.split {
            fields.insert(MAY_CHANGE_TENANT, may_change(&split.field));
        }
        let mut pipeline = vec![doc! { "$changeStream": options }, doc! { "$project": fields }];
        // Coffer then reads no other database, so that another tenant's revocation doesn't end the stream.
        if let Some(names) = selection.database_regex().filter(|_| server.is_coffer) {
            let paths = ["ns.db", "to.db"].map(|path| doc! { path: { "$regex": &names } });
            pipeline.insert(1, doc! { "$match": { "$or": paths.as_slice() } });
        }
        let command = doc! { "aggregate": 1, "pipeline": pipeline, "cursor": {} };
        let batches = server.cursor(database.unwrap_or("admin"), command, BATCH_EVENTS).await?;
        Ok(Self { batches, selection, through: time, lag: Duration::ZERO })
    }

    /// The next ones, if any. `now` is a time from [`Server::now`], at which `through` arrives in the end.
    pub async fn next(&mut self, now: Time) -> Result<Vec<Change>, Error> {
        let batch = self
            .batches
            .next()
            .await?
            .ok_or_else(|| Error::Unavailable("a change stream has ended".into()))?;
        let events = batch.documents()?;
        let mut changes = Vec::new();
        for event in &events {
            read(event, &mut changes)?;
        }
        changes.retain(|change| change.name.collection.is_empty() || self.selection.contains(&change.name));
        let reached = match events.last() {
            // More events can share its time.
            Some(last) => Time(Time::from(last.get_timestamp("clusterTime")?).0 - 1),
            // The first batch can be older than `now`, and have the token of a start that nothing has reached yet.
            None if batch.cursor()?.get("firstBatch")?.is_some() => self.through,
            None => {
                time_of(batch.cursor()?.get_document("postBatchResumeToken")?.get_str("_data")?)?.min(now)
            }
        };
        let written = events.last().and_then(|last| last.get_datetime("wallTime").ok());
        self.lag = written.and_then(|time| SystemTime::from(time).elapsed().ok()).unwrap_or_default();
        self.through = self.through.max(reached);
        Ok(changes)
    }
}

/// Shows `see` all changes after one time and up to another, and perhaps some more.
pub async fn between(
    server: &Server,
    selection: &Selection,
    [after, until]: [Time; 2],
    mut see: impl FnMut(Change),
) -> Result<(), Error> {
    let mut changes = Changes::after(server, selection, None, after).await?;
    while changes.through < until {
        changes.next(until).await?.into_iter().for_each(&mut see);
    }
    Ok(())
}

/// An expression: whether an update has set or removed a path that begins like `field`.
fn may_change(field: &str) -> Document {
    let updated = doc! { "$objectToArray": { "$ifNull": ["$updateDescription.updatedFields", {}] } };
    let paths = doc! { "$concatArrays": [
        { "$map": { "input": updated, "in": "$$this.k" } }, { "$ifNull": ["$updateDescription.removedFields", []] },
    ] };
    let begins_alike = doc! { "$eq": [{ "$indexOfBytes": ["$$this", field.split('.').next()] }, 0] };
    doc! { "$anyElementTrue": [{ "$map": { "input": paths, "in": begins_alike } }] }
}

fn read(event: &RawDocument, changes: &mut Vec<Change>) -> Result<(), Error> {
    let time = event.get_timestamp("clusterTime")?.into();
    let kind = event.get_str("operationType")?;
    let operation = match kind {
        "insert" => Operation::Insert,
        "delete" => Operation::Delete,
        _ if kind == "replace" || event.get_bool(MAY_CHANGE_TENANT).unwrap_or(false) => Operation::Replace,
        _ => Operation::Update,
    };
    for name in ["ns", "to"].into_iter().filter_map(|field| event.get_document(field).ok()) {
        let subject = match (kind, event.get_document("documentKey")) {
            (_, Ok(key)) => Subject::Document { key: Key::of(key)?, operation },
            ("create" | "drop" | "dropDatabase" | "rename", _) => Subject::Collection,
            _ => Subject::Definition,
        };
        let name = bson::deserialize_from_slice(name.as_bytes())?;
        changes.push(Change { time, name, subject, is_creation: kind == "create" });
    }
    Ok(())
}

/// Tokens of MongoDB and Coffer begin with their time, where connectors read it too.
fn time_of(token: &str) -> Result<Time, Error> {
    let time = token.strip_prefix("82").and_then(|rest| u64::from_str_radix(rest.get(..16)?, 16).ok());
    time.map(Time).ok_or_else(|| {
        Error::Refused("the resume tokens of this server are unknown: use mongodump and mongorestore".into())
    })
}
