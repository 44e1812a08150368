//! Writes of every kind to two databases, and mirrors of them from change streams that move between members.

mod changes;
mod mirror;
mod reader;

use std::sync::OnceLock;

use anyhow::Context as _;
use async_trait::async_trait;
use bson::{Timestamp, doc};
use coffer_client::{BulkWriteOptions, Error, FindOptions, Isolation};
use futures::TryStreamExt as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tokio::sync::Mutex;

use self::changes::{Change, Changes};
use self::mirror::Mirror;
use self::reader::Reader;
use super::keys::pause;
use super::transactions::{database, transact};
use super::{Workload, WorkloadContext};
use crate::change_stream::set_retention;
use crate::checkers::{Checker, for_workload};
use crate::history::{EventKind, Process, Value};
use crate::mongo_connection::MongoConnection;

/// The databases of each stream. The first watches the whole set, the second a database, the third a collection.
pub const COVERED: [&[i64]; 3] = [&[0, 1], &[0], &[1]];

/// The reason of a `watch` that the member could not resume.
pub const HISTORY_LOST: &str = "history-lost";

const COLLECTION: &str = "documents";

/// Fifty years: events must outlive every jump of a clock, also that into 2038.
const RETENTION_SECONDS: i64 = 50 * 365 * 86_400;

/// Per database: several times what one fault writes, so that only events which all streams have passed are trimmed.
const RETENTION_BYTES: i64 = 256 << 20;

/// The database that a change is made in.
pub fn database_of(change: i64) -> i64 {
    change.rem_euclid(2)
}

/// The workload.
#[derive(Debug, Default)]
pub struct Streams {
    changes: Changes,
    readers: OnceLock<Vec<Mutex<Reader>>>,
}

impl Streams {
    fn readers(&self) -> &[Mutex<Reader>] {
        self.readers.get().expect("the setup comes first")
    }

    /// Returns whether it was acknowledged.
    async fn write(&self, context: &WorkloadContext, process: &mut Process, change: Change) -> bool {
        process.invoke("write", numbers(&[change]));
        let collection = context.client.database(database(context, change.database())).collection(COLLECTION);
        match change.make(&collection).await {
            Ok(()) => {
                self.acknowledged(process, &[change]);
                true
            }
            Err(error) => {
                process.failed(&error, true);
                false
            }
        }
    }

    async fn bulk(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        let id = rng.random_range(0..2);
        let changes: Vec<_> = (0..rng.random_range(2..=6)).map(|_| self.changes.exclusive(id, rng)).collect();
        process.invoke("bulk", numbers(&changes));
        let collection = context.client.database(database(context, id)).collection(COLLECTION);
        let models: Vec<_> = changes.iter().copied().map(Change::model).collect();
        match collection.bulk_write(models, BulkWriteOptions::default()).await {
            Ok(result) if result.errors.is_empty() => self.acknowledged(process, &changes),
            Ok(_) => process.end(EventKind::Info, "Partial"),
            Err(error) => _ = process.failed(&error, true),
        }
    }

    async fn transaction(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        let first = rng.random_range(0..2_i64);
        let ids = first..first + rng.random_range(2..=5_i64);
        let changes: &[Change] = &ids.map(|id| self.changes.exclusive(id % 2, rng)).collect::<Vec<_>>();
        let aborts = rng.random_ratio(1, 5);
        process.invoke("transaction", numbers(changes));
        let committed = transact(context, process, Isolation::Snapshot, |transaction| async move {
            for change in changes {
                let database = transaction.database(database(context, change.database()));
                change.make(&database.collection(COLLECTION)).await?;
            }
            if aborts { Err(Error::Invalid("the client aborts".into())) } else { Ok(()) }
        });
        if committed.await.is_some() {
            self.acknowledged(process, changes);
        }
    }

    fn acknowledged(&self, process: &mut Process, changes: &[Change]) {
        process.ok(numbers(changes));
        self.changes.release(changes);
    }

