//! How far a migration is, and which process works on it. It is stored in the target, until `finish` drops it.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use bson::oid::ObjectId;
use bson::{Bson, Document, doc, serialize_to_bson};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::catalog::{Namespace, Selection};
use crate::server::{SetName, Time};
use crate::{Error, Migration, Server};

pub const DATABASE: &str = "coffer_migration";
const STATE: &str = "state";
const COPIES: &str = "collections";

/// How often the owner saves its position, and so learns whether it still is the owner.
const HEARTBEAT: Duration = Duration::from_millis(250);

/// An owner that hasn't let go after this time was killed.
const HANDOVER: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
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
    pub owner: Option<ObjectId>,
    /// The last owner that has stopped writing.
    pub released: Option<ObjectId>,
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
    /// `{_id}` of the last document so far, if they are copied in that order.
    pub last: Option<Document>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// It must be copied anew, or dropped.
    Stale,
    Copying,
    Complete,
}

pub async fn read(server: &Server) -> Result<Option<State>, Error> {
    Ok(read_all(server, STATE).await?.pop())
}

async fn read_all<T: DeserializeOwned>(server: &Server, collection: &str) -> Result<Vec<T>, Error> {
    let documents = server.list(DATABASE, doc! { "find": collection }).await?;
    let unknown = |_| {
        Error::Refused(format!(
            "the database {DATABASE} is not from this version of `coffer migrate`: drop it to begin anew"
        ))
    };
    documents.into_iter().map(|document| bson::deserialize_from_document(document).map_err(unknown)).collect()
}

impl Migration {
    pub(crate) async fn state(&self) -> Result<State, Error> {
        read(&self.target).await?.ok_or_else(|| {
            Error::Refused(
                "the target has no migration in progress: it is finished, or `coffer migrate run` begins one"
                    .into(),
            )
        })
    }

    /// Unless another process was faster.
    pub(crate) async fn create_state(&self, state: &State) -> Result<(), Error> {
        self.update(
            STATE,
            doc! { "q": { "_id": 1 }, "u": { "$setOnInsert": serialize_to_bson(state)? }, "upsert": true },
        )
        .await
        .map(drop)
    }

    /// Sets a field of the [`State`].
    pub(crate) async fn save(&self, field: &str, value: impl Serialize) -> Result<(), Error> {
        self.update(STATE, doc! { "q": { "_id": 1 }, "u": { "$set": { field: serialize_to_bson(&value)? } } })
            .await
            .map(drop)
    }

    pub(crate) async fn copies(&self) -> Result<Vec<Copy>, Error> {
        read_all(&self.target, COPIES).await
    }

    pub(crate) async fn save_copy(&self, copy: &Copy) -> Result<(), Error> {
        self.update(COPIES, doc! { "q": { "_id": serialize_to_bson(&copy.name)? }, "u": serialize_to_bson(copy)?, "upsert": true }).await.map(drop)
    }

    pub(crate) async fn forget_copy(&self, name: &Namespace) -> Result<(), Error> {
        self.target.change(DATABASE, doc! { "delete": COPIES, "deletes": [{ "q": { "_id": serialize_to_bson(name)? }, "limit": 1 }] }).await.map(drop)
    }

    /// Does `work` as the only process that writes, and saves the position that it sets. Two would overwrite newer
    /// documents with older ones.
    pub(crate) async fn as_owner<T>(
        &self,
        work: impl AsyncFnOnce(&Cell<Time>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let owner = ObjectId::new();
        let position = Cell::new(self.retry(async || self.take_over(owner).await).await?);
        let keep = async || loop {
            sleep(HEARTBEAT).await;
            let set = doc! { "position": serialize_to_bson(&position.get())? };
            if !self.update(STATE, doc! { "q": { "_id": 1, "owner": owner }, "u": { "$set": set } }).await? {
                return Err(Error::TakenOver);
            }
        };
        let result = tokio::select! {
            biased;
            lost = self.retry(keep) => lost,
            done = Box::pin(work(&position)) => done,
        };
        // Without it, the next one only waits a little.
        drop(self.save("released", owner).await);
        result
    }

    async fn take_over(&self, owner: ObjectId) -> Result<Time, Error> {
        let previous = self.state().await?.owner;
        self.save("owner", owner).await?;
        let begun = Instant::now();
        loop {
            let state = self.state().await?;
            if state.released == previous || begun.elapsed() > HANDOVER {
                return Ok(state.position);
            }
            sleep(HEARTBEAT / 10).await;
        }
    }

    /// Returns whether it has matched.
    async fn update(&self, collection: &str, statement: Document) -> Result<bool, Error> {
        Ok(self
            .target
            .change(DATABASE, doc! { "update": collection, "updates": [statement] })
            .await?
            .get_i32("n")?
            > 0)
    }
}
