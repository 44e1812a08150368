//! How far a migration is, and which ones have finished. Both are one document of the target, so that a migration ends, and
//! is remembered, in one write.

use std::collections::{BTreeMap, BTreeSet};

use bson::oid::ObjectId;
use bson::{Bson, DateTime, Document, doc, serialize_to_bson};
use coffer_document::ErrorCode;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Target;
use super::process::Process;
use crate::catalog::{Namespace, Selection};
use crate::error::unless;
use crate::server::{SetName, Time};
use crate::split::Router;
use crate::{Error, Server};

pub const DATABASE: &str = "coffer_migration";
pub(super) const STATE: &str = "state";

const MAX_FINISHED: usize = 1024;

/// A migration in progress. Fields with a default are missing if the first release has begun it.
#[derive(Default, Serialize, Deserialize)]
pub struct State {
    pub source: SetName,
    pub selection: Selection,
    /// Whether collections, users and roles that the target already has are replaced.
    pub replaces: bool,
    /// The target has every change of the source up to this time.
    pub position: Time,
    /// Whether the first copy is complete.
    pub is_copied: bool,
    /// The collections that only the target had at the beginning.
    pub foreign: BTreeSet<Namespace>,
    /// The users and roles that came from the source.
    pub moved: BTreeSet<String>,
    pub verified: Option<Verified>,
    /// The migrations before this one.
    #[serde(default)]
    pub finished: Vec<Finished>,
    /// The databases of a split whose documents are skipped, because their tenants refuse requests.
    #[serde(default)]
    pub set_aside: BTreeSet<String>,
    #[serde(flatten)]
    pub ownership: Ownership,
}

impl State {
    /// Why a collection that the target had before a split is not replaced, unless it may be.
    pub fn refusal_to_replace(&self, name: &Namespace) -> Option<String> {
        match self.finished.iter().find(|finished| finished.may_have_written(name)) {
            Some(finished) => {
                Some(format!("an earlier migration may have moved {name}: {}", finished.refusal(name)))
            }
            None => {
                (!self.replaces).then(|| format!("the target already has {name}: replace it with --drop"))
            }
        }
    }
}

/// Which process works on a migration.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Ownership {
    pub owner: Option<ObjectId>,
    /// The last owner that has stopped writing.
    pub released: Option<ObjectId>,
    /// The last owner whose writes the target can refuse. Those of the first release don't set it.
    pub fenced: Option<ObjectId>,
    /// The last owner that came to end the migration, and its process.
    pub finisher: Option<(ObjectId, Process)>,
    /// The number of heartbeats.
    pub beats: i64,
    /// Writes that may be on their way and that the target can't refuse, each under an id of its own.
    pub unfenced: BTreeMap<String, Process>,
}

/// A migration after which applications may have switched to the target.
#[derive(Clone, Serialize, Deserialize)]
pub struct Finished {
    pub source: SetName,
    pub selection: Selection,
    /// The users and roles that it has moved.
    pub moved: BTreeSet<String>,
    pub at: DateTime,
}

impl Finished {
    /// Whether it has moved all documents of a collection of its source.
    pub fn has_moved(&self, name: &Namespace) -> bool {
        self.selection.contains(name)
            && self.selection.split.as_ref().is_none_or(|split| split.tenants.is_empty())
    }

    /// Whether a collection of the target can be one of its copies.
    pub fn may_have_written(&self, name: &Namespace) -> bool {
        match Router::new(&self.selection, &self.source, None, &[]) {
            Ok(Some(router)) => {
                router.fills(&name.database) && self.selection.contains(&name.within(&router.shared))
            }
            _ => self.selection.contains(name),
        }
    }

    /// Why a collection that it has moved is not written again.
    pub fn refusal(&self, name: &Namespace) -> String {
        format!(
            "it was finished at {}, so applications may have written to {name} in the target since, and it is not \
             replaced. To give up what they wrote, drop the target's database {DATABASE} first",
            self.at.try_to_rfc3339_string().unwrap_or_default()
        )
    }
}

/// Whatever has no later event on either side was found to be equal.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Verified {
    pub source: Time,
    pub target: Time,
}

