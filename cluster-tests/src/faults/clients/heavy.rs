//! Clients send legal requests that need much memory or processor time, thirty at once.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use bson::{Document, RawArrayBuf, RawDocumentBuf, rawdoc};
use coffer_tls::Stream;
use rand_chacha::ChaCha8Rng;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::{DATABASE, target};
use crate::faults::{ClusterUnderTest, Fault, Injection};
use crate::mongo_connection::{MongoConnection, raw_message};

pub(super) const AT_ONCE: usize = 30;

/// The `maxTimeMS` of each request.
const DEADLINE_MS: i32 = 10_000;

/// How long storing the data may take. Other faults can be active.
pub(super) const FILLING: Duration = Duration::from_secs(60);

/// The collection `rows` has this many batches of documents of a kilobyte: 160 MB.
const BATCHES: i32 = 40;
const BATCH: i32 = 4_000;

/// What the clients ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heavy {
    /// A filter on a document with 500,000 subdocuments.
    LargeDocument,
    /// `$in` with a million integers.
    LargeIn,
    /// `$group` over 160 MB.
    Group,
    /// A sort of 160 MB.
    Sort,
    /// A pipeline of 45 MB.
    LargePipeline,
    /// A `let` that takes long to evaluate.
    SlowLet,
}

impl Heavy {
    /// All of them.
    pub const ALL: [Self; 6] =
        [Self::LargeDocument, Self::LargeIn, Self::Group, Self::Sort, Self::LargePipeline, Self::SlowLet];

    pub(super) fn command(self) -> RawDocumentBuf {
        let aggregate = |collection: &str, pipeline: RawArrayBuf| {
            rawdoc! { "aggregate": collection, "pipeline": pipeline, "cursor": {}, "allowDiskUse": true }
        };
        let mut command = match self {
            Self::LargeDocument => {
                rawdoc! { "find": "wide", "filter": { "items.n": 499_999 }, "limit": 1, "singleBatch": true }
            }
            Self::LargeIn => {
                rawdoc! { "count": "things", "query": { "_id": { "$in": integers(1_000_000) } } }
            }
            Self::Group => {
                let group = rawdoc! { "$group": { "_id": "$key", "texts": { "$push": "$text" } } };
                let sizes = rawdoc! { "$group": { "_id": null, "n": { "$sum": { "$size": "$texts" } } } };
                aggregate("rows", [group, sizes].into_iter().collect())
            }
            Self::Sort => {
                let stages = [rawdoc! { "$sort": { "key": 1 } }, rawdoc! { "$skip": BATCHES * BATCH - 1 }];
                aggregate("rows", stages.into_iter().collect())
            }
            Self::LargePipeline => {
                let stage = rawdoc! { "$match": { "n": { "$in": integers(1_240_000) } } };
                aggregate("things", std::iter::repeat_n(stage, 3).collect())
            }
            Self::SlowLet => {
                let sum = |value: RawDocumentBuf| {
                    let step = rawdoc! { "$add": ["$$value", value] };
                    rawdoc! { "$reduce": { "input": { "$range": [0, 1_000] }, "initialValue": 0, "in": step } }
                };
                let variables = rawdoc! { "n": sum(sum(rawdoc! { "$abs": "$$this" })) };
                rawdoc! { "find": "things", "filter": { "_id": -1 }, "let": variables }
            }
        };
        command.append(bson::raw::cstr!("maxTimeMS"), DEADLINE_MS);
        command.append(bson::raw::cstr!("$db"), DATABASE);
        command
    }

    /// Stores the data that the command reads, unless it is there.
    pub(super) async fn fill(self, connection: &mut MongoConnection<impl Stream>) -> anyhow::Result<()> {
        match self {
            Self::LargeDocument => {
                let items: RawArrayBuf = (0..500_000).map(|n| rawdoc! { "n": n }).collect();
                let wide = || [rawdoc! { "_id": 0, "items": items }].into_iter().collect();
                insert(connection, "wide", 0, wide).await
            }
            Self::Group | Self::Sort => {
                let text = "x".repeat(1_000);
                let row = |id: i32| rawdoc! { "_id": id, "key": id * 7_919 % 40_009, "text": text.as_str() };
                for first in (0..BATCHES).map(|batch| batch * BATCH) {
                    let last = first + BATCH - 1;
                    insert(connection, "rows", last, || (first..=last).map(row).collect()).await?;
                }
                Ok(())
            }
            Self::LargeIn | Self::LargePipeline | Self::SlowLet => Ok(()),
        }
    }
}

