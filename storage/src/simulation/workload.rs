//! The clients' writes, including retries after a missing answer.

use bson::{Document, doc};
use coffer_proto::internal::v1::{
    Command, CreateIndexes, DropIndexes, IndexReference, UpdateDocuments, command::Action,
};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;

use super::{
    commands::{
        bytes, create_database, delete, drop_database, insert, record_own_features, update, with_retry,
    },
    content::COLLECTION,
    model::Model,
};
use crate::raft_types::{FEATURE, wire};

/// Few, so that they meet.
const NAMES: usize = 3;
const DOCUMENTS: i32 = 12;
const TAGS: i32 = 4;
const SESSIONS: u8 = 3;

/// The indexes, by name. The last one is unique, on values that never repeat.
fn indexes() -> [(&'static str, Document); 4] {
    [
        ("tag", doc! {"key": {"tag": 1}}),
        ("counted", doc! {"key": {"counted": -1, "n": 1}}),
        ("filler", doc! {"key": {"filler": 1}, "sparse": true}),
        ("once", doc! {"key": {"counted": 1}, "unique": true, "partialFilterExpression": {"n": {"$gte": 1}}}),
    ]
}

/// The clients of one run.
#[derive(Default)]
pub struct Workload {
    sequences: [u64; SESSIONS as usize],
    sent: Vec<Command>,
    counted: i32,
    /// Whether they also create and drop indexes.
    pub indexes: bool,
}

impl Workload {
    /// The next command; `model` is the state that the clients see.
    pub fn next(&mut self, rng: &mut ChaCha8Rng, model: &Model) -> Command {
        // Retried by a client, or delayed by the network: one of the last writes.
        if rng.random_bool(0.2) && !self.sent.is_empty() {
            let back = rng.random_range(0..self.sent.len().min(6));
            return self.sent[self.sent.len() - 1 - back].clone();
        }
        let name = format!("db{}", rng.random_range(0..NAMES));
        let id = rng.random_range(0..DOCUMENTS);
        let Some(database) = model.names.get(&name).copied() else { return plain(create_database(&name)) };
        // The record of a version is a write to the admin database that members evaluate themselves.
        if self.indexes && rng.random_bool(0.05) {
            return plain(record_own_features());
        }
        if self.indexes && rng.random_bool(0.1) {
            return plain(index_command(rng, database));
        }
        let action = match rng.random_range(0..40) {
            0 => return plain(drop_database(&name, database)),
            1..=15 => {
                let filler = "f".repeat([20, 200, 5000][rng.random_range(0..3)]);
                let documents: Vec<_> = (id..id + rng.random_range(1..3))
                    .map(|id| doc! {"_id": id, "n": 0, "counted": [], "filler": &filler})
                    .collect();
                insert(database, COLLECTION, &documents)
            }
            16..=36 => {
                self.counted += 1;
                let change = doc! {"$inc": {"n": 1}, "$push": {"counted": self.counted}};
                // Including documents that were never inserted explicitly: the leader generated their `_id`.
                if rng.random_bool(0.15) {
                    let filter = doc! {"tag": rng.random_range(0..TAGS)};
                    let mut generated = [0; 12];
                    rng.fill(&mut generated);
                    let upsert = update(database, COLLECTION, filter, change);
                    let generated_id = generated.to_vec().into();
                    Action::Update(UpdateDocuments { upsert: true, generated_id, ..upsert })
                } else {
                    Action::Update(update(database, COLLECTION, doc! {"_id": id}, change))
                }
            }
            _ => Action::Delete(delete(database, COLLECTION, doc! {"_id": id})),
        };
        let session = rng.random_range(0..SESSIONS);
        let sequence = &mut self.sequences[usize::from(session)];
        *sequence += 1;
        let command = with_retry(action, session, *sequence, 0, 0);
        self.sent.push(command.clone());
        command
    }
}

fn index_command(rng: &mut ChaCha8Rng, database_id: u64) -> Action {
    let indexes = indexes();
    let (name, specification) = &indexes[rng.random_range(0..indexes.len())];
    let collection = COLLECTION.to_owned();
    if rng.random_bool(0.3) {
        let indexes = vec![IndexReference { name: (*name).to_owned(), ..IndexReference::default() }];
        return Action::DropIndexes(DropIndexes { database_id, collection, indexes, all: false });
    }
    let mut specification = specification.clone();
    specification.insert("name", *name);
    Action::CreateIndexes(CreateIndexes {
        database_id,
        collection,
        specifications: vec![bytes(&specification)],
    })
}

/// A command that is not retried.
pub fn plain(action: Action) -> Command {
    Command { format: wire::FORMAT, feature: FEATURE, action: Some(action), ..Command::default() }
}
