//! The banks of [`super::transfers`] with a document per account, in several databases: transfers and reads are
//! transactions with snapshot isolation.

use async_trait::async_trait;
use bson::doc;
use coffer_client::{Collection, Error, FindOptions, Isolation, Transaction, UpdateOptions, WriteError};
use futures::TryStreamExt as _;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use tokio::sync::Mutex;

use super::keys::{Keys, number, pause};
use super::transactions::{DATABASES, create, database, transact};
use super::transfers::{ACCOUNTS, INITIAL, Transfer, accounts};
use super::{Workload, WorkloadContext};
use crate::checkers::{Checker, for_workload};
use crate::history::{EventKind, Process, Value};

const COLLECTION: &str = "accounts";

/// Operations on one bank: few, because a transaction whose abort is lost keeps its locks for a minute.
const OPERATIONS: i64 = 100;

/// The workload.
#[derive(Debug)]
pub struct TxnTransfers {
    banks: Keys,
    /// The number of accounts, from 0.
    opened: Mutex<i64>,
}

impl Default for TxnTransfers {
    fn default() -> Self {
        Self { banks: Keys::new(1, OPERATIONS), opened: Mutex::default() }
    }
}

impl TxnTransfers {
    /// Creates the funded accounts of a bank before it is used.
    async fn open(&self, context: &WorkloadContext, bank: i64) -> Result<(), Error> {
        let mut opened = self.opened.lock().await;
        while *opened < accounts(bank).end {
            let collection = context.client.database(database(context, *opened)).collection(COLLECTION);
            match collection.insert_one(doc! { "_id": *opened, "balance": INITIAL }).await {
                // An earlier attempt of unknown outcome created it.
                Err(error) if error.code() != Some(WriteError::DUPLICATE_KEY) => return Err(error),
                _ => *opened += 1,
            }
        }
        Ok(())
    }
}

/// The collection with `account`.
fn collection(context: &WorkloadContext, transaction: &Transaction, account: i64) -> Collection {
    transaction.database(database(context, account)).collection(COLLECTION)
}

async fn read(context: &WorkloadContext, process: &mut Process, bank: i64) -> bool {
    process.invoke("read", Value::Int(bank));
    let committed = transact(context, process, Isolation::Snapshot, |transaction| async move {
        let filter = doc! { "_id": { "$gte": accounts(bank).start, "$lt": accounts(bank).end } };
        let mut balances = Vec::new();
        for id in 0..DATABASES {
            let collection = collection(context, &transaction, id);
            let mut cursor = collection.find(&filter, FindOptions::default()).await?;
            while let Some(account) = cursor.try_next().await? {
                balances.push((number(&account, "_id"), number(&account, "balance")));
            }
        }
        Ok(balances)
    });
    let Some(balances) = committed.await else { return false };
    process.ok(Value::map(balances));
    true
}

async fn transfer(context: &WorkloadContext, process: &mut Process, transfer: Transfer) {
    let Transfer { from, to, amount } = transfer;
    process.invoke("transfer", transfer.value());
    let committed = transact(context, process, Isolation::Snapshot, |transaction| async move {
        let source = collection(context, &transaction, from);
        let target = collection(context, &transaction, to);
        let filter = doc! { "_id": from, "balance": { "$gte": amount } };
        let update = doc! { "$inc": { "balance": -amount } };
        if source.update_one(&filter, &update, UpdateOptions::default()).await?.matched == 0 {
            return Ok(false);
        }
        let filter = doc! { "_id": to };
        let update = doc! { "$inc": { "balance": amount } };
        target.update_one(&filter, &update, UpdateOptions::default()).await?;
        Ok(true)
    });
    match committed.await {
        Some(true) => process.ok(transfer.value()),
        Some(false) => process.end(EventKind::Fail, "insufficient"),
        None => {}
    }
}

#[async_trait]
impl Workload for TxnTransfers {
    fn name(&self) -> &'static str {
        "txn-transfers"
    }

    fn summary(&self) -> &'static str {
        "transactions transfer money between accounts in three databases"
    }

    async fn setup(&self, context: &WorkloadContext) -> anyhow::Result<()> {
        create(context, COLLECTION).await?;
        Ok(self.open(context, 0).await?)
    }

    async fn step(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        let bank = self.banks.pick(rng);
        if self.open(context, bank).await.is_err() {
            // The next step retries.
            return;
        }
        if rng.random_range(0..4) == 0 {
            read(context, process, bank).await;
        } else {
            transfer(context, process, Transfer::random(bank, rng)).await;
        }
    }

    async fn finish(&self, context: &WorkloadContext, process: &mut Process) {
        let opened = *self.opened.lock().await;
        for bank in 0..opened / ACCOUNTS {
            while !read(context, process, bank).await {
                pause().await;
            }
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        for_workload(self.name())
    }
}
