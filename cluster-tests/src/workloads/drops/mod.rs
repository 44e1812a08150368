//! A database is created and dropped again and again, during commits that also write to a lasting one, and is read at
//! the times of earlier snapshots.
//!
//! Invariant: the statements of a round's transactions end before its drop is sent, so none creates the database anew.

mod snapshots;

use std::time::Duration;

use async_trait::async_trait;
use bson::{Document, Timestamp, doc};
use coffer_client::{Collection, Error, Isolation, Transaction};
use futures::future::{join_all, join3};
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::sleep;

use self::snapshots::{Snapshots, read_at};
use super::keys::{Unique, pause};
use super::paced::Paced;
use super::replay::{Replay, read_failed};
use super::transactions::{begin, commit, or_abort};
use super::{Workload, WorkloadContext};
use crate::checkers::{Checker, for_workload};
use crate::history::{EventKind, Process, Value};

/// The result of a `read` that got `SnapshotTooOld`.
pub const TOO_OLD: &str = "too-old";

const COLLECTION: &str = "documents";

/// The delays of a round's commits and of its drop, in milliseconds: some commits arrive before the drop, some while it
/// is on its way through the log, and some after it.
const COMMIT_DELAYS: [u64; 6] = [0, 2, 3, 4, 6, 12];
const DROP_DELAY: u64 = 2;

/// The workload.
#[derive(Debug, Default)]
pub struct Drops {
    /// The numbers of rounds and transactions, which are the `_id`s of their documents.
    numbers: Unique,
    rounds: Paced<()>,
    snapshots: Snapshots,
}

/// A transaction that is ready to commit.
struct Prepared {
    transaction: Transaction,
    process: Process,
    value: Value,
}

impl Drops {
    /// Plays a round. Returns whether the positions of its commits were read.
    async fn round(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) -> bool {
        let round = self.numbers.next();
        let doomed = context.client.database(doomed(context));
        if doomed.collection(COLLECTION).insert_one(doc! { "_id": round }).await.is_err() {
            return false;
        }
        let Some(start) = self.snapshots.take(context, process).await else { return false };
        let prepared = join_all(COMMIT_DELAYS.map(|_| self.prepare(context, process.sibling(), round))).await;
        let commits = prepared.into_iter().zip(COMMIT_DELAYS).map(|(prepared, delay)| async move {
            let Some(Prepared { transaction, mut process, value }) = prepared else { return };
            sleep(Duration::from_millis(delay)).await;
            if commit(&transaction, &mut process).await {
                process.ok(value);
            }
        });
        let mut reader = process.sibling();
        join3(
            join_all(commits),
            drop_database(context, process, round),
            read_at(context, &mut reader, start, rng),
        )
        .await;
        self.watch(context, process, (round, start), rng).await
    }

    async fn prepare(&self, context: &WorkloadContext, mut process: Process, round: i64) -> Option<Prepared> {
        let number = self.numbers.next();
        let value = Value::ints([round, number]);
        process.invoke("commit", value.clone());
        let isolation = if number % 2 == 0 { Isolation::Snapshot } else { Isolation::Serializable };
        let transaction = begin(context, &mut process, isolation).await?;
        for database in [context.database.clone(), doomed(context)] {
            let inserted = transaction
                .database(database)
                .collection(COLLECTION)
                .insert_one(doc! { "_id": number })
                .await;
            or_abort(&transaction, &mut process, inserted).await?;
        }
        Some(Prepared { transaction, process, value })
    }

    /// Reads where the commits are in the log. The reply to a retried commit can name a later index, an event can't.
    async fn watch(
        &self,
        context: &WorkloadContext,
        process: &mut Process,
        (round, start): (i64, Timestamp),
        rng: &mut ChaCha8Rng,
    ) -> bool {
        let Ok(last) = self.mark_end(context).await else { return false };
        let filter = doc! { "operationType": "insert", "documentKey._id": { "$gt": round, "$lte": last } };
        let replay = Replay { database: &context.database, start, filter };
        process.invoke("watch", Value::ints([round]));
        match replay.read(context, rng, |event| id_of(event) == Some(last)).await {
            Ok(events) => {
                let commits = events.iter().filter(|event| id_of(event) != Some(last)).map(|event| {
                    let index = event.get_timestamp("clusterTime").ok().map(index_of);
                    Value::list([id_of(event), index].map(|number| number.map_or(Value::Nil, Value::Int)))
                });
                process.ok(Value::list([Value::Int(round), Value::list(commits)]));
                true
            }
            Err(error) => {
                read_failed(process, &error);
                false
            }
        }
    }

    /// Replaces the documents of the lasting database by a new one, and returns its `_id`.
    async fn mark_end(&self, context: &WorkloadContext) -> Result<i64, Error> {
        let last = self.numbers.next();
        lasting(context).delete_many(&doc! {}).await?;
        lasting(context).insert_one(doc! { "_id": last }).await.map(|_| last)
    }
}

async fn drop_database(context: &WorkloadContext, process: &mut Process, round: i64) {
    sleep(Duration::from_millis(DROP_DELAY)).await;
    process.invoke("drop", Value::ints([round]));
    match context.client.database(doomed(context)).drop().await {
        Ok(result) if result.dropped => process.ok(Value::ints([round, result.applied_index.cast_signed()])),
        Ok(_) => process.end(EventKind::Fail, "missing"),
        Err(error) => _ = process.failed(&error, true),
    }
}

/// The name of the database that is dropped.
fn doomed(context: &WorkloadContext) -> String {
    format!("{}-doomed", context.database)
}

fn lasting(context: &WorkloadContext) -> Collection {
    context.client.database(&context.database).collection(COLLECTION)
}

fn id_of(event: &Document) -> Option<i64> {
    event.get_document("documentKey").ok()?.get_i64("_id").ok()
}

/// The log index of a cluster time in a log of less than four billion entries.
fn index_of(time: Timestamp) -> i64 {
    time.increment.into()
}

#[async_trait]
impl Workload for Drops {
    fn name(&self) -> &'static str {
        "drops"
    }

    fn summary(&self) -> &'static str {
        "a database is dropped during commits over two, and is read at the times of earlier snapshots"
    }

    async fn setup(&self, context: &WorkloadContext) -> anyhow::Result<()> {
        lasting(context).create().await?;
        Ok(())
    }

    async fn step(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        // No round starts while members are silent: one that restarts is to be read before it applies the next.
        if self.snapshots.read_again(context, process, rng).await != Some(false)
            && let Some(_turn) = self.rounds.try_turn()
        {
            self.round(context, process, rng).await;
        }
    }

    async fn finish(&self, context: &WorkloadContext, process: &mut Process) {
        let mut rng = ChaCha8Rng::seed_from_u64(process.id());
        while !self.round(context, process, &mut rng).await {
            pause().await;
        }
        while self.snapshots.read_again(context, process, &mut rng).await == Some(false) {
            pause().await;
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        for_workload(self.name())
    }
}
