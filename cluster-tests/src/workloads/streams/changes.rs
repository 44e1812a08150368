//! The changes that clients make. Each has a unique number that its event reveals, and each that is acknowledged has
//! changed a document.

use bson::{Document, doc};
use coffer_client::{Collection, Error, UpdateOptions, WriteModel};
use parking_lot::{Mutex, MutexGuard};
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;

use super::super::keys::Unique;
use super::database_of;

/// Documents per database that all clients change at once. They are never deleted.
const SHARED: usize = 2;

/// The number of free documents per database around which inserts and deletes balance.
const FREE: usize = 30;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Insert,
    Update,
    Replace,
    Delete,
}

/// A change of one document.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    /// It is stored in the field `change`. A delete can store nothing, so its number is the negated `_id`.
    pub(super) number: i64,
    id: i64,
    kind: Kind,
}

impl Change {
    pub(super) fn database(self) -> i64 {
        database_of(self.number)
    }

    pub(super) async fn make(self, collection: &Collection) -> Result<(), Error> {
        let filter = self.filter();
        let options = UpdateOptions::default();
        match self.kind {
            Kind::Insert => collection.insert_one(self.document()).await.map(drop),
            Kind::Update => collection.update_one(&filter, &self.update(), options).await.map(drop),
            Kind::Replace => collection.replace_one(&filter, &self.document(), options).await.map(drop),
            Kind::Delete => collection.delete_one(&filter).await.map(drop),
        }
    }

    pub(super) fn model(self) -> WriteModel {
        let filter = self.filter();
        let upsert = false;
        match self.kind {
            Kind::Insert => WriteModel::InsertOne(self.document()),
            Kind::Update => WriteModel::UpdateOne { filter, update: (&self.update()).into(), upsert },
            Kind::Replace => WriteModel::ReplaceOne { filter, replacement: self.document(), upsert },
            Kind::Delete => WriteModel::DeleteOne(filter),
        }
    }

    fn filter(self) -> Document {
        doc! { "_id": self.id }
    }

    fn document(self) -> Document {
        // Only large documents are shared with their events.
        let padding = "x".repeat(if self.id % 3 == 0 { 0 } else { 512 });
        doc! { "_id": self.id, "change": self.number, "padding": padding }
    }

    fn update(self) -> Document {
        doc! { "$set": { "change": self.number }, "$inc": { "updates": 1 } }
    }
}

/// The `_id`s of documents that surely exist in a database.
#[derive(Debug, Default)]
struct Existing {
    shared: Vec<i64>,
    /// One is taken out for each change, and stays out after a failure: it may be deleted, or locked for a minute.
    free: Vec<i64>,
}

/// Chooses changes.
#[derive(Debug, Default)]
pub(super) struct Changes {
    numbers: Unique,
    existing: [Mutex<Existing>; 2],
}

impl Changes {
    /// The insert of a new document.
    pub(super) fn insert(&self, database: i64) -> Change {
        let number = self.number(database);
        Change { number, id: number, kind: Kind::Insert }
    }

    /// A change of a document that no other client uses.
    pub(super) fn exclusive(&self, database: i64, rng: &mut ChaCha8Rng) -> Change {
        let free = &mut self.existing(database).free;
        let place = rng.random_range(0..FREE * 4 / 3);
        if place >= free.len() {
            return self.insert(database);
        }
        let id = free.swap_remove(place);
        match [Kind::Update, Kind::Replace, Kind::Delete][rng.random_range(0..3)] {
            Kind::Delete => Change { number: -id, id, kind: Kind::Delete },
            kind => Change { number: self.number(database), id, kind },
        }
    }

    /// Such a change, or one of a shared document, whose inserts are refused.
    pub(super) fn any(&self, database: i64, rng: &mut ChaCha8Rng) -> Change {
        let shared = self.existing(database).shared.choose(rng).copied();
        let Some(id) = shared.filter(|_| rng.random()) else { return self.exclusive(database, rng) };
        let kind = [Kind::Insert, Kind::Update, Kind::Update, Kind::Replace][rng.random_range(0..4)];
        Change { number: self.number(database), id, kind }
    }

    /// Makes the documents of acknowledged changes available.
    pub(super) fn release(&self, changes: &[Change]) {
        for change in changes.iter().filter(|change| change.kind != Kind::Delete) {
            let mut existing = self.existing(change.database());
            if existing.shared.contains(&change.id) {
                continue;
            }
            let list = if existing.shared.len() < SHARED { &mut existing.shared } else { &mut existing.free };
            list.push(change.id);
        }
    }

    /// Never 0, which is its own negation.
    fn number(&self, database: i64) -> i64 {
        (self.numbers.next() + 1) * 2 + database
    }

    fn existing(&self, database: i64) -> MutexGuard<'_, Existing> {
        self.existing[database as usize].lock()
    }
}
