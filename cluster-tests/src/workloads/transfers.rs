//! Transfers between accounts in one document: an update of two fields is atomic, so the total never changes and no
//! account becomes negative (Jepsen, "bank").
//!
//! A document is a bank. Each is abandoned after some hundred transfers, so that few outcomes are unknown at a time,
//! and the balance of each account can be checked.

use async_trait::async_trait;
use bson::{Document, doc};
use coffer_client::{ClientOptions, Collection, Error, UpdateOptions, WriteError};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use tokio::sync::Mutex;

use super::keys::{Keys, by_id, cut_short, number, pause};
use super::{Workload, WorkloadContext};
use crate::checkers::{Checker, for_workload};
use crate::history::{EventKind, Process, Value};

/// Accounts per bank. Bank `b` has those starting at `b * ACCOUNTS`.
pub const ACCOUNTS: i64 = 8;
/// The initial balance.
pub const INITIAL: i64 = 100;
/// The largest transfer: often more than an account has.
const MOST: i64 = 40;

/// Operations on one bank.
const OPERATIONS: i64 = 200;

/// The workload.
#[derive(Debug)]
pub struct Transfers {
    banks: Keys,
    /// The number of banks, from 0.
    opened: Mutex<i64>,
}

impl Default for Transfers {
    fn default() -> Self {
        Self { banks: Keys::new(1, OPERATIONS), opened: Mutex::default() }
    }
}

impl Transfers {
    /// Creates a bank with funded accounts before it is used.
    async fn open(&self, banks: &Collection, bank: i64) -> Result<(), Error> {
        let mut opened = self.opened.lock().await;
        while *opened <= bank {
            let mut document: Document = doc! { "_id": *opened };
            document.extend(accounts(*opened).map(|account| (field(account), INITIAL.into())));
            match banks.insert_one(document).await {
                // An earlier attempt of unknown outcome created it.
                Err(error) if error.code() != Some(WriteError::DUPLICATE_KEY) => return Err(error),
                _ => *opened += 1,
            }
        }
        Ok(())
    }
}

/// The accounts of a bank.
pub(super) fn accounts(bank: i64) -> std::ops::Range<i64> {
    bank * ACCOUNTS..(bank + 1) * ACCOUNTS
}

/// The field of an account.
fn field(account: i64) -> String {
    format!("account-{account}")
}

async fn read(banks: &Collection, process: &mut Process, bank: i64) -> bool {
    process.invoke("read", Value::Int(bank));
    match by_id(banks, bank).await {
        Ok(found) => {
            // A missing bank has no accounts, which the checker reports.
            let balances = found.iter().flat_map(|document| {
                accounts(bank).map(|account| (Value::Int(account), number(document, &field(account))))
            });
            process.ok(Value::map(balances));
            true
        }
        Err(error) => {
            process.failed(&error, false);
            false
        }
    }
}

/// An amount to move between two accounts of a bank.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transfer {
    pub(super) from: i64,
    pub(super) to: i64,
    pub(super) amount: i64,
}

impl Transfer {
    pub(super) fn random(bank: i64, rng: &mut ChaCha8Rng) -> Self {
        let from = rng.random_range(0..ACCOUNTS);
        let to = (from + rng.random_range(1..ACCOUNTS)) % ACCOUNTS;
        let first = bank * ACCOUNTS;
        Self { from: first + from, to: first + to, amount: rng.random_range(1..=MOST) }
    }

    /// Its value in a history.
    pub(super) fn value(self) -> Value {
        let fields = [("amount", self.amount), ("from", self.from), ("to", self.to)];
        Value::map(fields.map(|(name, number)| (Value::keyword(name), Value::Int(number))))
    }
}

async fn transfer(banks: &Collection, process: &mut Process, transfer: Transfer) {
    let Transfer { from, to, amount } = transfer;
    process.invoke("transfer", transfer.value());
    let filter = doc! { "_id": from.div_euclid(ACCOUNTS), field(from): { "$gte": amount } };
    let update = doc! { "$inc": { field(from): -amount, field(to): amount } };
    match banks.update_one(&filter, &update, UpdateOptions::default()).await {
        Ok(result) if result.matched == 0 => process.end(EventKind::Fail, "insufficient"),
        Ok(_) => process.ok(transfer.value()),
        Err(error) => drop(process.failed(&error, true)),
    }
}

fn banks(context: &WorkloadContext) -> Collection {
    context.client.database(&context.database).collection("bank")
}

#[async_trait]
impl Workload for Transfers {
    fn name(&self) -> &'static str {
        "transfers"
    }

    fn summary(&self) -> &'static str {
        "money is transferred between accounts in one document"
    }

    /// Every other client has short timeouts, so that its calls are retried: a transfer that takes effect twice doesn't
    /// change the total.
    fn client_options(&self, options: ClientOptions, rng: &mut ChaCha8Rng) -> ClientOptions {
        if rng.get_stream().is_multiple_of(2) { cut_short(options, rng) } else { options }
    }

    async fn setup(&self, context: &WorkloadContext) -> anyhow::Result<()> {
        Ok(self.open(&banks(context), 0).await?)
    }

    async fn step(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        let banks = banks(context);
        let bank = self.banks.pick(rng);
        if self.open(&banks, bank).await.is_err() {
            // The next step retries.
            return;
        }
        if rng.random_range(0..4) == 0 {
            read(&banks, process, bank).await;
            return;
        }
        transfer(&banks, process, Transfer::random(bank, rng)).await;
    }

    async fn finish(&self, context: &WorkloadContext, process: &mut Process) {
        let banks = banks(context);
        let opened = *self.opened.lock().await;
        for bank in 0..opened {
            while !read(&banks, process, bank).await {
                pause().await;
            }
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        for_workload(self.name())
    }
}
