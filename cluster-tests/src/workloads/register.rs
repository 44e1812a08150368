//! Registers: one document per key, with reads, writes, and compare-and-set.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use bson::doc;
use coffer_client::{ClientOptions, Collection, UpdateOptions};
use parking_lot::Mutex;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::keys::{Keys, Unique, by_id, number, pair, pause};
use super::{Workload, WorkloadContext};
use crate::checkers::{Checker, for_workload};
use crate::history::{EventKind, Process, Value};

/// Keys in use at the same time: few, so that clients conflict.
const WIDTH: i64 = 3;
/// Operations per key, which limits the checker's search.
const OPERATIONS: i64 = 120;

/// One in this many clients only reads.
const READERS: u64 = 3;

/// When a client with a short timeout retries: long compared with an answer, short compared with an election.
const SHORT_TIMEOUT: Duration = Duration::from_millis(200);

/// The workload.
#[derive(Debug)]
pub struct Register {
    keys: Keys,
    values: Unique,
    /// The last values read from the keys in use, as likely arguments for compare-and-set.
    seen: Mutex<BTreeMap<i64, i64>>,
}

impl Default for Register {
    fn default() -> Self {
        Self { keys: Keys::new(WIDTH, OPERATIONS), values: Unique::default(), seen: Mutex::default() }
    }
}

impl Register {
    fn see(&self, key: i64, value: i64) {
        let mut seen = self.seen.lock();
        seen.insert(key, value);
        while seen.len() > 4 * usize::try_from(WIDTH).unwrap_or_default() {
            seen.pop_first();
        }
    }

    async fn read(&self, registers: &Collection, process: &mut Process, key: i64) -> bool {
        process.invoke("read", pair(key, Value::Nil));
        match by_id(registers, key).await {
            Ok(found) => {
                let value = found.map_or(Value::Nil, |document| number(&document, "value"));
                if let Value::Int(value) = value {
                    self.see(key, value);
                }
                process.ok(pair(key, value));
                true
            }
            Err(error) => {
                process.failed(&error, false);
                false
            }
        }
    }

    async fn write(&self, registers: &Collection, process: &mut Process, key: i64) {
        let value = self.values.next();
        process.invoke("write", pair(key, Value::Int(value)));
        let filter = doc! { "_id": key };
        let update = doc! { "$set": { "value": value } };
        match registers.update_one(&filter, &update, UpdateOptions::upsert()).await {
            Ok(_) => {
                process.ok(pair(key, Value::Int(value)));
                self.see(key, value);
            }
            Err(error) => drop(process.failed(&error, true)),
        }
    }

    async fn compare_and_set(&self, registers: &Collection, process: &mut Process, key: i64, old: i64) {
        let new = self.values.next();
        let value = pair(key, Value::list([Value::Int(old), Value::Int(new)]));
        process.invoke("cas", value.clone());
        let filter = doc! { "_id": key, "value": old };
        let update = doc! { "$set": { "value": new } };
        match registers.update_one(&filter, &update, UpdateOptions::default()).await {
            Ok(result) if result.matched == 0 => process.end(EventKind::Fail, "mismatch"),
            Ok(_) => {
                process.ok(value);
                self.see(key, new);
            }
            Err(error) => drop(process.failed(&error, true)),
        }
    }
}

fn registers(context: &WorkloadContext) -> Collection {
    context.client.database(&context.database).collection("registers")
}

#[async_trait]
impl Workload for Register {
    fn name(&self) -> &'static str {
        "register"
    }

    fn summary(&self) -> &'static str {
        "registers with reads, writes and compare-and-sets"
    }

    /// Half of the clients have a short timeout: if a leader is isolated, they soon find the next one.
    fn client_options(&self, options: ClientOptions, rng: &mut ChaCha8Rng) -> ClientOptions {
        let first_try = rng.random_bool(0.5).then_some(SHORT_TIMEOUT);
        ClientOptions { first_try, ..options }
    }

    async fn setup(&self, context: &WorkloadContext) -> anyhow::Result<()> {
        registers(context).create().await?;
        Ok(())
    }

    async fn step(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        let registers = registers(context);
        let key = self.keys.pick(rng);
        let choice = rng.random_range(0..10);
        let seen = self.seen.lock().get(&key).copied();
        match (choice, seen) {
            // The others stay connected to a leader that was deposed without noticing, which writers must leave.
            _ if rng.get_stream() % READERS == READERS - 1 => drop(self.read(&registers, process, key).await),
            (0..4, _) => drop(self.read(&registers, process, key).await),
            (4..7, Some(seen)) => self.compare_and_set(&registers, process, key, seen).await,
            _ => self.write(&registers, process, key).await,
        }
    }

    async fn finish(&self, context: &WorkloadContext, process: &mut Process) {
        let registers = registers(context);
        for key in 0..self.keys.used() {
            while !self.read(&registers, process, key).await {
                pause().await;
            }
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        for_workload(self.name())
    }
}
