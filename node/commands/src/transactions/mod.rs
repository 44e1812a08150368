//! The transactions of all sessions, on the leader.
//!
//! Invariants:
//! - A transaction lives only in the term of its start. Later terms know only the records of commits.
//! - The commands of a transaction run in sequence. A command that fails or is abandoned aborts the transaction.
//! - A transaction ends only once. A commit that has begun can't be aborted.

mod arguments;
mod end;
mod open;
mod parameter;
mod sessions;
mod statement;
mod totals;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bson::spec::BinarySubtype;
use bson::{Binary, rawdoc};
use bytes::Bytes;
use coffer_document::ErrorCode;
use coffer_memory::Budget;
use coffer_replica::jobs::{Job, Next};
use coffer_replica::{
    Deadline, Limits, Member, Refusal, RetryToken, ServiceError, Serving, blocking, term_that_has_begun,
    wait_applied,
};
use coffer_storage::ReadSnapshot;
use coffer_storage::transaction::{Isolation, Transaction};
use sha2::{Digest, Sha256};
use tokio::sync::Notify;
use tokio::time::timeout;

pub(crate) use self::arguments::Step;
pub use self::arguments::check_pipeline;
use self::open::Stage;
pub use self::open::{Abort, SessionTransaction};
pub(crate) use self::parameter::{ISOLATION_PARAMETER, level_name, stored_isolation};
use self::sessions::Sessions;
pub use self::statement::Statement;
use self::totals::Totals;
use crate::cursors::Client;
use crate::services::Services;

/// Transactions that were committed.
pub const TRANSACTIONS_COMMITTED: &str = "coffer_transactions_committed_total";

/// Transactions that were aborted; label `reason`.
pub const TRANSACTIONS_ABORTED: &str = "coffer_transactions_aborted_total";

/// Statements and commits that met another write; label `outcome`: `restarted` or `aborted`.
pub const TRANSACTION_CONFLICTS: &str = "coffer_transaction_conflicts_total";

/// How often open transactions are checked for expiry and for a change of the term.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How long a command waits for its transaction to start. The command may have overtaken the first command on another connection.
const START_WAIT: Duration = Duration::from_millis(100);

/// What the first command of a transaction asks for.
#[derive(Clone, Default)]
pub struct Start {
    /// The isolation level, unless the replica set requires a higher level.
    pub isolation: Isolation,
    /// The cluster time that the transaction's snapshot must include.
    pub after: coffer_storage::ClusterTime,
    /// An existing snapshot for the transaction to read, instead of a new snapshot.
    pub at: Option<Arc<ReadSnapshot>>,
    /// The session id that the client uses.
    pub session: [u8; 16],
}

/// The transactions of all sessions, on the leader.
pub struct Transactions {
    sessions: parking_lot::Mutex<Sessions>,
    totals: Arc<Totals>,
    started: Notify,
    default_isolation: parameter::Cached,
}

/// The state of the job that aborts transactions. Aborts all transactions when it is dropped.
struct Reaper {
    transactions: Arc<Transactions>,
    member: Arc<Member>,
}

impl Reaper {
    fn step(&self) -> Next {
        let serving = self.member.serving().ok();
        self.transactions.sessions().sweep(serving.as_deref().and_then(leading_term), self.member.limits());
        serving.iter().for_each(|serving| serving.engine.transactions().forget_settled_writes());
        Next::After(POLL_INTERVAL)
    }
}

impl Drop for Reaper {
    fn drop(&mut self) {
        self.transactions.sessions().sweep(None, self.member.limits());
    }
}

impl Transactions {
    pub(crate) fn new(limits: &Limits, memory: &Budget) -> Self {
        let totals = Arc::new(Totals::new(limits, memory));
        Self {
            sessions: Default::default(),
            totals,
            started: Notify::new(),
            default_isolation: Default::default(),
        }
    }

    /// Starts the job that aborts transactions that can't continue, and all transactions when the member drains.
    pub(crate) fn start_reaper(self: &Arc<Self>, member: &Arc<Member>) {
        let reaper = Reaper { transactions: self.clone(), member: member.clone() };
        member
            .runner()
            .process()
            .start(Job::new("stale_transactions"), reaper, |reaper| Box::pin(async { Ok(reaper.step()) }));
    }

    /// Starts the transaction `id` of `client`, and returns the first statement.
    ///
    /// # Errors
    /// This member doesn't lead, or has too many open transactions; or the session has used this number.
    pub async fn start(
        &self,
        services: &Services,
        id: &RetryToken,
        client: Client,
        start: Start,
        deadline: &Deadline,
    ) -> Result<Statement, ServiceError> {
        let (serving, term) = leading(services, deadline).await?;
        let published = serving.engine.databases().published_index();
        if start.after.index(published) > published {
            let deadline = deadline.within(services.member.limits().default_deadline);
            wait_applied(&serving.engine, start.after.index(published), &deadline).await?;
        }
        let isolation = match self.default_isolation.get(&serving)? {
            Isolation::Snapshot => start.isolation,
            Isolation::Serializable => Isolation::Serializable,
        };
        self.last_of_session(services, &serving, id, term, deadline).await?;
        // No read index is needed: a commit proves that this member still leads, and a leader has applied all its acknowledged writes.
        let transaction = Transaction::begin(serving.engine.transactions(), isolation, start.at.clone())
            .named(name_in_events(id, &client, &start));
        let begun = SessionTransaction::begin(
            (id.clone(), term),
            client,
            &start,
            isolation,
            transaction,
            &self.totals,
        )?;
        let statement = Statement::first(begun.clone());
        self.sessions().add(begun)?;
        self.started.notify_waiters();
        Ok(statement)
    }

