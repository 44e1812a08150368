//! Proposes commands and waits for what they give.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{Command, CommandResult, PutSystemRecord, RetryId};
use coffer_proto::v1;
use coffer_proto::wire::MAX_COMMAND_BYTES;
use coffer_storage::Feature;
use coffer_storage::Features;
use coffer_storage::meter::Meter;
use coffer_storage::raft::wire::FORMAT;
use coffer_storage::raft::{Proposal, Raft};
use coffer_storage::sequencer::{Continuation, Grouping, Request, window_of};
use coffer_storage::{StorageError, needs_wider_limits, required_feature};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use prost::Message as _;

use crate::error::{LeaderHint, ServiceError, Uncertainty, interrupted};
use crate::feature::{record_first_feature, require_version};
use crate::gate::Permit;
use crate::log_clock::term_that_has_begun;
use crate::member::Serving;
use crate::refusal::Refusal;
use crate::requests::refusal;
use crate::submission::{Submission, applied, in_time, queue, submit, write_error};
use crate::time::Deadline;
use crate::validation_warnings::warned;

/// The commands of one call: they share a deadline, a retry token, their timestamp and random seed, and are numbered.
pub struct Proposer {
    pub(crate) serving: Arc<Serving>,
    pub(crate) deadline: Deadline,
    token: Option<RetryToken>,
    pub(crate) part: u32,
    /// The timestamp and the random seed of evaluations.
    now_ms: i64,
    seed: u64,
    /// See `Command::cluster_time`.
    cluster_time: u64,
    /// Its place among the writes.
    pub(crate) permit: Permit,
    /// The term outside of which nothing is proposed.
    term: Option<u64>,
    pub(crate) begun: PartialEffect,
    /// That of the statement that runs.
    continuation: Continuation,
}

/// Whether a command of a call has taken effect, so that an error can't say that nothing was done. Clones share it.
#[derive(Clone, Default)]
pub struct PartialEffect(Arc<AtomicBool>);

impl PartialEffect {
    /// `error`, as it is true now.
    pub fn adjust(&self, error: ServiceError) -> ServiceError {
        if self.is_set() { error.after_effect() } else { error }
    }

    /// As [`PartialEffect::adjust`], for an error of the whole call that says nothing of earlier parts.
    pub fn interrupt(&self, error: ServiceError) -> ServiceError {
        match error {
            ServiceError::Refused(refusal) if self.is_set() => {
                refusal.within("after a part of the write took effect").into()
            }
            error => self.adjust(error),
        }
    }

