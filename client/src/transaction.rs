//! Transactions.
//!
//! Invariants:
//! - A statement is sent once. If it has no answer, its transaction is never committed.
//! - A commit is retried until a leader knows its outcome, or the deadline passes.
//! - A transaction has its session until it has ended with an answer.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coffer_proto::v1;
use coffer_proto::v1::transactions_client::TransactionsClient;
use coffer_proto::wire::TRANSACTION_METADATA;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tonic::Request;
use tonic::metadata::{Ascii, MetadataValue};

use crate::backoff::Backoff;
use crate::call::Caller;
use crate::documents::{Sender, timed};
use crate::operation::Plan;
use crate::session::SessionLease;
use crate::{Client, Database, Error, ErrorKind, Result};

/// How long [`Client::with_transaction`] starts further tries, as in MongoDB's drivers.
const RETRY_FOR: Duration = Duration::from_secs(120);

/// The first and the longest pause between those.
const PAUSES: (Duration, Duration) = (Duration::from_millis(4), Duration::from_millis(500));

/// What concurrent transactions can do to each other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Each reads one snapshot, and no two write the same document.
    #[default]
    Snapshot,
    /// In addition, one that writes commits only if nothing that it has read has changed.
    Serializable,
}

/// An open transaction. Clones and its databases are handles of the same one; when the last is dropped, it is aborted.
#[derive(Clone, Debug)]
pub struct Transaction(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    caller: Arc<Caller>,
    id: String,
    metadata: MetadataValue<Ascii>,
    /// `None` once it has ended.
    session: Mutex<Option<SessionLease>>,
    /// Statements that are under way, or have failed.
    unanswered: AtomicUsize,
    /// What has aborted it. Later calls report this, so that it is only run again if that can help.
    failure: OnceLock<Error>,
}

impl Client {
    /// Starts a transaction. [`Client::with_transaction`] also commits and retries it.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn begin_transaction(&self, isolation: Isolation) -> Result<Transaction> {
        let caller = self.caller.clone();
        let mut session = self.caller.sessions.lease();
        let isolation = match isolation {
            Isolation::Snapshot => v1::Isolation::Snapshot,
            Isolation::Serializable => v1::Isolation::Serializable,
        };
        // Each try has a higher number, which aborts what an earlier one has begun.
        let begin = caller.run(Plan::READ, |channel, limit| {
            let message =
                v1::BeginRequest { session: Some(session.next_token()), isolation: isolation.into() };
            let request = caller.addressed(timed(message, limit));
            async move { Ok(TransactionsClient::new(channel).begin(request).await?.into_inner().transaction) }
        });
        let id = begin.await?;
        let metadata =
            id.parse().map_err(|_| Error::BadAnswer("the id of a transaction is not ASCII".to_owned()))?;
        let session = Mutex::new(Some(session));
        let unanswered = AtomicUsize::new(0);
        Ok(Transaction(Arc::new(Shared {
            caller,
            id,
            metadata,
            session,
            unanswered,
            failure: OnceLock::new(),
        })))
    }

    /// Runs `work` in a transaction and commits it. After a conflict or a change of leader it runs `work` again, for up
    /// to two minutes, so `work` must have no other effects, and must pass on the errors of its calls.
    ///
    /// ```no_run
    /// # use coffer_client::{Client, Isolation, UpdateOptions, bson::doc};
    /// # async fn example(client: Client) -> Result<(), coffer_client::Error> {
    /// client
    ///     .with_transaction(Isolation::Snapshot, |transaction| async move {
    ///         for (bank, amount) in [("north", -10), ("south", 10)] {
    ///             let (filter, update) = (doc! { "_id": 1 }, doc! { "$inc": { "balance": amount } });
    ///             let accounts = transaction.database(bank).collection("accounts");
    ///             accounts.update_one(&filter, &update, UpdateOptions::default()).await?;
    ///         }
    ///         Ok(())
    ///     })
    ///     .await
    /// # }
    /// ```
    ///
    /// # Errors
    /// The last one of `work`, or of [`Transaction::commit`].
    pub async fn with_transaction<T, F, Fut>(&self, isolation: Isolation, mut work: F) -> Result<T>
    where
        F: FnMut(Transaction) -> Fut,
        Fut: Future<Output = Result<T>>,
    {
        let until = Instant::now() + RETRY_FOR;
        let mut backoff = Backoff::new(PAUSES.0, PAUSES.1);
        loop {
            let transaction = self.begin_transaction(isolation).await?;
            let result = match work(transaction.clone()).await {
                Ok(value) => transaction.commit().await.map(|_| value),
                Err(error) => match (transaction.end().await, error) {
                    // A cursor breaks by its query, or with its leader. Only then is the transaction gone.
                    (Err(gone), Error::CursorBroken { .. }) if gone.is_transient() => Err(gone),
                    (_, error) => Err(error),
                },
            };
            match result {
                Err(error) if error.is_transient() && Instant::now() < until => {
                    sleep(backoff.pause(Some(Duration::ZERO))).await;
                }
                result => return result,
            }
        }
    }
}

