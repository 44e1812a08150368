//! The shared parts of workloads with transactions: their databases, and what a failure means.

use coffer_client::{Error, ErrorKind, Isolation, Transaction};

use super::WorkloadContext;
use crate::history::{EventKind, Process};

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
    let begun = context.client.begin_transaction(isolation).await;
    let transaction = begun.inspect_err(|error| aborted(process, error)).ok()?;
    let result = match statements(transaction.clone()).await {
        Ok(result) => result,
        Err(error) => {
            // Whatever became of the statement, nothing commits it.
            aborted(process, &error);
            // It only releases the locks before they expire.
            let _ = transaction.abort().await;
            return None;
        }
    };
    match transaction.commit().await {
        Ok(_) => return Some(result),
        Err(error) if error.kind() == ErrorKind::OutcomeUnknown => {
            process.end(EventKind::Info, "OutcomeUnknown")
        }
        Err(error) => aborted(process, &error),
    }
    None
}

fn aborted(process: &mut Process, error: &Error) {
    let why = if error.is_transient() { "aborted".to_owned() } else { format!("{:?}", error.kind()) };
    process.end(EventKind::Fail, &why);
}