    /// Whether a command has taken effect.
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Proposer {
    /// The commands of a call.
    pub fn new(serving: Arc<Serving>, deadline: Deadline, token: Option<RetryToken>, permit: Permit) -> Self {
        let now_ms = serving.log.wall_clock().now_ms();
        let seed = rand::random();
        let cluster_time = serving.engine.databases().cluster_time().0;
        let begun = PartialEffect::default();
        let continuation = Continuation::default();
        Self {
            serving,
            deadline,
            token,
            part: 0,
            now_ms,
            seed,
            cluster_time,
            permit,
            term: None,
            begun,
            continuation,
        }
    }

    /// The command of the call for `action`.
    ///
    /// # Errors
    /// A member doesn't support it.
    pub fn command(&self, action: Action) -> Result<Command, Refusal> {
        let command = agreed_command(action, self.serving.features())?;
        Ok(self.stamped(command))
    }

    fn stamped(&self, command: Command) -> Command {
        let cluster_time =
            if Features::of(command.feature).has(Feature::Transactions) { self.cluster_time } else { 0 };
        let skips_events = skips_events(&self.serving);
        Command { now_ms: self.now_ms, seed: self.seed, cluster_time, skips_events, ..command }
    }

    /// See [`Permit::release_while`].
    ///
    /// # Errors
    /// As [`Permit::release_while`].
    pub async fn release_while<T>(&mut self, wait: impl Future<Output = T>) -> Result<T, ServiceError> {
        self.permit.release_while(wait).await
    }

    /// The time at which the call began, milliseconds since 1970.
    pub fn now_ms(&self) -> i64 {
        self.now_ms
    }

    /// Proposes what follows in the present term, which is answered, or not at all.
    pub fn within_term(&mut self) -> u64 {
        let term = self.serving.raft.metrics().borrow_watched().current_term;
        self.term = Some(term);
        term
    }

    /// Proposes the next part of the call's write. A command for a missing database doesn't get a number: the same part
    /// is proposed again for the database that now has the name.
    ///
    /// # Errors
    /// `NotLeader` if nothing was done; `OutcomeUnknown` if that isn't certain. The error of a command that was applied
    /// and failed is in the result.
    pub async fn next_part(&mut self, action: Action) -> Result<CommandResult, ServiceError> {
        let result = self.propose_part(action).await;
        let result = result.map_err(|error| self.after_begin(error))?;
        warned(&result);
        if !database_is_gone(&result) {
            self.part += 1;
            self.begun.set();
        }
        Ok(result)
    }

    /// Proposes the next parts of the call's write, all for one database, in as few entries as possible. Returns the
    /// results of the first ones: it stops before one that needs entries of its own, meets a barrier or finds its database
    /// gone, and in an `ordered` batch after one that fails.
    ///
    /// # Errors
    /// As [`Proposer::next_parts`].
    pub async fn share_entries(
        &mut self,
        actions: &[Action],
        ordered: bool,
    ) -> Result<Vec<CommandResult>, ServiceError> {
        let mut all = Vec::<CommandResult>::with_capacity(actions.len());
        let mut offered = actions.len();
        while all.len() < actions.len() && !(ordered && all.last().is_some_and(|last| last.error.is_some())) {
            let shared = async {
                let next = actions[all.len()..].iter().take(offered).cloned().collect();
                let submitted = self.submit(next, Grouping::Shared { ordered }, false).await?;
                submitted.results(&self.serving, &self.deadline, Some(&mut self.permit)).await
            };
            let results = match shared.await {
                // The caller must learn what was done. It meets the barrier when it offers the rest again.
                Err(ServiceError::Refused(refusal)) if refusal.is_barrier() && !all.is_empty() => break,
                results => results.map_err(|error| self.after_begin(error))?,
            };
            if results.first().is_none_or(database_is_gone) {
                break;
            }
            // What is offered is copied, and the next entry will hardly take many more.
            offered = 2 * results.len();
            for result in results {
                warned(&result);
                all.push(result);
                self.part += 1;
            }
            self.begun.set();
        }
        Ok(all)
    }

    /// Exchanges the number of the next part with `part`. Each database has its own retry records, so a call numbers
    /// its parts per database: what a retry finds in one can't shift the numbers in another.
    pub fn swap_part(&mut self, part: &mut u32) {
        std::mem::swap(&mut self.part, part);
    }

    /// Whether a retry of the call is recognised.
    pub fn can_be_retried(&self) -> bool {
        self.token.is_some()
    }

    /// Stops a write that has taken effect, at least partly, in a database that has since been dropped. Its retry
    /// records were dropped too, so nothing would prevent a repetition in a new database with the same name.
    ///
    /// # Errors
    /// `DatabaseDropped`.
    pub fn refuse_dropped(&self) -> Result<(), ServiceError> {
        let Some(token) = &self.token else { return Ok(()) };
        match self.serving.engine.sessions().went_with_its_database(token.session(), token.sequence()) {
            Ok(false) => Ok(()),
            Ok(true) => Err(ServiceError::DatabaseDropped),
            // The member stops.
            Err(StorageError::DatabaseNotFound(_)) => Err(interrupted(LeaderHint::default())),
            Err(error) => Err(ServiceError::from_storage("look up a session", &error)),
        }
    }

    async fn propose_part(&mut self, action: Action) -> Result<CommandResult, ServiceError> {
        if window_of(Some(&action)).is_none() {
            self.continuation = Continuation::new(self.serving.engine.databases().memory());
        }
        let submitted = self.submit(vec![action], Grouping::Alone, false).await?;
        submitted.result(&self.serving, &self.deadline, Some(&mut self.permit)).await
    }

    /// Submits the next parts as one request.
    pub(crate) async fn submit(
        &self,
        actions: Vec<Action>,
        grouping: Grouping,
        chained: bool,
    ) -> Result<Submission, ServiceError> {
        let Self { serving, deadline, .. } = self;
        if deadline.is_over() {
            return Err(ServiceError::OutcomeUnknown(Uncertainty::Deadline));
        }
        // A statement may have failed only for lack of memory. A retry would give it a number, and shift the later ones.
        if let Some(shortage) = coffer_memory::shortage() {
            return Err(refusal(shortage, deadline));
        }
        let feature = serving.features();
        let mut commands = Vec::with_capacity(actions.len());
        for action in actions {
            let command = Command { chained, ..self.stamped(agreed_command(action, feature)?) };
            // No member could send it to another, and nothing behind it would ever be committed.
            if command.encoded_len() > MAX_COMMAND_BYTES {
                let message = "the request exceeds the size limit of a log entry";
                return Err(DocumentError::bson_object_too_large(message).into());
            }
            commands.push(command);
        }
        let term = match &self.token {
            None => term_that_has_begun(&serving.raft, deadline).await?,
            Some(token) => {
                let stamp = serving.log_clock.stamp(&serving.raft, &serving.engine, deadline).await?;
                // After the stamp: this member has applied the drop of whatever had the name before the database that the command is for.
                self.refuse_dropped()?;
                for (part, command) in (self.part..).zip(&mut commands) {
                    (command.time_ms, command.retry) = (stamp.time_ms, Some(token.part(part)));
                }
                stamp.term
            }
        };
        if self.term.is_some_and(|only| only != term) {
            return Err(ServiceError::NotLeader(LeaderHint::default()));
        }
        record_first_feature(serving, deadline).await;
        let continuation = match grouping {
            Grouping::Alone => self.continuation.clone(),
            Grouping::Pipelined | Grouping::Shared { .. } => {
                Continuation::new(serving.engine.databases().memory())
            }
        };
        submit(serving, Request { continuation, ..Request::new(term, commands, grouping) }, deadline, true)
            .await
    }

    /// Proposes an idempotent command, such as creating something that may exist, only in `term`. `turn` is held until
    /// the outcome is known, even if this call times out earlier.
    ///
    /// # Errors
    /// As [`Proposer::next_part`], and the error of a command that was applied and failed.
    pub async fn propose_idempotent<T: Send + 'static>(
        &mut self,
        action: Action,
        term: u64,
        turn: T,
    ) -> Result<CommandResult, ServiceError> {
        let command =
            Command { now_ms: self.serving.now_ms(), ..agreed_command(action, self.serving.features())? };
        let answer = queue(&self.serving, &command, term, Some(self.serving.log.trace_write())).await;
        let answered = tokio::spawn(async move {
            let answer = applied(answer).await;
            drop(turn);
            answer
        });
        let answer = async { answered.await.unwrap_or_else(|_| Err(interrupted(LeaderHint::default()))) };
        let result = in_time(&self.deadline, answer).await;
        check(result.map_err(|error| self.after_begin(error))?)
    }

