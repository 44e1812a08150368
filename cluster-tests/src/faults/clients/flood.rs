//! A client sends more requests than the replica set can handle.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bson::doc;
use coffer_client::{Client, CountOptions, Error, UpdateOptions};
use rand_chacha::ChaCha8Rng;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{DATABASE, DOCUMENTS, target, things};
use crate::faults::{ClusterUnderTest, Fault, Injection};

/// Concurrent calls.
const CALLS: i64 = 200;

/// Pause after a failed call: immediate failures must not use up the machine's processors.
const PAUSE: Duration = Duration::from_millis(5);

/// A client continuously sends calls, whatever the answers: queries without an index, and writes.
#[derive(Debug)]
pub struct ClientFlood {
    name: &'static str,
    summary: &'static str,
    /// The timeout, after which it gives up on the call and sends the next one.
    time_limit: Duration,
    tasks: JoinSet<()>,
    calls: Arc<AtomicU64>,
}

impl ClientFlood {
    fn new(name: &'static str, summary: &'static str, time_limit: Duration) -> Self {
        Self { name, summary, time_limit, tasks: JoinSet::new(), calls: Arc::default() }
    }

    /// A client that reads all answers.
    pub fn with_long_timeout() -> Self {
        let summary = "a client has 200 calls in progress at all times: queries without an index, and writes";
        Self::new("client-flood", summary, Duration::from_secs(60))
    }

    /// One with too short a timeout: members finish abandoned calls, or cancel them.
    pub fn with_short_timeout() -> Self {
        let summary = "a client has 200 calls in progress at all times, and cancels each after 3 ms";
        Self::new("client-impatient", summary, Duration::from_millis(3))
    }
}

/// The same documents each time: the data must not grow.
async fn call(client: &Client, number: i64) -> Result<(), Error> {
    if number % 4 == 0 {
        let flood = client.database(DATABASE).collection("flood");
        let update = doc! { "$inc": { "writes": 1 } };
        return flood.update_one(&doc! { "_id": number }, &update, UpdateOptions::upsert()).await.map(drop);
    }
    let filter = doc! { "pad": { "$regex": "y$" }, "_id": { "$gte": number % DOCUMENTS } };
    things(client).count(&filter, CountOptions::default()).await.map(drop)
}

#[async_trait]
impl Fault for ClientFlood {
    fn name(&self) -> &'static str {
        self.name
    }

    fn summary(&self) -> &'static str {
        self.summary
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(500)..=Duration::from_secs(3)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        _: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if let Err(injection) = target(field).await {
            return Ok(injection);
        }
        let client = field.cluster.client()?;
        for number in 0..CALLS {
            let client = client.clone();
            let calls = Arc::clone(&self.calls);
            let time_limit = self.time_limit;
            self.tasks.spawn(async move {
                loop {
                    if matches!(timeout(time_limit, call(&client, number)).await, Ok(Err(_))) {
                        sleep(PAUSE).await;
                    }
                    calls.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        Ok(Injection::Installed(self.summary.to_owned()))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        self.tasks.shutdown().await;
        tracing::info!(calls = self.calls.swap(0, Ordering::Relaxed), "{} has ended", self.name);
        field.release(self.name);
        Ok(())
    }
}
