//! Retries: short timeouts make the driver retry calls with the same retry token; each increment counts once.

use async_trait::async_trait;
use bson::doc;
use coffer_client::{ClientOptions, Collection, UpdateOptions};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::keys::{Keys, Unique, by_id, cut_short, number, numbers, pair, pause};
use super::{Workload, WorkloadContext};
use crate::checkers::{Checker, for_workload};
use crate::history::{Process, Value};

/// Counters in use at the same time.
const WIDTH: i64 = 2;
/// Operations per counter.
const OPERATIONS: i64 = 200;
/// The workload.
#[derive(Debug)]
pub struct Retries {
    keys: Keys,
    tokens: Unique,
}

impl Default for Retries {
    fn default() -> Self {
        Self { keys: Keys::new(WIDTH, OPERATIONS), tokens: Unique::default() }
    }
}

async fn read(counters: &Collection, process: &mut Process, key: i64) -> bool {
    process.invoke("read", pair(key, Value::Nil));
    match by_id(counters, key).await {
        Ok(found) => {
            let count = match found {
                Some(counter) => [number(&counter, "total"), numbers(&counter, "tokens")],
                None => [Value::Int(0), Value::list([])],
            };
            process.ok(pair(key, Value::list(count)));
            true
        }
        Err(error) => {
            process.failed(&error, false);
            false
        }
    }
}

async fn increment(counters: &Collection, process: &mut Process, key: i64, token: i64) {
    let value = pair(key, Value::Int(token));
    process.invoke("increment", value.clone());
    let update = doc! { "$inc": { "total": 1_i64 }, "$push": { "tokens": token } };
    match counters.update_one(&doc! { "_id": key }, &update, UpdateOptions::upsert()).await {
        Ok(_) => process.ok(value),
        Err(error) => drop(process.failed(&error, true)),
    }
}

fn counters(context: &WorkloadContext) -> Collection {
    context.client.database(&context.database).collection("counters")
}

#[async_trait]
impl Workload for Retries {
    fn name(&self) -> &'static str {
        "retries"
    }

    fn summary(&self) -> &'static str {
        "counters are incremented by calls that are interrupted and retried"
    }

    fn client_options(&self, options: ClientOptions, rng: &mut ChaCha8Rng) -> ClientOptions {
        cut_short(options, rng)
    }

    async fn setup(&self, context: &WorkloadContext) -> anyhow::Result<()> {
        counters(context).create().await?;
        Ok(())
    }

    async fn step(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        let counters = counters(context);
        let key = self.keys.pick(rng);
        if rng.random_range(0..10) == 0 {
            read(&counters, process, key).await;
        } else {
            increment(&counters, process, key, self.tokens.next()).await;
        }
    }

    async fn finish(&self, context: &WorkloadContext, process: &mut Process) {
        let counters = counters(context);
        for key in 0..self.keys.used() {
            while !read(&counters, process, key).await {
                pause().await;
            }
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        for_workload(self.name())
    }
}