fn integers(count: i32) -> RawArrayBuf {
    (0..count).collect()
}

/// Inserts `documents`, unless the one with the `_id` `last` is there.
async fn insert(
    connection: &mut MongoConnection<impl Stream>,
    collection: &str,
    last: i32,
    documents: impl FnOnce() -> RawArrayBuf,
) -> anyhow::Result<()> {
    let count = bson::doc! { "count": collection, "query": { "_id": last }, "$db": DATABASE };
    if connection.run(&count, None).await?.get_i32("n")? == 0 {
        let insert =
            rawdoc! { "insert": collection, "documents": documents(), "ordered": false, "$db": DATABASE };
        let reply = connection.exchange(&raw_message(1, &insert)?).await?;
        anyhow::ensure!(reply.get_f64("ok")? == 1.0, "refused: {reply}");
    }
    Ok(())
}

/// Thirty clients send the same [`Heavy`] request to the leader.
#[derive(Debug)]
pub struct ClientHeavy {
    request: Heavy,
    calls: JoinSet<anyhow::Result<Option<Document>>>,
}

impl ClientHeavy {
    /// A fault that sends `request`.
    pub fn new(request: Heavy) -> Self {
        Self { request, calls: JoinSet::new() }
    }

    /// Waits for all replies, and returns those that are errors.
    ///
    /// # Errors
    /// If a connection broke.
    pub async fn refusals(&mut self) -> anyhow::Result<Vec<Document>> {
        let mut refusals = Vec::new();
        while let Some(reply) = self.calls.join_next().await {
            refusals.extend(reply??);
        }
        Ok(refusals)
    }

    async fn start(&mut self, address: &str) -> anyhow::Result<()> {
        let filling = async { self.request.fill(&mut MongoConnection::open(address).await?).await };
        timeout(FILLING, filling).await.context("storing the data")??;
        let message: Arc<[u8]> = raw_message(1, &self.request.command())?.into();
        for _ in 0..AT_ONCE {
            let address = address.to_owned();
            let message = Arc::clone(&message);
            self.calls.spawn(async move {
                let reply = MongoConnection::open(&address).await?.exchange_raw(&message).await?;
                let is_refusal = reply.get_f64("ok")? != 1.0;
                Ok(is_refusal.then(|| Document::try_from(&*reply)).transpose()?)
            });
        }
        Ok(())
    }
}

#[async_trait]
impl Fault for ClientHeavy {
    fn name(&self) -> &'static str {
        match self.request {
            Heavy::LargeDocument => "client-large-document",
            Heavy::LargeIn => "client-large-in",
            Heavy::Group => "client-group",
            Heavy::Sort => "client-sort",
            Heavy::LargePipeline => "client-large-pipeline",
            Heavy::SlowLet => "client-slow-let",
        }
    }

    fn summary(&self) -> &'static str {
        match self.request {
            Heavy::LargeDocument => "30 clients filter a document with 500,000 subdocuments",
            Heavy::LargeIn => "30 clients send $in with a million integers",
            Heavy::Group => "30 clients group 160 MB",
            Heavy::Sort => "30 clients sort 160 MB",
            Heavy::LargePipeline => "30 clients send a pipeline of 45 MB",
            Heavy::SlowLet => "30 clients send a `let` of a million steps",
        }
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_secs(2)..=Duration::from_secs(6)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        _: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let (member, address) = match target(field).await {
            Ok(target) => target,
            Err(injection) => return Ok(injection),
        };
        Ok(match self.start(&address).await {
            Ok(()) => Injection::Installed(format!("{}, on member {member}", self.summary())),
            Err(error) => Injection::Skipped(format!("member {member}: {error:#}")),
        })
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        self.calls.shutdown().await;
        field.release(self.name());
        Ok(())
    }
}
