//! `updateMany` and `deleteMany` of more documents than one log entry takes, while their index keys change.
//!
//! Invariant of the data: wherever a document is moved, it matches every filter; bystanders match none.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bson::{Document, doc};
use coffer_client::{
    AggregateOptions, ClientOptions, Collection, Error, IndexModel, InsertManyOptions, UpdateOptions,
};
use futures::TryStreamExt as _;
use futures::future::join;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::keys::{Unique, pause};
use super::paced::Paced;
use super::scratch::Scratch;
use super::{Workload, WorkloadContext};
use crate::checkers::{Checker, for_workload};
use crate::history::{EventKind, Process, Value};

/// Matching documents. Those that never move exceed the engine's window of 4,096, so each move crosses a window's end.
const MATCHING: i64 = 4_200;

/// The first documents, which move between the two ends of the indexes.
const MOVING: i64 = 32;

/// Documents that a move takes: so many that some come from the other end.
const MOVED: usize = 8;

/// Documents that no write may change.
const BYSTANDERS: i64 = 50;

/// The least timeout of a call: the large ones must be able to succeed.
const DEADLINE: Duration = Duration::from_secs(10);

/// How a write finds its documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Filter {
    Array,
    Scalar,
    /// By both indexes.
    Either,
    /// By a field that the update names too.
    Written,
}

impl Filter {
    /// A collection gets an update by each, and then a deletion.
    const ALL: [Self; 4] = [Self::Array, Self::Scalar, Self::Either, Self::Written];

    fn keyword(self) -> Value {
        Value::keyword(&format!("{self:?}").to_lowercase())
    }

    fn query(self) -> Document {
        match self {
            Self::Array => doc! { "tags": { "$in": ["a", "m", "z"] } },
            Self::Scalar | Self::Written => doc! { "rank": { "$gte": 0 } },
            Self::Either => doc! { "$or": [{ "tags": "a" }, { "rank": { "$gte": 1 } }] },
        }
    }

    fn update(self, number: i64) -> Document {
        let mut update = doc! { "$inc": { counter(number): 1 } };
        if self == Self::Written {
            update.insert("$max", doc! { "rank": 0 });
        }
        update
    }
}

/// A filled collection.
#[derive(Clone, Copy, Debug)]
struct Filled {
    round: i64,
    /// The writes that it has got.
    writes: usize,
}

/// The workload.
#[derive(Debug, Default)]
pub struct MultiWrites {
    scratch: Scratch,
    filled: Paced<Option<Filled>>,
    /// The last round that was filled, for clients without a turn.
    round: AtomicI64,
    numbers: Unique,
}

impl MultiWrites {
    async fn fill(&self, context: &WorkloadContext) -> Result<Filled, Error> {
        self.scratch.drop_ended(&context.client.database(&context.database)).await?;
        let round = self.scratch.begin();
        insert_all(&collection(context, round)).await.inspect_err(|_| self.scratch.end(round))?;
        self.round.store(round, Ordering::Relaxed);
        Ok(Filled { round, writes: 0 })
    }

    /// Makes the next write, and counts its effects. Returns whether they were counted.
    async fn advance(
        &self,
        context: &WorkloadContext,
        process: &mut Process,
        rng: &mut ChaCha8Rng,
        filled: &mut Option<Filled>,
    ) -> bool {
        let Some(Filled { round, writes }) = *filled else {
            *filled = self.fill(context).await.ok();
            return false;
        };
        let deletes = writes == Filter::ALL.len();
        let filter = Filter::ALL[if deletes { round as usize % Filter::ALL.len() } else { writes }];
        let write = MultiWrite {
            collection: collection(context, round),
            number: self.numbers.next(),
            filter,
            deletes,
        };
        write.run(process, rng).await;
        let counted = write.count(process).await;
        *filled = (!deletes).then_some(Filled { round, writes: writes + 1 });
        if deletes {
            self.scratch.end(round);
        }
        counted
    }
}

/// One `updateMany` or `deleteMany`.
struct MultiWrite {
    collection: Collection,
    number: i64,
    filter: Filter,
    deletes: bool,
}

impl MultiWrite {
    async fn run(&self, process: &mut Process, rng: &mut ChaCha8Rng) {
        let value =
            |documents| Value::list([Value::Int(self.number), self.filter.keyword(), Value::Int(documents)]);
        process.invoke(if self.deletes { "delete-many" } else { "update-many" }, value(MATCHING));
        // Two, so that one always waits for the end of the current window.
        let mut movers = [(); 2].map(|()| ChaCha8Rng::seed_from_u64(rng.random()));
        let [one, other] = movers.each_mut().map(|rng| keep_moving(&self.collection, rng));
        let result = tokio::select! {
            result = self.send() => result,
            _ = join(one, other) => unreachable!("moves never end"),
        };
        match result {
            Ok(reported) => process.ok(value(reported.cast_signed())),
            // It can be refused after its first windows.
            Err(error) if error.code().is_some() => process.end(EventKind::Info, "Refused"),
            Err(error) => _ = process.failed(&error, true),
        }
    }

    async fn send(&self) -> Result<u64, Error> {
        let query = self.filter.query();
        if self.deletes {
            return Ok(self.collection.delete_many(&query).await?.deleted);
        }
        let update = self.filter.update(self.number);
        Ok(self.collection.update_many(&query, update, UpdateOptions::default()).await?.modified)
    }

