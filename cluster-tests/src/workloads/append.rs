//! Appends to lists: every element is unique, so a read shows which appends happened in which order (Elle,
//! "list-append").

use async_trait::async_trait;
use bson::doc;
use coffer_client::{Collection, Error, UpdateOptions};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::keys::{Keys, Unique, by_id, numbers, pause};
use super::{Workload, WorkloadContext};
use crate::checkers::{Checker, for_workload};
use crate::history::{Process, Value};

/// The collection.
pub(super) const LISTS: &str = "lists";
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

/// A read of a list, or an append to it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Statement {
    pub(super) key: i64,
    /// The element; `None` for a read.
    pub(super) append: Option<i64>,
}

impl Statement {
    /// `[:append k v]` or `[:r k nil]`.
    pub(super) fn invocation(self) -> Value {
        self.with(self.append.map_or(Value::Nil, Value::Int))
    }

    /// Executes it; returns `[:append k v]` or `[:r k [v …]]`.
    pub(super) async fn execute(self, lists: &Collection) -> Result<Value, Error> {
        let Some(element) = self.append else {
            let found = by_id(lists, self.key).await?;
            return Ok(self.with(found.map_or(Value::list([]), |document| numbers(&document, "elements"))));
        };
        let filter = doc! { "_id": self.key };
        let update = doc! { "$push": { "elements": element } };
        lists.update_one(&filter, &update, UpdateOptions::upsert()).await?;
        Ok(self.invocation())
    }

    fn with(self, value: Value) -> Value {
        let operation = if self.append.is_some() { "append" } else { "r" };
        Value::list([Value::keyword(operation), Value::Int(self.key), value])
    }
}

/// Executes and records a statement outside a transaction. Returns whether it was acknowledged.
pub(super) async fn alone(lists: &Collection, process: &mut Process, statement: Statement) -> bool {
    process.invoke("txn", Value::list([statement.invocation()]));
    match statement.execute(lists).await {
        Ok(result) => {
            process.ok(Value::list([result]));
            true
        }
        Err(error) => {
            process.failed(&error, statement.append.is_some());
            false
        }
    }
}

fn lists(context: &WorkloadContext) -> Collection {
    context.client.database(&context.database).collection(LISTS)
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
        let key = self.keys.pick(rng);
        let append = (rng.random_range(0..5) >= 2).then(|| self.elements.next());
        alone(&lists(context), process, Statement { key, append }).await;
    }

    async fn finish(&self, context: &WorkloadContext, process: &mut Process) {
        let lists = lists(context);
        for key in 0..self.keys.used() {
            while !alone(&lists, process, Statement { key, append: None }).await {
                pause().await;
            }
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        for_workload(self.name())
    }
}
