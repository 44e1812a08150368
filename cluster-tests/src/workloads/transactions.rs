//! The shared parts of workloads with transactions: their databases, and what a failure means.

use coffer_client::{Error, ErrorKind, Isolation, Transaction};

use super::WorkloadContext;
use crate::history::{EventKind, Process, reason_of};

/// Databases per workload: with three, a commit has a section that is neither its first nor its last.
pub(super) const DATABASES: i64 = 3;

/// The name of the database with the document `id`.
pub(super) fn database(context: &WorkloadContext, id: i64) -> String {
    format!("{}-{}", context.database, id % DATABASES)
}

/// Creates a collection in each database beforehand: transactions that create the same one conflict.
pub(super) async fn create(context: &WorkloadContext, collection: &str) -> Result<(), Error> {
    for id in 0..DATABASES {
        context.client.database(database(context, id)).collection(collection).create().await?;
    }
    Ok(())
}

/// Runs `statements` in a transaction, once, and commits it. If that fails, ends the open operation of `process`.
pub(super) async fn transact<T, F: Future<Output = Result<T, Error>>>(
    context: &WorkloadContext,
    process: &mut Process,
    isolation: Isolation,
    statements: impl FnOnce(Transaction) -> F,
) -> Option<T> {
    let transaction = begin(context, process, isolation).await?;
    let result = or_abort(&transaction, process, statements(transaction.clone()).await).await?;
    commit(&transaction, process).await.then_some(result)
}

/// Begins a transaction, or ends the open operation of `process`.
pub(super) async fn begin(
    context: &WorkloadContext,
    process: &mut Process,
    isolation: Isolation,
) -> Option<Transaction> {
    context.client.begin_transaction(isolation).await.inspect_err(|error| aborted(process, error)).ok()
}

/// The result of statements. After an error, aborts their transaction and ends the open operation of `process`.
pub(super) async fn or_abort<T>(
    transaction: &Transaction,
    process: &mut Process,
    result: Result<T, Error>,
) -> Option<T> {
    if let Err(error) = &result {
        // Whatever became of the statement, nothing commits it.
        aborted(process, error);
        // It only releases the locks before they expire.
        let _ = transaction.abort().await;
    }
    result.ok()
}

/// Returns whether the commit was acknowledged. If not, ends the open operation of `process`.
pub(super) async fn commit(transaction: &Transaction, process: &mut Process) -> bool {
    match transaction.commit().await {
        Ok(_) => return true,
        Err(error) if error.kind() == ErrorKind::OutcomeUnknown => {
            process.end(EventKind::Info, "OutcomeUnknown")
        }
        Err(error) => aborted(process, &error),
    }
    false
}

fn aborted(process: &mut Process, error: &Error) {
    let why = if error.is_transient() { "aborted".to_owned() } else { reason_of(error) };
    process.end(EventKind::Fail, &why);
}
