//! Coffer, through MongoDB's wire protocol.
//!
//! The client sends what drivers send (a session, transaction numbers, the cluster time) on one connection per
//! concurrent operation. Like the gRPC client, it encodes and decodes whole documents. It doesn't follow a new leader.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use async_trait::async_trait;
use bson::{Bson, Document, Uuid, doc};
use tokio::sync::Mutex;

use super::super::target::{Freshness, Target, text};
use super::System;
use super::coffer::{Coffer, binary, record, size};
use crate::mongo_connection::{MongoConnection, Refusal, Sequence};

pub(in crate::bench) const DATABASE: &str = "bench";

// How drivers' `withTransaction` retries a transaction: after a random part of a growing backoff, up to a time limit.
const BASE_BACKOFF: Duration = Duration::from_millis(5);
const BACKOFF_GROWTH: f64 = 1.5;
const LONGEST_BACKOFF: Duration = Duration::from_millis(500);
const RETRY_LIMIT: Duration = Duration::from_secs(120);

/// An encrypted replica set of three members with the daemon's defaults.
pub struct MongoWire {
    coffer: Coffer,
}

impl MongoWire {
    /// Starts the members.
    ///
    /// # Errors
    /// If they don't become ready.
    pub async fn start() -> anyhow::Result<Self> {
        Ok(Self { coffer: Coffer::start(true, 3).await? })
    }

    /// The address of the current leader.
    pub(in crate::bench) async fn leader_address(&self) -> anyhow::Result<String> {
        self.coffer.leader_address().await
    }
}

#[async_trait]
impl System for MongoWire {
    fn name(&self) -> String {
        "Coffer, MongoDB protocol".into()
    }

    async fn targets(&self, clients: usize, records: &str) -> anyhow::Result<Vec<Arc<dyn Target>>> {
        connect(&self.leader_address().await?, clients, records).await
    }

    async fn stop(self: Box<Self>) -> anyhow::Result<()> {
        Box::new(self.coffer).stop().await
    }
}

/// One connection to `leader` for each of `clients`.
pub(super) async fn connect(
    leader: &str,
    clients: usize,
    collection: &str,
) -> anyhow::Result<Vec<Arc<dyn Target>>> {
    let mut targets: Vec<Arc<dyn Target>> = Vec::new();
    for _ in 0..clients {
        let connection = MongoConnection::open(leader).await?;
        let session =
            Session { connection, id: Uuid::new(), txn_number: 0, cluster_time: None, operation_time: None };
        targets
            .push(Arc::new(WireDriver { collection: collection.to_owned(), session: Mutex::new(session) }));
    }
    Ok(targets)
}

struct Session {
    connection: MongoConnection,
    id: Uuid,
    txn_number: i64,
    cluster_time: Option<Bson>,
    operation_time: Option<Bson>,
}

impl Session {
    async fn run(
        &mut self,
        database: &str,
        mut command: Document,
        writes: Option<Sequence<'_>>,
    ) -> anyhow::Result<Document> {
        command.insert("lsid", doc! { "id": self.id });
        if let Some(time) = self.cluster_time.take() {
            command.insert("$clusterTime", time);
        }
        command.insert("$db", database);
        let mut reply = self.connection.run(&command, writes).await?;
        self.cluster_time = reply.remove("$clusterTime");
        self.operation_time = reply.remove("operationTime");
        Ok(reply)
    }

    /// One attempt at a transaction.
    async fn transact(&mut self, collection: &str, amounts: &[(u64, i32)]) -> anyhow::Result<()> {
        self.txn_number += 1;
        if let Err(error) = self.add(collection, amounts).await {
            // Drivers send this although a conflict has ended the transaction, and ignore the refusal.
            let _ = self.end("abortTransaction").await;
            return Err(error);
        }
        self.end("commitTransaction").await
    }

    async fn add(&mut self, collection: &str, amounts: &[(u64, i32)]) -> anyhow::Result<()> {
        for (index, &(key, amount)) in amounts.iter().enumerate() {
            let mut command =
                doc! { "update": collection, "txnNumber": self.txn_number, "autocommit": false };
            if index == 0 {
                command.insert("startTransaction", true);
                // Drivers' sessions are causally consistent by default.
                if let Some(time) = self.operation_time.clone() {
                    command.insert("readConcern", doc! { "afterClusterTime": time });
                }
            }
            let updates = [doc! { "q": { "_id": text(key) }, "u": { "$inc": { "balance": amount } } }];
            let reply = self.run(DATABASE, command, Some(("updates", updates.as_slice()))).await?;
            ensure!(reply.get_i32("n")? == 1, "record {key} does not exist");
        }
        Ok(())
    }