    async fn count(&self, process: &mut Process) -> bool {
        let number = Value::Int(self.number);
        process.invoke("read", Value::list([number.clone()]));
        match self.effects().await {
            Ok(effects) => process.ok(Value::list([number, Value::ints(effects)])),
            Err(error) => {
                process.failed(&error, false);
                return false;
            }
        }
        true
    }

    /// The matching documents that it has changed never, once and repeatedly, and the changed bystanders.
    async fn effects(&self) -> Result<[i64; 4], Error> {
        let times = doc! { "$ifNull": [format!("${}", counter(self.number)), 0] };
        let matches = doc! { "$lt": ["$_id", MATCHING] };
        let sum = |condition: Document| doc! { "$sum": { "$cond": [condition, 1_i64, 0_i64] } };
        let group = doc! { "$group": {
            "_id": null,
            "never": sum(doc! { "$and": [&matches, { "$eq": [&times, 0] }] }),
            "once": sum(doc! { "$and": [&matches, { "$eq": [&times, 1] }] }),
            "repeatedly": sum(doc! { "$and": [&matches, { "$gt": [&times, 1] }] }),
            "spared": sum(doc! { "$and": [{ "$not": [&matches] }, { "$eq": [&times, 0] }] }),
        } };
        let sums = self.collection.aggregate([group], AggregateOptions::default()).await?.try_next().await?;
        let sum = |name| sums.as_ref().and_then(|sums| sums.get_i64(name).ok()).unwrap_or(0);
        let once = if self.deletes { MATCHING - sum("never") } else { sum("once") };
        Ok([sum("never"), once, sum("repeatedly"), BYSTANDERS - sum("spared")])
    }
}

/// The field that the write `number` increments. Each has its own, because one of unknown outcome may still be running.
fn counter(number: i64) -> String {
    format!("write{number}")
}

fn collection(context: &WorkloadContext, round: i64) -> Collection {
    context.client.database(&context.database).collection(Scratch::name(round, 0))
}

/// The index keys of a moving document, before or after those of all that don't move.
fn keys(is_first: bool) -> Document {
    if is_first {
        doc! { "rank": 0, "tags": ["a", "z"] }
    } else {
        doc! { "rank": 2, "tags": ["z"] }
    }
}

async fn insert_all(collection: &Collection) -> Result<(), Error> {
    collection.create_indexes([doc! { "tags": 1 }, doc! { "rank": 1 }].map(IndexModel::new)).await?;
    let documents = (0..MATCHING + BYSTANDERS).map(|id| {
        let mut document = doc! { "_id": id };
        document.extend(match id {
            ..MOVING => keys(id % 2 == 0),
            MOVING..MATCHING => doc! { "rank": 1, "tags": ["m"] },
            MATCHING.. => doc! { "rank": -1, "tags": ["n"] },
        });
        document
    });
    collection.insert_many(documents, InsertManyOptions::default()).await.map(drop)
}

async fn move_some(collection: &Collection, is_first: bool, rng: &mut ChaCha8Rng) -> Result<(), Error> {
    let ids: Vec<i64> = (0..MOVED).map(|_| rng.random_range(0..MOVING)).collect();
    let filter = doc! { "_id": { "$in": ids } };
    let update = doc! { "$set": keys(is_first) };
    collection.update_many(&filter, update, UpdateOptions::default()).await.map(drop)
}

/// Moves documents without a pause, unrecorded: no checker needs to know where they are.
async fn keep_moving(collection: &Collection, rng: &mut ChaCha8Rng) {
    loop {
        if move_some(collection, rng.random(), rng).await.is_err() {
            pause().await;
        }
    }
}

#[async_trait]
impl Workload for MultiWrites {
    fn name(&self) -> &'static str {
        "multi-writes"
    }

    fn summary(&self) -> &'static str {
        "thousands of documents are updated or deleted while their index keys change"
    }

    fn client_options(&self, options: ClientOptions, _: &mut ChaCha8Rng) -> ClientOptions {
        ClientOptions { deadline: options.deadline.max(DEADLINE), ..options }
    }

    async fn setup(&self, context: &WorkloadContext) -> anyhow::Result<()> {
        let filled = self.fill(context).await?;
        *self.filled.turn().await.state() = Some(filled);
        Ok(())
    }

    async fn step(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        if let Some(mut turn) = self.filled.try_turn() {
            self.advance(context, process, rng, turn.state()).await;
            return;
        }
        let is_first = rng.random();
        let place = Value::list([Value::keyword(if is_first { "first" } else { "last" })]);
        process.invoke("move", place.clone());
        match move_some(&collection(context, self.round.load(Ordering::Relaxed)), is_first, rng).await {
            Ok(()) => process.ok(place),
            Err(error) => _ = process.failed(&error, true),
        }
    }

    async fn finish(&self, context: &WorkloadContext, process: &mut Process) {
        let mut rng = ChaCha8Rng::seed_from_u64(process.id());
        let mut turn = self.filled.turn().await;
        while !self.advance(context, process, &mut rng, turn.state()).await {
            pause().await;
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        for_workload(self.name())
    }
}
