//! Snapshot reads of the database that is dropped, and their repetitions on any member.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::Context as _;
use bson::{Document, Timestamp, doc};
use parking_lot::Mutex;
use rand::seq::IteratorRandom as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::timeout;

use super::super::WorkloadContext;
use super::super::replay::read_failed;
use super::{COLLECTION, TOO_OLD, doomed, index_of};
use crate::history::{EventKind, Process, Value};
use crate::mongo_connection::{MongoConnection, refusal_code};

/// The code of `SnapshotTooOld`.
const SNAPSHOT_TOO_OLD: i32 = 239;

/// The number of times that are read again.
const KEPT: usize = 8;

/// The timeout for a member, which may be frozen or behind.
const ANSWER: Duration = Duration::from_secs(1);

/// The times of the last snapshots.
#[derive(Debug, Default)]
pub(super) struct Snapshots(Mutex<VecDeque<Timestamp>>);

impl Snapshots {
    /// Reads the database on the leader, and returns the time of that snapshot.
    pub(super) async fn take(&self, context: &WorkloadContext, process: &mut Process) -> Option<Timestamp> {
        process.invoke("snapshot", Value::Nil);
        let reply =
            context.client.database(doomed(context)).run_command(&find(doc! { "level": "snapshot" })).await;
        let reply = reply.inspect_err(|error| _ = process.failed(error, false)).ok()?;
        let Ok(time) = reply.get_document("cursor").and_then(|cursor| cursor.get_timestamp("atClusterTime"))
        else {
            process.end(EventKind::Fail, "BadAnswer");
            return None;
        };
        process.ok(Value::list([Value::Int(index_of(time)), ids(&reply)]));
        let mut times = self.0.lock();
        times.truncate(KEPT - 1);
        times.push_front(time);
        Some(time)
    }

    /// Repeats a random one on a random member. Returns whether that has answered; `None` before the first snapshot.
    pub(super) async fn read_again(
        &self,
        context: &WorkloadContext,
        process: &mut Process,
        rng: &mut ChaCha8Rng,
    ) -> Option<bool> {
        let time = self.0.lock().iter().copied().choose(rng)?;
        Some(read_at(context, process, time, rng).await)
    }
}

/// Reads the database at `time` on a random member. Returns whether that has answered.
pub(super) async fn read_at(
    context: &WorkloadContext,
    process: &mut Process,
    time: Timestamp,
    rng: &mut ChaCha8Rng,
) -> bool {
    let Some((member, address)) = context.members.addresses().into_iter().choose(rng) else { return false };
    let mut command = find(doc! { "level": "snapshot", "atClusterTime": time });
    command.extend(doc! { "$db": doomed(context), "$readPreference": { "mode": "secondaryPreferred" } });
    process.invoke("read", Value::ints([index_of(time), member.cast_signed()]));
    let reply = timeout(ANSWER, async { MongoConnection::open(&address).await?.run(&command, None).await });
    let answer = match reply.await.context("no answer").and_then(|reply| reply) {
        Ok(reply) => ids(&reply),
        Err(error) if refusal_code(&error) == Some(SNAPSHOT_TOO_OLD) => Value::keyword(TOO_OLD),
        Err(error) => {
            read_failed(process, &error);
            return false;
        }
    };
    process.ok(Value::list([Value::Int(index_of(time)), answer]));
    true
}

fn find(concern: Document) -> Document {
    doc! { "find": COLLECTION, "sort": { "_id": -1 }, "limit": 8, "singleBatch": true, "readConcern": concern }
}

/// The `_id`s in the reply to [`find`], with `nil` for what is malformed.
fn ids(reply: &Document) -> Value {
    let id = |found: &bson::Bson| found.as_document().and_then(|found| found.get_i64("_id").ok());
    let batch = reply.get_document("cursor").and_then(|cursor| cursor.get_array("firstBatch"));
    batch.map_or(Value::Nil, |batch| {
        Value::list(batch.iter().map(|found| id(found).map_or(Value::Nil, Value::Int)))
    })
}
