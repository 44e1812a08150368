//! Causal sessions that change members during bulk inserts: each counts the documents on one member after the other,
//! at no lower log index than it has seen.

use std::sync::atomic::{AtomicI64, Ordering};

use async_trait::async_trait;
use bson::doc;
use coffer_client::{Client, Collection, CountOptions, InsertManyOptions, ReadConcern};
use futures::future::join_all;
use rand::RngExt as _;
use rand::seq::SliceRandom as _;
use rand_chacha::ChaCha8Rng;

use super::keys::pause;
use super::{Workload, WorkloadContext};
use crate::checkers::{Checker, for_workload};
use crate::history::{EventKind, Process, Value};

/// Inserts that a client sends at once, so that members apply them together.
const AT_ONCE: i64 = 4;

/// Documents of one insert: so many that members write it by itself.
const DOCUMENTS: i64 = 150;

/// Bulk writes into one collection. Those before the last two are dropped, so that a long run doesn't fill the disk.
const PER_COLLECTION: i64 = 40;

/// Reads after which a session gives up on a member that lags.
const TRIES: usize = 3;

/// The workload.
#[derive(Debug, Default)]
pub struct Causal {
    writes: AtomicI64,
}

impl Causal {
    fn key(&self) -> i64 {
        self.writes.load(Ordering::Relaxed) / PER_COLLECTION
    }

    async fn write(&self, context: &WorkloadContext, process: &mut Process) {
        let number = self.writes.fetch_add(1, Ordering::Relaxed);
        let key = number / PER_COLLECTION;
        if number % PER_COLLECTION == 0 && key >= 2 {
            process.invoke("drop", Value::list([Value::Int(key - 2)]));
            match collection(&context.client, context, key - 2).drop().await {
                Ok(_) => process.ok(Value::list([Value::Int(key - 2)])),
                Err(error) => drop(process.failed(&error, true)),
            }
        }
        let collection = collection(&context.client, context, key);
        let insert = |_| {
            let documents = (0..DOCUMENTS).map(|_| doc! { "filler": "f".repeat(200) });
            collection.insert_many(documents, InsertManyOptions::default())
        };
        let sent = [Value::Int(key), Value::Int(AT_ONCE * DOCUMENTS)];
        process.invoke("insert", Value::list(sent.clone()));
        match join_all((0..AT_ONCE).map(insert)).await.into_iter().collect::<Result<Vec<_>, _>>() {
            Ok(results) => {
                let index = results.iter().map(|result| result.applied_index).max().unwrap_or(0);
                process.ok(Value::list(sent.into_iter().chain([Value::Int(index.cast_signed())])));
            }
            // The others may have succeeded.
            Err(_) => process.end(EventKind::Info, "partial"),
        }
    }
}

/// Counts on one member. Returns the index that it reports.
async fn read(
    context: &WorkloadContext,
    process: &mut Process,
    key: i64,
    (member, client): &(u64, Client),
) -> Option<u64> {
    process.invoke("read", Value::list([key, member.cast_signed()].map(Value::Int)));
    let options = CountOptions { read_concern: ReadConcern::Local, ..CountOptions::default() };
    match collection(client, context, key).count(&doc! {}, options).await {
        Ok(found) => {
            process.ok(Value::list(
                [key, found.count.cast_signed(), found.applied_index.cast_signed()].map(Value::Int),
            ));
            Some(found.applied_index)
        }
        Err(error) => {
            process.failed(&error, false);
            None
        }
    }
}

fn collection(client: &Client, context: &WorkloadContext, key: i64) -> Collection {
    client.database(&context.database).collection(format!("bulk{key}"))
}

#[async_trait]
impl Workload for Causal {
    fn name(&self) -> &'static str {
        "causal"
    }

    fn summary(&self) -> &'static str {
        "sessions count documents on changing members during bulk inserts"
    }

    async fn setup(&self, context: &WorkloadContext) -> anyhow::Result<()> {
        collection(&context.client, context, 0).create().await?;
        Ok(())
    }

    async fn step(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        if rng.random_ratio(1, 12) {
            return self.write(context, process).await;
        }
        let key = self.key();
        let mut members = context.members.now();
        let mut seen = 0;
        members.shuffle(rng);
        for member in &members {
            for _ in 0..TRIES {
                match read(context, process, key, member).await {
                    Some(index) if index < seen => continue,
                    Some(index) => seen = index,
                    None => {}
                }
                break;
            }
        }
    }

    async fn finish(&self, context: &WorkloadContext, process: &mut Process) {
        for member in context.members.now() {
            while read(context, process, self.key(), &member).await.is_none() {
                pause().await;
            }
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        for_workload(self.name())
    }
}
