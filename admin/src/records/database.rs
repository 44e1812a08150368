//! The collections in the replica set.
//!
//! ```text
//! organizations  {_id, revision, sealed}
//! events         {_id, organization, project, kind, created, sealed}      changes
//! activity       {_id, expires, sealed}                                   all other events, for backups and a lost state_dir
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use bson::spec::BinarySubtype;
use bson::{Binary, DateTime, Document, doc};
use coffer_client::{Client, ClientOptions, Collection, CountOptions, FindOptions, UpdateOptions};
use futures::TryStreamExt;

use super::RecordsKey;
use crate::config::Config;
use crate::model::{Event, Id, Moment, Organization, Topic};
use crate::problem::{Problem, Result, within};

/// Half of the largest document, and room for about 20,000 clusters.
const MAX_RECORD_BYTES: usize = 8 << 20;

/// Outlasts an election.
const DEADLINE: Duration = Duration::from_secs(5);

pub struct Database {
    database: coffer_client::Database,
    organizations: Collection,
    events: Collection,
    activity: Collection,
    key: RecordsKey,
}

/// Which events of an organization are wanted.
#[derive(Clone, Debug, Default)]
pub struct EventFilter {
    /// `Some(None)`: those of no project.
    pub project: Option<Option<Id>>,
    pub id: Option<Id>,
    pub kinds: Vec<String>,
    pub from: Option<Moment>,
    pub until: Option<Moment>,
}

impl Database {
    pub fn connect(config: &Config, key: RecordsKey) -> Result<Self> {
        let give_up_after = Some(Duration::from_secs(1));
        let options = ClientOptions {
            deadline: DEADLINE,
            give_up_after,
            ..ClientOptions::new(&config.records.endpoints)
        };
        let client = Client::connect_with(options, config.credentials(&config.records.credentials)?)?;
        let database = client.database(&config.records.database);
        Ok(Self {
            organizations: database.collection("organizations"),
            events: database.collection("events"),
            activity: database.collection("activity"),
            database,
            key,
        })
    }

    pub async fn revisions(&self) -> Result<BTreeMap<Id, i64>> {
        let options = FindOptions { projection: Some(doc! { "revision": 1 }), ..FindOptions::default() };
        let head = |found: &Document| {
            Some((found.get_str("_id").ok()?.parse().ok()?, found.get_i64("revision").ok()?))
        };
        Ok(find(&self.organizations, &doc! {}, options).await?.iter().filter_map(head).collect())
    }

    pub async fn read(&self, id: Id) -> Result<Organization> {
        let found =
            find(&self.organizations, &doc! { "_id": id.to_string() }, FindOptions::default()).await?;
        self.open(&format!("organization {id}"), found.first().unwrap_or(&doc! {}))
    }

    /// Replaces the revision before this one.
    pub async fn write(&self, organization: &Organization) -> Result<()> {
        self.replace(organization, organization.revision - 1).await
    }

    /// Replaces the revision `stored`; 0: there is none.
    pub async fn replace(&self, organization: &Organization, stored: i64) -> Result<()> {
        let Organization { id, revision, .. } = *organization;
        let encrypted = self.key.seal(&format!("organization {id}"), organization);
        within(encrypted.len(), MAX_RECORD_BYTES, "bytes of projects and accounts in an organization")?;
        let record = doc! { "_id": id.to_string(), "revision": revision, "sealed": binary(encrypted) };
        if stored == 0 {
            self.create_indexes().await?;
            return self.organizations.insert_one(record).await.map(drop).map_err(unavailable);
        }
        let filter = doc! { "_id": id.to_string(), "revision": stored };
        let result = self.organizations.replace_one(&filter, &record, UpdateOptions::default()).await;
        if result.map_err(unavailable)?.matched == 0 { Err(Problem::changed_meanwhile()) } else { Ok(()) }
    }

    /// Can be retried.
    pub async fn log(&self, organization: Id, event: &Event) -> Result<()> {
        let record = doc! {
            "organization": organization.to_string(),
            "project": event.project.map(|id| id.to_string()),
            "kind": &event.kind,
            "created": date(event.created),
            "sealed": binary(self.key.seal(&format!("event {} of {organization}", event.id), event)),
        };
        let filter = doc! { "_id": event.id.to_string() };
        self.events
            .replace_one(&filter, &record, UpdateOptions::upsert())
            .await
            .map(drop)
            .map_err(unavailable)
    }