    async fn end(&mut self, name: &str) -> anyhow::Result<()> {
        let durable = doc! { "w": "majority", "j": true };
        let command =
            doc! { name: 1, "txnNumber": self.txn_number, "autocommit": false, "writeConcern": durable };
        let reply = self.run("admin", command, None).await?;
        ensure!(!reply.contains_key("writeConcernError"), "not durable: {reply}");
        Ok(())
    }
}

fn is_transient(error: &anyhow::Error) -> bool {
    error.downcast_ref::<Refusal>().is_some_and(|refusal| refusal.has_label("TransientTransactionError"))
}

struct WireDriver {
    collection: String,
    session: Mutex<Session>,
}

impl WireDriver {
    async fn run(&self, mut command: Document, writes: Option<Sequence<'_>>) -> anyhow::Result<Document> {
        let mut session = self.session.lock().await;
        if writes.is_some() {
            session.txn_number += 1;
            command.insert("txnNumber", session.txn_number);
        }
        session.run(DATABASE, command, writes).await
    }

    async fn write(&self, command: &str, writes: Sequence<'_>) -> anyhow::Result<()> {
        let reply = self.run(doc! { command: &self.collection, "ordered": true }, Some(writes)).await?;
        ensure!(usize::try_from(reply.get_i32("n")?)? == writes.1.len(), "a record was not written: {reply}");
        Ok(())
    }

    async fn find(&self, command: Document) -> anyhow::Result<Vec<Bson>> {
        let mut reply = self.run(command, None).await?;
        let mut cursor = reply.get_document_mut("cursor")?;
        let mut found = std::mem::take(cursor.get_array_mut("firstBatch")?);
        while cursor.get_i64("id")? != 0 {
            let more = doc! { "getMore": cursor.get_i64("id")?, "collection": &self.collection };
            reply = self.run(more, None).await?;
            cursor = reply.get_document_mut("cursor")?;
            found.append(cursor.get_array_mut("nextBatch")?);
        }
        Ok(found)
    }
}

#[async_trait]
impl Target for WireDriver {
    async fn insert(&self, key: u64, value: &[u8]) -> anyhow::Result<()> {
        self.write("insert", ("documents", &[record(key, value)])).await
    }

    async fn insert_many(&self, first: u64, values: &[Vec<u8>]) -> anyhow::Result<()> {
        let records: Vec<Document> = (first..).zip(values).map(|(key, value)| record(key, value)).collect();
        self.write("insert", ("documents", &records)).await
    }

    async fn update(&self, key: u64, value: &[u8]) -> anyhow::Result<()> {
        let update = doc! { "q": { "_id": text(key) }, "u": { "$set": { "v": binary(value) } } };
        self.write("update", ("updates", &[update])).await
    }

    async fn read(&self, key: u64, freshness: Freshness) -> anyhow::Result<Option<usize>> {
        let filter = doc! { "_id": text(key) };
        let mut find = doc! { "find": &self.collection, "filter": filter, "limit": 1, "singleBatch": true };
        // Always named, because MongoDB's default is the other one.
        let level = if freshness == Freshness::Local { "local" } else { "linearizable" };
        find.insert("readConcern", doc! { "level": level });
        Ok(self.find(find).await?.first().and_then(Bson::as_document).map(size))
    }

    async fn scan(&self, key: u64, count: usize) -> anyhow::Result<usize> {
        let filter = doc! { "_id": { "$gte": text(key) } };
        let find = doc! { "find": &self.collection, "filter": filter, "limit": i64::try_from(count)? };
        Ok(self.find(find).await?.len())
    }

    async fn transact(&self, amounts: &[(u64, i32)]) -> anyhow::Result<()> {
        let mut session = self.session.lock().await;
        let began = Instant::now();
        let mut backoff = BASE_BACKOFF;
        loop {
            match session.transact(&self.collection, amounts).await {
                Err(error) if is_transient(&error) && began.elapsed() < RETRY_LIMIT => {}
                result => return result,
            }
            backoff = backoff.mul_f64(BACKOFF_GROWTH).min(LONGEST_BACKOFF);
            let pause = backoff.mul_f64(rand::random::<f64>());
            tokio::time::sleep(pause).await;
        }
    }
}
