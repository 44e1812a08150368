//! Pairs of overlapping transactions, of which each finds no match of a query and inserts one that the other would have
//! found. Each round has new collections, so that an index gets its first key, array or polygon.

mod case;
mod read;

use async_trait::async_trait;
use bson::doc;
use coffer_client::{Error, Isolation, Transaction};
use futures::future::join;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use self::case::Case;
use self::read::{ANCHOR, Read};
use super::keys::pause;
use super::scratch::Scratch;
use super::transactions::{begin, commit, or_abort};
use super::{Workload, WorkloadContext};
use crate::checkers::{Checker, for_workload};
use crate::history::{Process, Value};

/// Rounds between two drops of their collections: so many that clients seldom drop the same ones.
const DROP_EVERY: i64 = 8;

/// The workload.
#[derive(Debug)]
pub struct Predicates {
    isolation: Isolation,
    scratch: Scratch,
}

impl Predicates {
    /// The workload whose transactions have this isolation. Only a serializable one passes its checker.
    pub fn new(isolation: Isolation) -> Self {
        Self { isolation, scratch: Scratch::default() }
    }

    /// The steps after which all combinations of index, read, contents and layout have occurred.
    pub fn combinations() -> u64 {
        Case::count() as u64
    }

    /// Plays the next round. Returns whether its result was read.
    async fn round(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) -> bool {
        let case = Case::of(self.scratch.begin());
        let database = context.client.database(&context.database);
        let mut is_read = false;
        if case.create(&database).await.is_ok() {
            self.race(context, process, case, rng).await;
            is_read = count(context, process, case).await;
        }
        self.scratch.end(case.round);
        if case.round % DROP_EVERY == DROP_EVERY - 1 {
            // A later round drops what is left.
            let _ = self.scratch.drop_ended(&database).await;
        }
        is_read
    }

    async fn race(&self, context: &WorkloadContext, process: &mut Process, case: Case, rng: &mut ChaCha8Rng) {
        let mut rival = process.sibling();
        let first = Claim { context, case, side: 0 };
        let second = Claim { context, case, side: 1 };
        process.invoke("claim", case.value());
        let Some(one) = begin(context, process, self.isolation).await else { return };
        rival.invoke("claim", case.value());
        let other = begin(context, &mut rival, self.isolation).await;
        let one = first.make(Some(one), process).await;
        if rng.random_ratio(1, 3) {
            // The second reads its snapshot when that is already outdated.
            first.commit(one, process).await;
            let other = second.make(other, &mut rival).await;
            return second.commit(other, &mut rival).await;
        }
        let other = second.make(other, &mut rival).await;
        if rng.random() {
            join(first.commit(one, process), second.commit(other, &mut rival)).await;
        } else {
            first.commit(one, process).await;
            second.commit(other, &mut rival).await;
        }
    }
}

/// One transaction of a round. Its methods do nothing without an open transaction.
#[derive(Clone, Copy)]
struct Claim<'a> {
    context: &'a WorkloadContext,
    case: Case,
    side: usize,
}

impl Claim<'_> {
    /// Runs its statements, and returns the transaction if it is still open.
    async fn make(self, open: Option<Transaction>, process: &mut Process) -> Option<Transaction> {
        let transaction = open?;
        let result = self.statements(&transaction).await;
        or_abort(&transaction, process, result).await.map(|()| transaction)
    }

    async fn statements(self, transaction: &Transaction) -> Result<(), Error> {
        let Self { context, case, side } = self;
        let database = transaction.database(&context.database);
        let rival = 1 - side;
        if case.read.run(&database, &case.collection(side), case.index, case.document(rival)).await? > 0 {
            return Err(Error::Invalid("the rival's document is there".into()));
        }
        database.collection(case.collection(rival)).insert_one(case.document(side).clone()).await.map(drop)
    }

    async fn commit(self, open: Option<Transaction>, process: &mut Process) {
        if let Some(transaction) = open
            && commit(&transaction, process).await
        {
            process.ok(self.case.value());
        }
    }
}

/// Counts the matches in all collections of a round. Returns whether that succeeded.
async fn count(context: &WorkloadContext, process: &mut Process, case: Case) -> bool {
    let database = context.client.database(&context.database);
    let mut matches = 0;
    process.invoke("read", Value::ints([case.round]));
    for collection in case.collections() {
        match Read::Find.run(&database, &collection, case.index, case.document(0)).await {
            Ok(found) => matches += found,
            Err(error) => {
                process.failed(&error, false);
                return false;
            }
        }
    }
    process.ok(Value::ints([case.round, matches]));
    true
}

#[async_trait]
impl Workload for Predicates {
    fn name(&self) -> &'static str {
        "txn-predicates"
    }

    fn summary(&self) -> &'static str {
        "serializable transactions insert what another has not found, with each kind of index and read"
    }

    async fn setup(&self, context: &WorkloadContext) -> anyhow::Result<()> {
        context.client.database(&context.database).collection(ANCHOR).insert_one(doc! { "_id": 0 }).await?;
        Ok(())
    }

    async fn step(&self, context: &WorkloadContext, process: &mut Process, rng: &mut ChaCha8Rng) {
        self.round(context, process, rng).await;
    }

    async fn finish(&self, context: &WorkloadContext, process: &mut Process) {
        let mut rng = ChaCha8Rng::seed_from_u64(process.id());
        while !self.round(context, process, &mut rng).await {
            pause().await;
        }
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        for_workload(self.name())
    }
}
