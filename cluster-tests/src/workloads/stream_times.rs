//! Change streams that start at a second of the wall clock, beside writes that are logged long after their calls began.

use std::time::Duration;

use async_trait::async_trait;
use bson::{DateTime, Document, Timestamp, doc};
use coffer_client::{Collection, Database, Error, InsertManyOptions, Isolation, UpdateOptions};
use futures::future::join;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tokio::time::sleep;

use super::keys::{Unique, number, pause};
use super::paced::Paced;
use super::replay::{Replay, read_failed};
use super::transactions::{begin, commit, or_abort};
use super::{Workload, WorkloadContext};
use crate::change_stream::HISTORY_LOST;
use crate::checkers::{Checker, for_workload};
use crate::history::{Process, Value};
use crate::mongo_connection::refusal_code;

/// The collection that is updated.
const CLOCKS: &str = "clocks";

/// The capped collection that gets the inserts.
const INSERTS: &str = "inserts";

/// Documents of [`CLOCKS`]: a scan of all takes three of the engine's windows.
const DOCUMENTS: i64 = 8_400;

/// One in this many is changed by a long write, so that each window has an entry but few events.
const STRIDE: i64 = 2_000;

/// The documents of plain updates, and those that transactions lock.
const PLAIN: std::ops::Range<i64> = 1..5;
const LOCKED: std::ops::Range<i64> = 5..20;

/// The last changes, to which a stream is filtered: this limits its size in the history.
const WATCHED: i64 = 100;

/// Writes during a long write, and after the second in which a lock was taken.
const OVERTAKING: usize = 3;

/// The workload.
#[derive(Debug, Default)]
pub struct StreamTimes {
    changes: Unique,
    locks: Paced<()>,
}

impl StreamTimes {
    /// Records the invocation of a new change, and returns its number and its value.
    fn invoke(&self, context: &WorkloadContext, process: &mut Process, function: &str) -> (i64, Value) {
        let change = self.changes.next();
        let value = Value::ints([change, now_ms(), context.clocks.now()]);
        process.invoke(function, value.clone());
        (change, value)
    }

    /// Updates the document `id`, or inserts one. Returns the number of the change if it was acknowledged.
    async fn write(&self, context: &WorkloadContext, process: &mut Process, id: Option<i64>) -> Option<i64> {
        let (change, value) = self.invoke(context, process, "write");
        let result = match id {
            Some(id) => stamp(&clocks(context), id, change).await,
            None => {
                database(context).collection(INSERTS).insert_one(doc! { "change": change }).await.map(drop)
            }
        };
        record(process, value, result).then_some(change)
    }

    async fn overtake(&self, context: &WorkloadContext, process: &mut Process) {
        for _ in 0..OVERTAKING {
            if self.write(context, process, None).await.is_none() {
                return;
            }
        }
    }

    async fn write_many(&self, context: &WorkloadContext, process: &mut Process) {
        let mut other = process.sibling();
        let long = async {
            let (change, value) = self.invoke(context, process, "write-many");
            let clocks = clocks(context);
            let filter = doc! { "many": true };
            let result = clocks.update_many(&filter, update(change), UpdateOptions::default()).await;
            record(process, value, result.map(drop));
        };
        join(long, self.overtake(context, &mut other)).await;
    }

    /// Makes a write wait for a transaction until the next second has begun, and watches from that second.
    async fn wait_for_lock(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        let id = rng.random_range(LOCKED);
        let (change, value) = self.invoke(context, process, "transaction");
        let Some(transaction) = begin(context, process, Isolation::Snapshot).await else { return };
        let own = transaction.database(&context.database).collection(CLOCKS);
        let locked = own
            .update_one(&doc! { "_id": id }, doc! { "$inc": { "locks": 1 } }, UpdateOptions::default())
            .await;
        if or_abort(&transaction, process, locked).await.is_none() {
            return;
        }
        let second = now_ms() / 1000 + 1;
        let mut waiter = process.sibling();
        let holder = async {
            sleep(Duration::from_millis((second * 1000 - now_ms()).clamp(0, 1000).cast_unsigned())).await;
            self.overtake(context, &mut process.sibling()).await;
            if or_abort(&transaction, process, stamp(&own, id, change).await).await.is_some()
                && commit(&transaction, process).await
            {
                process.ok(value);
            }
        };
        join(self.write(context, &mut waiter, Some(id)), holder).await;
        self.watch(context, process, second, rng).await;
    }

