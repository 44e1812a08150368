//! Transactions that read and append to lists in several databases (Elle, "list-append").

use async_trait::async_trait;
use coffer_client::{Collection, Isolation};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::append::{LISTS, Statement, alone};
use super::keys::{Keys, Unique, pause};
use super::transactions::{DATABASES, create, database, transact};
use super::{Workload, WorkloadContext};
use crate::checkers::{Checker, for_workload};
use crate::history::{Process, Value};

/// Lists in use at the same time: few enough for conflicts, and enough that most transactions commit.
const WIDTH: i64 = 2 * DATABASES;
/// Statements per list: few, because a transaction whose abort is lost keeps its locks for a minute.
const OPERATIONS: i64 = 24;
/// Statements per transaction.
const STATEMENTS: std::ops::RangeInclusive<usize> = 2..=4;

/// The workload.
#[derive(Debug)]
pub struct TxnAppend {
    isolation: Isolation,
    keys: Keys,
    elements: Unique,
}

impl TxnAppend {
    /// The workload whose transactions have this isolation.
    pub fn new(isolation: Isolation) -> Self {
        Self { isolation, keys: Keys::new(WIDTH, OPERATIONS), elements: Unique::default() }
    }

    fn statement(&self, rng: &mut ChaCha8Rng) -> Statement {
        Statement { key: self.keys.pick(rng), append: rng.random_bool(0.5).then(|| self.elements.next()) }
    }
}

/// The collection of `key`, outside transactions.
fn lists(context: &WorkloadContext, key: i64) -> Collection {
    context.client.database(database(context, key)).collection(LISTS)
}

#[async_trait]
impl Workload for TxnAppend {
    fn name(&self) -> &'static str {
        match self.isolation {
            Isolation::Snapshot => "txn-snapshot",
            Isolation::Serializable => "txn-serializable",
        }
    }

    fn summary(&self) -> &'static str {
        match self.isolation {
            Isolation::Snapshot => "transactions read and append to lists in three databases",
            Isolation::Serializable => {
                "serializable transactions read and append to lists in three databases"
            }
        }
    }

    async fn setup(&self, context: &WorkloadContext) -> anyhow::Result<()> {
        Ok(create(context, LISTS).await?)
    }

    async fn step(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        // Plain writes wait for the locks of transactions, and abort those with older snapshots.
        if rng.random_ratio(1, 5) {
            let statement = self.statement(rng);
            alone(&lists(context, statement.key), process, statement).await;
            return;
        }
        let statements: Vec<_> = (0..rng.random_range(STATEMENTS)).map(|_| self.statement(rng)).collect();
        process.invoke("txn", Value::list(statements.iter().map(|statement| statement.invocation())));
        let committed = transact(context, process, self.isolation, |transaction| async move {
            let mut results = Vec::new();
            for statement in statements {
                let lists = transaction.database(database(context, statement.key)).collection(LISTS);
                results.push(statement.execute(&lists).await?);
            }
            Ok(results)
        });
        if let Some(results) = committed.await {
            process.ok(Value::List(results));
        }
    }

    async fn finish(&self, context: &WorkloadContext, process: &mut Process) {
        for key in 0..self.keys.used() {
            while !alone(&lists(context, key), process, Statement { key, append: None }).await {
                pause().await;
            }
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        for_workload(self.name())
    }
}