    /// Waits for the turn of a further command in the transaction `id`.
    ///
    /// # Errors
    /// This member doesn't lead; the transaction is not open.
    pub async fn join(
        &self,
        services: &Services,
        id: &RetryToken,
        deadline: &Deadline,
    ) -> Result<Statement, ServiceError> {
        let (serving, term) = leading(services, deadline).await?;
        let find =
            || self.sessions().last(id.session(), term).filter(|last| last.id.sequence() >= id.sequence());
        let mut last = find();
        if last.is_none() {
            last = self.last_of_session(services, &serving, id, term, deadline).await?;
        }
        if last.as_ref().is_none_or(|last| last.id.sequence() < id.sequence()) {
            let started = async {
                loop {
                    let started = self.started.notified();
                    match find() {
                        Some(last) => return last,
                        None => started.await,
                    }
                }
            };
            last = timeout(START_WAIT, started).await.ok();
        }
        Statement::next(last.ok_or_else(unknown)?.numbered(id)?, deadline).await
    }

    /// Ends the transaction of a session that makes the retryable write `id`.
    ///
    /// # Errors
    /// The session has used this number for a transaction, or has used a higher number.
    pub(crate) fn supersede(&self, id: &RetryToken) -> Result<(), ServiceError> {
        self.sessions().supersede(id)
    }

    /// Aborts the open transactions of the clients that `is_meant` selects.
    pub(crate) fn kill(&self, is_meant: impl Fn(&Client) -> bool) {
        self.open().iter().filter(|open| is_meant(&open.client)).for_each(|open| open.abort(Abort::Killed));
    }

    /// Aborts the transactions that have used a database which is now locked. A transaction with a running statement fails by itself.
    pub(crate) fn abort_locked(&self) {
        let is_meant = |stage: &Stage| matches!(stage, Stage::Open(Some(open)) if open.has_locked_database());
        for open in self.open() {
            open.end_if(is_meant, Stage::Aborted(Abort::Locked));
        }
    }

    /// The transactions that have not ended.
    pub fn open(&self) -> Vec<Arc<SessionTransaction>> {
        self.sessions().open()
    }

    /// How many transactions were started, committed and aborted.
    pub(crate) fn totals(&self) -> [u64; 3] {
        self.totals.counts.each_ref().map(|count| count.load(Relaxed))
    }

    /// The session's last transaction, which an earlier leader may have committed.
    async fn last_of_session(
        &self,
        services: &Services,
        serving: &Arc<Serving>,
        id: &RetryToken,
        term: u64,
        deadline: &Deadline,
    ) -> Result<Option<Arc<SessionTransaction>>, ServiceError> {
        if let Some(last) = self.sessions().last(id.session(), term) {
            return Ok(Some(last));
        }
        let session = *id.session();
        let engine = serving.engine.clone();
        let place = services.reads.enter(0, deadline).await?;
        let number = blocking("the session was looked up", place, deadline, move || {
            engine.sessions().last_commit(&session).map_err(|error| match error {
                coffer_storage::StorageError::DatabaseNotFound(_) => {
                    ServiceError::ReadNotConfirmed("this member is stopping")
                }
                error => ServiceError::from_storage("look up a session", &error),
            })
        });
        let Some(number) = number.await? else { return Ok(self.sessions().last(&session, term)) };
        let stage = Stage::Committed(serving.engine.databases().published_index());
        Ok(Some(
            self.sessions()
                .restore(SessionTransaction::ended((RetryToken::new(session, number), term), stage)),
        ))
    }

    fn sessions(&self) -> parking_lot::MutexGuard<'_, Sessions> {
        self.sessions.lock()
    }
}

/// This member's serving state, and the term that the member has begun as leader.
async fn leading(services: &Services, deadline: &Deadline) -> Result<(Arc<Serving>, u64), ServiceError> {
    let serving = services.serving()?;
    let term = term_that_has_begun(&serving.raft, deadline).await?;
    Ok((serving, term))
}

fn leading_term(serving: &Serving) -> Option<u64> {
    serving.with_view(|raft| raft.leads().then_some(raft.term()))
}

/// The fields of a transaction's events. MongoDB's `uid` is the hash of the user's name.
fn name_in_events(id: &RetryToken, client: &Client, start: &Start) -> Bytes {
    let binary = |subtype, bytes: &[u8]| Binary { subtype, bytes: bytes.to_vec() };
    let user = client.user.unwrap_or_else(|| Sha256::digest([]).into());
    let lsid = rawdoc! { "id": binary(BinarySubtype::Uuid, &start.session), "uid": binary(BinarySubtype::Generic, &user) };
    rawdoc! { "txnNumber": id.sequence().cast_signed(), "lsid": lsid }.into_bytes().into()
}

fn no_such_transaction(message: impl Into<String>) -> ServiceError {
    ServiceError::Transaction(Refusal::new(ErrorCode::NoSuchTransaction, message))
}

fn unknown() -> ServiceError {
    no_such_transaction(
        "this leader has no such transaction: it was never started, or has ended with an earlier leader",
    )
}

fn too_old() -> ServiceError {
    let message = "the session has already used a higher transaction number";
    ServiceError::Transaction(Refusal::new(ErrorCode::TransactionTooOld, message))
}
