//! Appends to lists: every element is unique, so a read shows which appends happened in which order (Elle,
//! "list-append").

use async_trait::async_trait;
use bson::doc;
use coffer_client::{Collection, UpdateOptions};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::keys::{Keys, Unique, by_id, numbers, pause};
use super::{Workload, WorkloadContext};
use crate::checkers::{Checker, for_workload};
use crate::history::{Process, Value};

/// Lists in use at the same time.
const WIDTH: i64 = 4;
/// Operations per list, so that reads stay small.
const OPERATIONS: i64 = 160;

/// The workload.
#[derive(Debug)]
pub struct Append {
    keys: Keys,
    elements: Unique,
}

impl Default for Append {
    fn default() -> Self {
        Self { keys: Keys::new(WIDTH, OPERATIONS), elements: Unique::default() }
    }
}

/// A transaction of one operation, `[[:append k v]]` or `[[:r k v]]`.
fn transaction(operation: &str, key: i64, value: Value) -> Value {
    Value::list([Value::list([Value::keyword(operation), Value::Int(key), value])])
}

async fn read(lists: &Collection, process: &mut Process, key: i64) -> bool {
    process.invoke("txn", transaction("r", key, Value::Nil));
    match by_id(lists, key).await {
        Ok(found) => {
            let list = found.map_or(Value::list([]), |document| numbers(&document, "elements"));
            process.ok(transaction("r", key, list));
            true
        }
        Err(error) => {
            process.failed(&error, false);
            false
        }
    }
}

async fn append(lists: &Collection, process: &mut Process, key: i64, element: i64) {
    let value = transaction("append", key, Value::Int(element));
    process.invoke("txn", value.clone());
    let (filter, update) = (doc! { "_id": key }, doc! { "$push": { "elements": element } });
    match lists.update_one(&filter, &update, UpdateOptions::upsert()).await {
        Ok(_) => process.ok(value),
        Err(error) => drop(process.failed(&error, true)),
    }
}

fn lists(context: &WorkloadContext) -> Collection {
    context.client.database(&context.database).collection("lists")
}

#[async_trait]
impl Workload for Append {
    fn name(&self) -> &'static str {
        "append"
    }

    fn summary(&self) -> &'static str {
        "unique elements are appended to lists, which are read"
    }

    async fn setup(&self, context: &WorkloadContext) -> anyhow::Result<()> {
        lists(context).create().await?;
        Ok(())
    }

    async fn step(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        let (lists, key) = (lists(context), self.keys.pick(rng));
        if rng.random_range(0..5) < 2 {
            read(&lists, process, key).await;
        } else {
            append(&lists, process, key, self.elements.next()).await;
        }
    }

    async fn finish(&self, context: &WorkloadContext, process: &mut Process) {
        let lists = lists(context);
        for key in 0..self.keys.used() {
            while !read(&lists, process, key).await {
                pause().await;
            }
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        for_workload(self.name())
    }
}