    /// Reads until the stream has delivered a new change, and so should have all others. False if it has ended.
    async fn catch_up(&self, context: &WorkloadContext, process: &mut Process, reader: &mut Reader) -> bool {
        let mut rng = ChaCha8Rng::seed_from_u64(process.id());
        while !reader.has_ended() {
            // A new one for each attempt: waiting for one that the stream has skipped would hide the violation.
            let last = self.changes.insert(COVERED[reader.stream()][0]);
            if self.write(context, process, last).await
                && reader.drain(context, process, last.number, &mut rng).await
            {
                return true;
            }
            pause().await;
        }
        false
    }
}

fn numbers(changes: &[Change]) -> Value {
    Value::list(changes.iter().map(|change| Value::Int(change.number)))
}

/// What the mirror of `stream` should be.
async fn source(context: &WorkloadContext, stream: usize) -> Result<Mirror, Error> {
    let mut source = Mirror::default();
    for id in COVERED[stream] {
        let name = database(context, *id);
        let collection = context.client.database(&name).collection(COLLECTION);
        let mut found = collection.find(&doc! {}, FindOptions::default()).await?;
        while let Some(document) = found.try_next().await? {
            source.put(&name, document);
        }
    }
    Ok(source)
}

/// The latest `operationTime` of the members, where tools start their streams.
async fn now(context: &WorkloadContext) -> anyhow::Result<Timestamp> {
    let mut latest = None;
    for address in context.members.addresses().values() {
        let reply =
            MongoConnection::open(address).await?.run(&doc! { "ping": 1, "$db": "admin" }, None).await?;
        latest = latest.max(Some(reply.get_timestamp("operationTime")?));
    }
    latest.context("there are no members")
}

#[async_trait]
impl Workload for Streams {
    fn name(&self) -> &'static str {
        "streams"
    }

    fn summary(&self) -> &'static str {
        "collections are mirrored from change streams that are resumed on changing members"
    }

    async fn setup(&self, context: &WorkloadContext) -> anyhow::Result<()> {
        let retention = set_retention(doc! { "seconds": RETENTION_SECONDS, "bytes": RETENTION_BYTES });
        context.client.database("admin").run_command(&retention).await?;
        for id in COVERED[0] {
            context.client.database(database(context, *id)).collection(COLLECTION).create().await?;
        }
        let start = now(context).await?;
        let readers = (0..COVERED.len()).map(|stream| Mutex::new(Reader::new(stream, start)));
        self.readers.set(readers.collect()).ok().context("the workload was set up twice")
    }

    async fn step(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        match rng.random_range(0..10) {
            0 => self.bulk(context, process, rng).await,
            1 | 2 => self.transaction(context, process, rng).await,
            3..=5 => {
                let change = self.changes.any(rng.random_range(0..2), rng);
                self.write(context, process, change).await;
            }
            _ => {
                // One that another client is reading may be waiting for a frozen member.
                let reader = self.readers()[rng.random_range(0..COVERED.len())].try_lock();
                if let Ok(mut reader) = reader {
                    reader.advance(context, process, rng).await;
                }
            }
        }
    }

    async fn finish(&self, context: &WorkloadContext, process: &mut Process) {
        for (stream, reader) in self.readers().iter().enumerate() {
            let mut reader = reader.lock().await;
            let number = Value::Int(stream as i64);
            while self.catch_up(context, process, &mut reader).await {
                process.invoke("compare", Value::list([number.clone()]));
                match source(context, stream).await {
                    Ok(source) => {
                        let mirror = reader.mirror().hash();
                        let source = source.hash();
                        process.ok(Value::list([number, Value::Text(mirror), Value::Text(source)]));
                        break;
                    }
                    Err(error) => _ = process.failed(&error, false),
                }
            }
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        for_workload(self.name())
    }
}