    /// A part of the events, newest first, and the number of all.
    pub async fn events(
        &self,
        organization: Id,
        wanted: &EventFilter,
        skip: usize,
        limit: usize,
    ) -> Result<(Vec<Event>, usize)> {
        let clauses = [
            Some(doc! { "organization": organization.to_string() }),
            wanted.project.map(|project| doc! { "project": project.map(|id| id.to_string()) }),
            wanted.id.map(|id| doc! { "_id": id.to_string() }),
            (!wanted.kinds.is_empty()).then(|| doc! { "kind": { "$in": wanted.kinds.clone() } }),
            wanted.from.map(|from| doc! { "created": { "$gte": date(from) } }),
            wanted.until.map(|until| doc! { "created": { "$lte": date(until) } }),
        ];
        let filter = doc! { "$and": clauses.into_iter().flatten().collect::<Vec<_>>() };
        let total = self.events.count(&filter, CountOptions::default()).await.map_err(unavailable)?.count;
        let skip = total.min(skip as u64);
        let limit = limit as u64;
        let options = FindOptions { sort: Some(doc! { "_id": -1 }), skip, limit, ..FindOptions::default() };
        let open = |found: &Document| {
            self.open(&format!("event {} of {organization}", found.get_str("_id").unwrap_or_default()), found)
        };
        let mut events: Vec<Event> =
            find(&self.events, &filter, options).await?.iter().map(open).collect::<Result<_>>()?;
        // Only the encrypted part is trusted to say who may see it.
        events.retain(|event| wanted.project.is_none_or(|project| project == event.project));
        Ok((events, total as usize))
    }

    /// Stores events that are no changes, with their organizations. Can be retried.
    pub async fn store_activity(&self, events: &[(Id, Event)]) -> Result<()> {
        let upsert = |stored @ (_, event): &(Id, Event)| {
            let id = format!("{} {}", event.created, event.id);
            let expires = (event.topic() != Topic::Holdings)
                .then(|| date(event.created.plus(event.topic().retention())));
            doc! { "u": { "expires": expires, "sealed": binary(self.key.seal(&format!("activity {id}"), stored)) }, "q": { "_id": id }, "upsert": true }
        };
        let command =
            doc! { "update": self.activity.name(), "updates": events.iter().map(upsert).collect::<Vec<_>>() };
        match self.database.run_command(&command).await.map_err(unavailable)?.contains_key("writeErrors") {
            true => {
                Err(Problem::unavailable("The cluster that stores the console's records refuses events."))
            }
            false => Ok(()),
        }
    }

    /// The next of those events after the place `after`, which it moves; `None` at the end. Forged ones are left out.
    pub async fn read_activity(&self, after: &mut String, limit: u64) -> Result<Option<Vec<(Id, Event)>>> {
        let options = FindOptions { sort: Some(doc! { "_id": 1 }), limit, ..FindOptions::default() };
        let found = find(&self.activity, &doc! { "_id": { "$gt": &*after } }, options).await?;
        let open = |record: &Document| {
            *after = record.get_str("_id").map_or_else(|_| char::MAX.into(), str::to_owned);
            self.open(&format!("activity {after}"), record).ok()
        };
        Ok((!found.is_empty()).then(|| found.iter().filter_map(open).collect()))
    }

    pub async fn expire_activity(&self) -> Result<()> {
        let index = doc! { "name": "expiry", "key": { "expires": 1 }, "expireAfterSeconds": 0 };
        self.database
            .run_command(&doc! { "createIndexes": self.activity.name(), "indexes": [index] })
            .await
            .map(drop)
            .map_err(unavailable)
    }

    async fn create_indexes(&self) -> Result<()> {
        let command = doc! { "createIndexes": self.events.name(), "indexes": [
            { "name": "organization", "key": { "organization": 1, "_id": 1 } },
            { "name": "project", "key": { "organization": 1, "project": 1, "_id": 1 } },
            { "name": "expiry", "key": { "created": 1 }, "expireAfterSeconds": Topic::Other.retention() },
        ] };
        self.database.run_command(&command).await.map(drop).map_err(unavailable)
    }

    fn open<T: serde::de::DeserializeOwned>(&self, place: &str, record: &Document) -> Result<T> {
        let encrypted = record.get_binary_generic("sealed").map(Vec::as_slice).unwrap_or_default();
        self.key
            .open(place, encrypted)
            .map_err(|error| Problem::unavailable(format!("The record of {error}.")))
    }
}

async fn find(collection: &Collection, filter: &Document, options: FindOptions) -> Result<Vec<Document>> {
    collection.find(filter, options).await.map_err(unavailable)?.try_collect().await.map_err(unavailable)
}

/// The cause can name another organization's addresses and key, so only the log gets it.
fn unavailable(error: coffer_client::Error) -> Problem {
    use coffer_client::ErrorKind::{OutcomeUnknown, Refused, Sealed};
    let state = match error.kind() {
        Sealed => "is sealed: its members wait for the customer key. (CK0030)",
        OutcomeUnknown => "did not confirm the change. Check whether it was made before you repeat it.",
        Refused => "refuses access. An operator finds the reason in the log of coffer-admin.",
        _ => {
            "is unavailable. If it was replaced from a backup, an operator runs `coffer-admin recover`. (CK0063)"
        }
    };
    Problem {
        cause: error.to_string(),
        ..Problem::unavailable(format!("The cluster that stores the console's records {state}"))
    }
}

fn binary(bytes: Vec<u8>) -> Binary {
    Binary { subtype: BinarySubtype::Generic, bytes }
}

fn date(moment: Moment) -> DateTime {
    DateTime::from_millis(moment.0 * 1000)
}