    /// Reads a stream from `second` up to a new change. Returns whether the member has answered, with events or with 286.
    async fn watch(
        &self,
        context: &WorkloadContext,
        process: &mut Process,
        second: i64,
        rng: &mut ChaCha8Rng,
    ) -> bool {
        let Some(last) = self.write(context, process, None).await else { return false };
        let first = (last - WATCHED).max(0);
        let range = doc! { "$gte": first, "$lte": last };
        let filter = doc! { "$or": [{ "fullDocument.change": &range }, { "updateDescription.updatedFields.change": &range }] };
        let replay = Replay {
            database: &context.database,
            start: Timestamp { time: second as u32, increment: 0 },
            filter,
        };
        process.invoke("watch", Value::ints([second * 1000, first, last]));
        match replay.read(context, rng, |event| change_of(event) == Value::Int(last)).await {
            Ok(events) => {
                process.ok(Value::list([
                    Value::Int(context.clocks.now()),
                    Value::list(events.iter().map(describe)),
                ]));
                true
            }
            Err(error) => {
                read_failed(process, &error);
                // Events from the future of a wrong clock may have been trimmed.
                refusal_code(&error) == Some(HISTORY_LOST)
            }
        }
    }
}

fn now_ms() -> i64 {
    DateTime::now().timestamp_millis()
}

fn database(context: &WorkloadContext) -> Database {
    context.client.database(&context.database)
}

fn clocks(context: &WorkloadContext) -> Collection {
    database(context).collection(CLOCKS)
}

fn update(change: i64) -> Document {
    doc! { "$set": { "change": change }, "$currentDate": { "date": true } }
}

async fn stamp(clocks: &Collection, id: i64, change: i64) -> Result<(), Error> {
    clocks.update_one(&doc! { "_id": id }, update(change), UpdateOptions::default()).await.map(drop)
}

/// Ends the open write, and returns whether it was acknowledged.
fn record(process: &mut Process, value: Value, result: Result<(), Error>) -> bool {
    match &result {
        Ok(()) => process.ok(value),
        Err(error) => _ = process.failed(error, true),
    }
    result.is_ok()
}

/// The fields that an insert or an update has written.
fn written(event: &Document) -> Option<&Document> {
    let updated = || event.get_document("updateDescription")?.get_document("updatedFields");
    event.get_document("fullDocument").or_else(|_| updated()).ok()
}

fn change_of(event: &Document) -> Value {
    written(event).map_or(Value::Nil, |fields| number(fields, "change"))
}

/// `[change document wall date]`. An insert has no document and no date; an update has no date if that stayed the same.
fn describe(event: &Document) -> Value {
    let millis = |document: Option<&Document>, field| {
        let date = document.and_then(|document| document.get_datetime(field).ok());
        date.map_or(Value::Nil, |date| Value::Int(date.timestamp_millis()))
    };
    let document = event.get_document("documentKey").map_or(Value::Nil, |key| number(key, "_id"));
    Value::list([change_of(event), document, millis(Some(event), "wallTime"), millis(written(event), "date")])
}

#[async_trait]
impl Workload for StreamTimes {
    fn name(&self) -> &'static str {
        "stream-times"
    }

    fn summary(&self) -> &'static str {
        "change streams start at times of the wall clock, beside long writes and writes that wait for locks"
    }

    async fn setup(&self, context: &WorkloadContext) -> anyhow::Result<()> {
        database(context).run_command(&doc! { "create": INSERTS, "capped": true, "size": 65_536 }).await?;
        let documents = (0..DOCUMENTS).map(|id| doc! { "_id": id, "many": id % STRIDE == 0 });
        clocks(context).insert_many(documents, InsertManyOptions::default()).await?;
        Ok(())
    }

    async fn step(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        if let Some(_turn) = self.locks.try_turn() {
            return self.wait_for_lock(context, process, rng).await;
        }
        match rng.random_range(0..16) {
            0 => self.write_many(context, process).await,
            1 => _ = self.watch(context, process, now_ms() / 1000 - rng.random_range(0..3), rng).await,
            2..9 => _ = self.write(context, process, None).await,
            _ => _ = self.write(context, process, Some(rng.random_range(PLAIN))).await,
        }
    }

    async fn finish(&self, context: &WorkloadContext, process: &mut Process) {
        let mut rng = ChaCha8Rng::seed_from_u64(process.id());
        while !self.watch(context, process, now_ms() / 1000 - 1, &mut rng).await {
            pause().await;
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        for_workload(self.name())
    }
}