/// A collection of the target that belongs to the migration.
#[derive(Clone, Serialize, Deserialize)]
pub struct Copy {
    #[serde(rename = "_id")]
    pub name: Namespace,
    /// That of the source's collection.
    pub uuid: Option<Bson>,
    /// It was read after this time, so earlier events don't concern it.
    pub since: Time,
    pub stage: Stage,
    /// `{_id}` of the last document so far, if they are copied in that order to MongoDB, or by release 0.2.0.
    pub last: Option<Document>,
    /// The same for a copy to Coffer: the target lacks no document before its own document with this number, counted from 1 in
    /// the order of `_id`. An `_id` would be readable here without the key of the collection's tenant.
    #[serde(default)]
    pub copied: u64,
    /// In a split: the database whose documents `copied` counts.
    #[serde(default)]
    pub counted_in: Option<String>,
    /// The arguments of `collMod` that give it the source's expiry and cap. The first release didn't save them.
    #[serde(default)]
    pub limits: Option<Vec<Document>>,
}

/// A database of the target that belongs to a split.
#[derive(Serialize, Deserialize)]
pub struct Place {
    #[serde(rename = "_id")]
    pub database: String,
    /// Whether it has got all collections. Until then it has no document.
    pub is_ready: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// It must be copied anew, or dropped.
    Stale,
    Copying,
    Complete,
}

/// The migration in progress.
pub async fn read(server: &Server) -> Result<Option<State>, Error> {
    read_document(server).await?.filter(|found| found.contains_key("source")).map(parse).transpose()
}

/// The finished migrations, the oldest first.
pub async fn history(server: &Server) -> Result<Vec<Finished>, Error> {
    let finished = read_document(server).await?.and_then(|mut found| found.remove("finished"));
    finished.map_or(Ok(Vec::new()), parse)
}

async fn read_document(server: &Server) -> Result<Option<Document>, Error> {
    Ok(server.list(DATABASE, doc! { "find": STATE }).await?.pop())
}

fn parse<T: DeserializeOwned>(stored: impl Into<Bson>) -> Result<T, Error> {
    bson::deserialize_from_bson(stored.into()).map_err(|_| {
        Error::Refused(format!(
            "the database {DATABASE} is not from this version of `coffer migrate`: drop it to begin anew"
        ))
    })
}

pub(super) fn none_in_progress() -> Error {
    Error::Refused(
        "the target has no migration in progress: it is finished, or `coffer migrate run` begins one".into(),
    )
}

impl Target {
    /// That of the migration in which this process takes part, if it is in progress.
    pub(crate) async fn own_state(&self) -> Result<Option<State>, Error> {
        Ok(read(self).await?.filter(|state| state.finished.len() == self.finished))
    }

    pub(crate) async fn state(&self) -> Result<State, Error> {
        self.own_state().await?.ok_or_else(none_in_progress)
    }

    /// Matches the state until the migration of this process has finished, either while it is in progress or before.
    pub(super) fn own_filter(&self, is_in_progress: bool) -> Document {
        let next = format!("finished.{}", self.finished);
        doc! { "_id": 1, "source": { "$exists": is_in_progress }, next: { "$exists": false } }
    }

    /// Unless another process was faster, and even has finished.
    pub(crate) async fn create_state(&self, state: &State) -> Result<(), Error> {
        if state.finished.len() >= MAX_FINISHED {
            return Err(Error::Refused(format!(
                "the target remembers {MAX_FINISHED} finished migrations: drop its database {DATABASE} to begin another"
            )));
        }
        let create =
            doc! { "q": self.own_filter(false), "u": { "$set": serialize_to_bson(state)? }, "upsert": true };
        let command = doc! { "update": STATE, "updates": [create] };
        unless(&[ErrorCode::DuplicateKey], self.send(DATABASE, command).await).map(drop)
    }

    /// Sets a field of the [`State`].
    pub(crate) async fn save(&self, field: &str, value: impl Serialize) -> Result<(), Error> {
        self.update_owned(self.fence()?.owner, doc! { "$set": { field: serialize_to_bson(&value)? } }).await
    }

    /// Needs no owner. A comparison of a part says nothing about the whole.
    pub(crate) async fn save_verified(
        &self,
        of: &Selection,
        verified: Option<Verified>,
    ) -> Result<(), Error> {
        let mut filter = self.own_filter(true);
        if verified.is_some() {
            filter.insert("selection", serialize_to_bson(of)?);
        }
        self.update_state(filter, doc! { "$set": { "verified": serialize_to_bson(&verified)? } })
            .await
            .map(drop)
    }

