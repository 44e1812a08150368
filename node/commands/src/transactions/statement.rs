//! One command within a transaction.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coffer_document::ErrorCode;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CommandResult;
use coffer_proto::internal::v1::command::Action;
use coffer_replica::{Deadline, Proposer, ServiceError, Serving, warned};
use coffer_storage::transaction::{Isolation, Transaction, write_conflict};
use coffer_storage::{Engine, ReadState};
use metrics::counter;
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout_at;

use super::TRANSACTION_CONFLICTS;
use super::open::{Abort, SessionTransaction, Stage};

/// How long the first write of a transaction waits for others and takes new snapshots, instead of failing. Drivers
/// retry at random, so that on a hot document some transactions would lose again and again.
const RESTART_WAIT: Duration = Duration::from_millis(250);

/// A command's turn in a transaction. Dropping the statement before [`Statement::finish`] aborts the transaction.
pub struct Statement {
    transaction: Arc<SessionTransaction>,
    is_first: bool,
    has_succeeded: bool,
    _turn: OwnedMutexGuard<()>,
}

impl Statement {
    pub(super) fn first(transaction: Arc<SessionTransaction>) -> Self {
        let _turn = transaction.turn.clone().try_lock_owned().expect("nobody else knows of it");
        Self { transaction, is_first: true, has_succeeded: false, _turn }
    }

    pub(super) async fn next(
        transaction: Arc<SessionTransaction>,
        deadline: &Deadline,
    ) -> Result<Self, ServiceError> {
        let _turn =
            transaction.wait_for_turn(deadline).await.inspect_err(|_| transaction.abort(Abort::Failed))?;
        transaction.stage(Stage::check_open)?;
        Ok(Self { transaction, is_first: false, has_succeeded: false, _turn })
    }

    /// The transaction that the statement belongs to.
    pub fn transaction(&self) -> &Arc<SessionTransaction> {
        &self.transaction
    }

    /// Ends the turn of a command with this result.
    ///
    /// # Errors
    /// The error in `result`; there is no room for what the transaction has read; or the transaction was aborted during a first
    /// command that could otherwise be sent again.
    pub fn finish<T>(mut self, result: Result<T, ServiceError>) -> Result<T, ServiceError> {
        // Queries note the ranges that were read without asking for room, so the room is checked here.
        let result = match self.transaction.isolation {
            Isolation::Serializable => result.and_then(|value| self.transaction.with(|_| value)),
            Isolation::Snapshot => result,
        };
        match &result {
            Ok(_) => self.has_succeeded = true,
            Err(ServiceError::Transaction(refusal)) if refusal.code == ErrorCode::WriteConflict => {
                counter!(TRANSACTION_CONFLICTS, "outcome" => "aborted").increment(1);
                self.transaction.abort(Abort::Conflict);
            }
            // Drivers, and this member itself, send such a command again.
            Err(
                ServiceError::Overloaded { .. }
                | ServiceError::NotLeader(_)
                | ServiceError::ReadNotConfirmed(_),
            )
            | Err(ServiceError::OutcomeUnknown(_))
                if self.is_first =>
            {
                self.transaction.allow_restart()?;
            }
            Err(_) => {}
        }
        result
    }
}

impl Drop for Statement {
    fn drop(&mut self) {
        if !self.has_succeeded {
            self.transaction.abort(Abort::Failed);
        }
    }
}

impl SessionTransaction {
    pub(super) async fn wait_for_turn(
        &self,
        deadline: &Deadline,
    ) -> Result<OwnedMutexGuard<()>, ServiceError> {
        if let Ok(turn) = self.turn.clone().try_lock_owned() {
            return Ok(turn);
        }
        let turn = timeout_at(deadline.at(), self.turn.clone().lock_owned()).await;
        turn.map_err(|_| ServiceError::Deadline("the transaction's previous command had ended"))
    }

    /// The state of a database for a query. Blocks.
    pub(crate) fn read(&self, engine: &Engine, database: &str) -> Result<ReadState, ServiceError> {
        let state = self.with(|transaction| transaction.read(engine.transactions(), database))?;
        state.map_err(|error| ServiceError::in_transaction("read in a transaction", &error))
    }

    /// See [`Transaction::database_id`].
    pub(crate) async fn database_id(
        &self,
        serving: &Serving,
        name: &str,
    ) -> Result<Option<DatabaseId>, ServiceError> {
        let look_up =
            || self.with(|transaction| transaction.database_id(serving.engine.transactions(), name));
        let id = match self.with(|transaction| transaction.has_older_names(serving.engine.transactions()))? {
            true => serving.evaluate(look_up).await?,
            false => look_up()?,
        };
        id.map_err(|error| ServiceError::in_transaction("look up a database", &error))
    }

    /// Evaluates a part of a write. A refused part aborts the transaction when the command ends.
    pub(crate) async fn write(
        &self,
        serving: &Serving,
        (proposer, deadline): (&mut Proposer, &Deadline),
        mut action: Action,
    ) -> Result<CommandResult, ServiceError> {
        // The documents are copied, because a slice would keep the whole message in memory until the transaction ends.
        if let Action::Insert(insert) = &mut action {
            insert.documents.iter_mut().for_each(|document| *document = Bytes::copy_from_slice(document));
        }
        let command = proposer.command(action);
        let engine = &serving.engine;
        let conflict_deadline = deadline.within(RESTART_WAIT);
        loop {
            if deadline.is_over() {
                return Err(ServiceError::Deadline("the statement had ended"));
            }
            let write = |transaction: &mut Transaction| {
                (transaction.write(engine.transactions(), &command), transaction.can_restart())
            };
            let (written, can_restart) = serving.evaluate(|| self.with(write)).await?;
            let conflict = match written
                .map_err(|error| ServiceError::in_transaction("write in a transaction", &error))?
            {
                Ok(result) => {
                    warned(&result);
                    return Ok(result);
                }
                Err(conflict) => conflict,
            };
            let why = conflict.why();
            if !can_restart
                || conflict_deadline.is_over()
                || proposer
                    .release_while(timeout_at(
                        conflict_deadline.at(),
                        conflict.resolved(engine.transactions()),
                    ))
                    .await?
                    .is_err()
            {
                return Err(ServiceError::Transaction(write_conflict(why).into()));
            }
            counter!(TRANSACTION_CONFLICTS, "outcome" => "restarted").increment(1);
            self.with(|transaction| transaction.restart(engine.transactions()))?;
        }
    }
}