    /// "Nothing was done" is no longer true after the first part.
    pub fn after_begin(&self, error: ServiceError) -> ServiceError {
        self.begun.adjust(error)
    }

    /// The same, for errors that don't come from proposing.
    pub fn begun(&self) -> PartialEffect {
        self.begun.clone()
    }
}

/// A command that no retry is recognised of, and which therefore needs no log time.
fn command(action: Action) -> Command {
    let feature = required_feature(&action);
    Command { format: FORMAT, feature, action: Some(action), ..Command::default() }
}

/// Whether the replica set is set to record no events. A member that can't tell is about to stop.
pub(crate) fn skips_events(serving: &Serving) -> bool {
    serving.engine.system().retention().is_ok_and(|retention| !retention.records())
}

/// A command by the newest rules that all members know.
fn agreed_command(action: Action, in_force: Features) -> Result<Command, Refusal> {
    if !in_force.has(Feature::WiderLimits) && needs_wider_limits(&action) {
        require_version(in_force, Feature::WiderLimits.since())?;
    }
    let command = command(action);
    require_version(in_force, command.feature)?;
    Ok(Command { feature: in_force.version(), ..command })
}

/// Proposes a command of the leader's background work. Each window of a search is a command of its own.
///
/// # Errors
/// As [`Proposer::next_part`].
pub async fn propose_system(
    serving: &Serving,
    action: Action,
    limit: Duration,
) -> Result<CommandResult, ServiceError> {
    let deadline = Deadline::after(limit);
    let command = command(action);
    let feature = command.feature.max(serving.features().version());
    let commands =
        vec![Command { feature, now_ms: serving.now_ms(), skips_events: skips_events(serving), ..command }];
    let term = term_that_has_begun(&serving.raft, &deadline).await?;
    let submitted =
        submit(serving, Request::new(term, commands, Grouping::Pipelined), &deadline, false).await?;
    submitted.result(serving, &deadline, None).await
}

/// Proposes a record of the replica set.
///
/// # Errors
/// As [`Proposer::next_part`].
pub(crate) fn propose_record(
    raft: &Raft,
    record: PutSystemRecord,
    limit: Duration,
) -> crate::Boxed<'_, Result<CommandResult, ServiceError>> {
    Box::pin(async move {
        let proposal = Proposal::new(&command(Action::PutSystemRecord(record))).dated_by_log();
        let write = async {
            match raft.client_write(proposal).await {
                Ok(response) => Ok(response.data.0),
                Err(RaftError::APIError(error)) => Err(write_error(error)),
                Err(RaftError::Fatal(_)) => Err(interrupted(LeaderHint::default())),
            }
        };
        in_time(&Deadline::after(limit), write).await
    })
}