    /// Ends the migration, and remembers it.
    pub(crate) async fn hand_over(&self, state: State) -> Result<(), Error> {
        let State { source, selection, moved, mut finished, .. } = state;
        finished.push(Finished { source, selection, moved, at: DateTime::now() });
        // With its owner, so that a write whose reply is lost can be retried.
        let owner = self.fence()?.owner;
        let record = doc! { "finished": serialize_to_bson(&finished)?, "owner": owner };
        self.progress.retry(async || self.update_owned(owner, record.clone()).await).await?;
        // If they stay, no later migration reads them.
        for list in [self.copies_name(), self.places_name()] {
            drop(self.send(DATABASE, doc! { "drop": list }).await);
        }
        Ok(())
    }

    pub(crate) async fn copies(&self) -> Result<Vec<Copy>, Error> {
        self.list(DATABASE, doc! { "find": self.copies_name() }).await?.into_iter().map(parse).collect()
    }

    pub(crate) async fn save_copy(&self, copy: &Copy) -> Result<(), Error> {
        let name = serialize_to_bson(&copy.name)?;
        let save = doc! { "q": { "_id": name }, "u": serialize_to_bson(copy)?, "upsert": true };
        self.change(DATABASE, doc! { "update": self.copies_name(), "updates": [save] }).await
    }

    pub(crate) async fn forget_copy(&self, name: &Namespace) -> Result<(), Error> {
        let delete = doc! { "q": { "_id": serialize_to_bson(name)? }, "limit": 1 };
        self.change(DATABASE, doc! { "delete": self.copies_name(), "deletes": [delete] }).await
    }

    pub(crate) async fn ready_places(&self) -> Result<Vec<String>, Error> {
        let ready =
            self.list(DATABASE, doc! { "find": self.places_name(), "filter": { "is_ready": true } }).await?;
        ready.into_iter().map(|place| parse(place).map(|place: Place| place.database)).collect()
    }

    pub(crate) async fn has_place(&self, database: &str) -> Result<bool, Error> {
        Ok(!self
            .list(DATABASE, doc! { "find": self.places_name(), "filter": { "_id": database } })
            .await?
            .is_empty())
    }

    pub(crate) async fn save_place(&self, place: &Place) -> Result<(), Error> {
        let save = doc! { "q": { "_id": &place.database }, "u": serialize_to_bson(place)?, "upsert": true };
        self.change(DATABASE, doc! { "update": self.places_name(), "updates": [save] }).await
    }

    pub(super) fn places_name(&self) -> String {
        format!("databases_{}", self.finished)
    }

    /// Each migration has its own list, or it could take what an earlier one has handed over for its own copies.
    pub(super) fn copies_name(&self) -> String {
        match self.finished {
            0 => "collections".to_owned(),
            earlier => format!("collections_{earlier}"),
        }
    }

    pub(super) async fn update_owned(&self, owner: ObjectId, update: Document) -> Result<(), Error> {
        let is_owner = self.update_state(doc! { "_id": 1, "owner": owner }, update).await?;
        is_owner.then_some(()).ok_or(Error::TakenOver)
    }

    /// Returns whether it has matched.
    pub(super) async fn update_state(&self, filter: Document, update: Document) -> Result<bool, Error> {
        let command = doc! { "update": STATE, "updates": [{ "q": filter, "u": update }] };
        Ok(self.send(DATABASE, command).await?.get_i32("n")? > 0)
    }
}

#[cfg(test)]
mod tests {
    use bson::Timestamp;

    use super::*;

    #[test]
    fn the_state_of_the_first_release_is_read() {
        let time = Timestamp { time: 1, increment: 2 };
        let owner = ObjectId::new();
        let state: State = parse(doc! {
            "_id": 1, "source": { "setName": "rs0", "hosts": ["a:1"] },
            "selection": { "include": [], "exclude": [], "skips_users": false },
            "replaces": true, "position": time, "is_copied": true, "foreign": [], "moved": ["user admin.ada"],
            "verified": null, "owner": owner, "released": null,
        })
        .unwrap();
        assert_eq!((state.ownership.owner, state.ownership.fenced), (Some(owner), None));
        assert_eq!((state.position, state.finished.len()), (time.into(), 0));
        let copy = doc! { "_id": { "db": "a", "coll": "b" }, "uuid": null, "since": time, "stage": "Complete", "last": null };
        assert_eq!(parse::<Copy>(copy).unwrap().limits, None);
    }
}