impl Transaction {
    /// A handle to a database whose calls, and those of its collections, are part of the transaction. They run one after
    /// the other. If one fails or refuses a document, the transaction is aborted.
    pub fn database(&self, name: impl Into<String>) -> Database {
        Database::new(Sender::in_transaction(self.0.caller.clone(), self.clone()), name.into())
    }

    /// Commits it, and returns a log index that includes it. After [`Error::OutcomeUnknown`] it can be called again.
    ///
    /// # Errors
    /// After any other error, the transaction has not committed by this call.
    pub async fn commit(&self) -> Result<u64> {
        let Shared { caller, id, unanswered, failure, .. } = &*self.0;
        if failure.get().is_some() || unanswered.load(Ordering::Acquire) > 0 {
            drop(self.abort().await);
            self.check()?;
            return Err(Error::TransactionAborted("one of its calls has not ended".to_owned()));
        }
        let commit =
            caller.run(Plan::WRITE, |channel, limit| {
                let request = caller.addressed(timed(v1::CommitRequest { transaction: id.clone() }, limit));
                async move {
                    Ok(TransactionsClient::new(channel).commit(request).await?.into_inner().applied_index)
                }
            });
        self.0.settle(commit.await)
    }

    /// Aborts it, if it is open.
    ///
    /// # Errors
    /// It has committed, or the leader can't be reached and aborts it at its time limit.
    pub async fn abort(&self) -> Result<()> {
        self.end().await.or_else(|error| if error.is_transient() { Ok(()) } else { Err(error) })
    }

    /// Aborts it; fails if it isn't open.
    async fn end(&self) -> Result<()> {
        self.0.settle(abort(&self.0.caller, &self.0.id).await)
    }

    /// Notes the error that has aborted it, and returns the first such.
    pub(crate) fn fail(&self, error: Error) -> Error {
        self.0.failure.get_or_init(|| error).clone()
    }

    fn check(&self) -> Result<()> {
        self.0.failure.get().cloned().map_or(Ok(()), Err)
    }

    /// Makes a request part of the transaction.
    pub(crate) fn include<Q>(&self, request: &mut Request<Q>) {
        request.metadata_mut().insert(TRANSACTION_METADATA, self.0.metadata.clone());
    }

    /// Waits for the answer to a statement.
    pub(crate) async fn statement<T>(&self, call: impl Future<Output = Result<T>>) -> Result<T> {
        self.check()?;
        self.0.unanswered.fetch_add(1, Ordering::AcqRel);
        let answer = call.await.map_err(|error| match error.kind() {
            ErrorKind::OutcomeUnknown => {
                self.fail(Error::TransactionAborted("one of its calls got no answer".to_owned()))
            }
            _ => self.fail(error),
        })?;
        self.0.unanswered.fetch_sub(1, Ordering::AcqRel);
        Ok(answer)
    }
}

impl Shared {
    fn settle<T>(&self, result: Result<T>) -> Result<T> {
        if matches!(result, Ok(_) | Err(Error::Refused { .. }))
            && let Some(session) = self.session.lock().take()
        {
            session.settle();
        }
        result
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        if self.session.get_mut().is_some()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let caller = self.caller.clone();
            let id = std::mem::take(&mut self.id);
            runtime.spawn(async move { abort(&caller, &id).await });
        }
    }
}

async fn abort(caller: &Caller, id: &str) -> Result<()> {
    let abort = caller.run(Plan::READ, |channel, limit| {
        let request = caller.addressed(timed(v1::AbortRequest { transaction: id.to_owned() }, limit));
        async move { TransactionsClient::new(channel).abort(request).await.map(drop) }
    });
    abort.await
}