/// Whether a command found no database of its id.
pub fn database_is_gone(result: &CommandResult) -> bool {
    result.database_id == 0
        && result.error.as_ref().is_some_and(|error| error.code == ErrorCode::NamespaceNotFound)
}

/// The error of a command that was applied and failed, as an error.
///
/// # Errors
/// The command failed.
pub fn check(mut result: CommandResult) -> Result<CommandResult, ServiceError> {
    match result.error.take() {
        None => Ok(result),
        Some(error) if error.code == ErrorCode::TransactionTooOld => Err(ServiceError::StaleRetryToken),
        Some(error) => Err(Refusal::from_command(error).into()),
    }
}

/// Runs a write to its end even if its client disconnects, because nothing else would complete a partial one.
///
/// # Errors
/// Those of the write.
pub async fn detached<T: Send + 'static>(
    write: impl Future<Output = Result<T, ServiceError>> + Send + 'static,
) -> Result<T, ServiceError> {
    match tokio::spawn(Meter::current().over(write)).await {
        Ok(result) => result,
        Err(failed) => {
            tracing::error!(error = %failed, "a write failed because of an internal error");
            Err(interrupted(LeaderHint::default()))
        }
    }
}

/// A checked retry token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetryToken {
    session: [u8; 16],
    sequence: u64,
}

impl RetryToken {
    /// Checks the token of a request.
    ///
    /// # Errors
    /// The session id does not have 16 bytes.
    pub fn check(token: Option<v1::RetryToken>) -> Result<Option<Self>, Refusal> {
        let Some(v1::RetryToken { session_id, sequence }) = token else {
            return Ok(None);
        };
        let session = session_id.as_ref().try_into().map_err(|_| {
            Refusal::argument(format!(
                "the session id of the retry token has {} bytes; expected 16 random bytes",
                session_id.len()
            ))
        })?;
        Ok(Some(Self { session, sequence }))
    }

    /// The token of a session's write.
    pub fn new(session: [u8; 16], sequence: u64) -> Self {
        Self { session, sequence }
    }

    /// The session.
    pub fn session(&self) -> &[u8; 16] {
        &self.session
    }

    /// The write within the session.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// The id of one entry of the write.
    pub fn part(&self, part: u32) -> RetryId {
        RetryId { session_id: self.session.to_vec().into(), sequence: self.sequence, part }
    }
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::CommandError;
    use openraft::errors::ClientWriteError;
    use openraft::errors::{ForwardReason, ForwardToLeader};

    use super::*;

    fn failed(code: i32, database_id: u64) -> CommandResult {
        let error = CommandError { code, code_name: "X".to_owned(), ..CommandError::default() };
        CommandResult { error: Some(error), database_id, ..CommandResult::default() }
    }

    #[test]
    fn only_a_missing_database_is_looked_up_again() {
        assert!(database_is_gone(&failed(26, 0)));
        assert!(!database_is_gone(&failed(26, 7)), "a missing collection");
        assert!(!database_is_gone(&failed(48, 0)));
        assert!(!database_is_gone(&CommandResult::default()));
    }

    #[test]
    fn a_stale_token_is_told_apart_from_a_refusal() {
        assert!(matches!(check(failed(225, 1)), Err(ServiceError::StaleRetryToken)));
        assert!(matches!(check(failed(66, 1)), Err(ServiceError::Refused(_))));
        assert!(check(CommandResult::default()).is_ok());
    }

    #[test]
    fn only_a_refused_proposal_was_certainly_not_done() {
        let forward = || ForwardToLeader::empty().with_reason(ForwardReason::LeaseExpired);
        let refused = write_error(ClientWriteError::ForwardToLeader(forward()));
        assert!(matches!(refused, ServiceError::NotLeader(LeaderHint { id: None, .. })));
        let discarded = write_error(ClientWriteError::LogEntryDiscarded(forward()));
        assert!(matches!(discarded, ServiceError::OutcomeUnknown(Uncertainty::Interrupted(_))));
    }

    #[test]
    fn a_session_has_16_bytes() {
        assert_eq!(RetryToken::check(None), Ok(None));
        let token = |bytes: usize| v1::RetryToken { session_id: vec![7; bytes].into(), sequence: 3 };
        let checked = RetryToken::check(Some(token(16))).unwrap().unwrap();
        assert_eq!(checked.part(2), RetryId { session_id: vec![7; 16].into(), sequence: 3, part: 2 });
        for bytes in [0, 15, 17] {
            assert!(RetryToken::check(Some(token(bytes))).is_err());
        }
    }
}
