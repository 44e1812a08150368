//! Turns the actions of a write into commands, proposes them to the Raft log, and waits for their results.
//!
//! One call of a client can need several commands, called its *parts*. With a retry token, the token and the number of
//! a part identify a stored result. So a retry, which proposes the same parts in the same order, gets the earlier
//! results instead of writing twice.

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
use coffer_storage::meter::Meter;
use coffer_storage::raft::wire::FORMAT;
use coffer_storage::raft::{Proposal, Raft};
use coffer_storage::sequencer::{Continuation, Grouping, Origin, Request, window_of};
use coffer_storage::{Features, StorageError, SystemKind};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use prost::Message as _;

use crate::error::{LeaderHint, ServiceError, Uncertainty, interrupted};
use crate::feature::record_first_feature;
use crate::gate::Permit;
use crate::interruption::Interruption;
use crate::log_clock::term_that_has_begun;
use crate::refusal::Refusal;
use crate::requests::refusal;
use crate::serving::Serving;
use crate::submission::{Submission, applied, in_time, queue, submit, write_error};
use crate::time::Deadline;
use crate::validation_warnings::warned;

/// Proposes the commands of one client call. The commands share a deadline, a retry token, a timestamp and a random
/// seed, and are numbered as the parts of the call.
pub struct Proposer {
    pub(crate) serving: Arc<Serving>,
    pub(crate) deadline: Deadline,
    token: Option<RetryToken>,
    /// The number of the next part.
    part: u32,
    /// The wall-clock time at the start of the call, which evaluation uses for `$$NOW`.
    now_ms: i64,
    /// The seed of the random values in evaluation, such as `$rand`.
    seed: u64,
    /// The cluster time at the start of the call, for `$$CLUSTER_TIME`.
    cluster_time: u64,
    /// The call's slot among the concurrent writes.
    pub(crate) permit: Permit,
    /// If set by [`Proposer::within_term`], the only term in which further parts may be proposed.
    term: Option<u64>,
    /// Set once a part of the call has taken effect.
    begun: PartialEffect,
    /// What the leader remembers between the search windows of the current update or deletion.
    continuation: Continuation,
    /// Whose write this is. It starts as a client's.
    pub origin: Origin,
    /// The log index of the call's first part, or of an earlier state that the call has read. See [`Request::depends_on`].
    pub depends_on: Option<u64>,
    /// Ends the call's writes of documents.
    pub interruption: Interruption,
}

/// Records whether a command of a call has taken effect. After that, no error of the call may claim that nothing was
/// done, or the client would simply send the write again. Clones share the flag.
#[derive(Clone, Default)]
pub struct PartialEffect(Arc<AtomicBool>);

impl PartialEffect {
    /// Returns `error` unchanged if nothing has taken effect yet, and otherwise converts it with
    /// [`ServiceError::after_effect`].
    pub fn adjust(&self, error: ServiceError) -> ServiceError {
        if self.is_set() { error.after_effect() } else { error }
    }

    /// Like [`PartialEffect::adjust`], for an error that ends the whole call from outside, such as a lack of memory.
    /// Such a refusal doesn't report the earlier parts, so its message gets a prefix if one has taken effect.
    pub fn interrupt(&self, error: ServiceError) -> ServiceError {
        match error {
            ServiceError::Refused(refusal) if self.is_set() => {
                refusal.within("after a part of the write took effect").into()
            }
            error => self.adjust(error),
        }
    }

    /// Whether a command of the call has taken effect.
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Proposer {
    /// Creates the proposer for one call, and fixes the timestamp and the random seed of its commands. `permit` is held
    /// until the proposer is dropped.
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
            origin: Origin::Client,
            depends_on: None,
            interruption: Interruption::default(),
        }
    }

    /// Builds the command for `action` with the call's timestamp and seed, without proposing it. Transactions use this
    /// for the statements that they evaluate privately.
    pub fn command(&self, action: Action) -> Command {
        self.stamped(undated_command(action, self.serving.features()))
    }

    /// Adds the call's timestamp, seed and cluster time to `command`, and whether it skips change stream events.
    fn stamped(&self, command: Command) -> Command {
        let skips_events = skips_events(&self.serving);
        Command {
            now_ms: self.now_ms,
            seed: self.seed,
            cluster_time: self.cluster_time,
            skips_events,
            ..command
        }
    }

    /// Awaits `wait`, typically for a lock, while other writes can use this call's slot. See [`Permit::release_while`].
    ///
    /// # Errors
    /// `Overloaded` if too many calls are already waiting for locks.
    pub async fn release_while<T>(&mut self, wait: impl Future<Output = T>) -> Result<T, ServiceError> {
        self.permit.release_while(wait).await
    }

    /// The time at which the call began, in milliseconds since 1970.
    pub fn now_ms(&self) -> i64 {
        self.now_ms
    }

    /// Restricts all further parts to the current term, and returns that term. In any other term they fail instead of
    /// being proposed.
    pub fn within_term(&mut self) -> u64 {
        let term = self.serving.raft.metrics().borrow_watched().current_term;
        self.term = Some(term);
        term
    }

    /// Proposes `action` as the next part of the call, and returns its result once it is applied.
    ///
    /// A command that finds its database missing doesn't use up a part number, because the caller proposes the same
    /// part again for the database that now has the name.
    ///
    /// # Errors
    /// `NotLeader` if nothing was done, and `OutcomeUnknown` if that isn't certain. `Refused`, `Overloaded` or
    /// `DatabaseDropped` if the command was kept out of the log. A command that was applied and failed is not an error
    /// here: its error is in the result.
    pub async fn next_part(&mut self, action: Action) -> Result<CommandResult, ServiceError> {
        let result = self.propose_part(action).await;
        let result = result.map_err(|error| self.after_begin(error))?;
        warned(&result);
        if !database_is_gone(&result) {
            self.count_part(&result);
            self.begun.set();
        }
        Ok(result)
    }

    /// Advances the part number past the part that had `result`. A replayed result has the log index of the first try, so a retry
    /// can't continue after a restore either.
    fn count_part(&mut self, result: &CommandResult) {
        self.part += 1;
        self.depends_on = self.depends_on.or(Some(result.applied_index).filter(|index| *index > 0));
    }

    /// Proposes `actions`, which are all for one database, as the next parts of the call, in as few log entries as
    /// possible.
    ///
    /// Returns the results of a prefix of `actions`, which can be empty; the caller handles the rest. The prefix ends
    /// before an action that needs entries of its own, is refused by a [barrier](Refusal::is_barrier), or finds its
    /// database dropped. In an `ordered` batch it also ends after an action that fails.
    ///
    /// # Errors
    /// As [`Proposer::next_part`]. A barrier is an error only if it refuses the first action.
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
                let submitted = self.submit(next, Grouping::Shared { ordered }).await?;
                submitted.results(&self.serving, &self.deadline, Some(&mut self.permit)).await
            };
            let results = match shared.await {
                // An error would hide the results so far. The caller gets the refusal when it proposes the remaining
                // actions.
                Err(ServiceError::Refused(refusal)) if refusal.is_barrier() && !all.is_empty() => break,
                results => results.map_err(|error| self.after_begin(error))?,
            };
            if results.first().is_none_or(database_is_gone) {
                break;
            }
            // Every offered action is cloned, and the next entry is unlikely to hold many more than this entry did.
            offered = 2 * results.len();
            for result in results {
                warned(&result);
                self.count_part(&result);
                all.push(result);
            }
            self.begun.set();
        }
        Ok(all)
    }

    /// Exchanges the number of the next part with `part`, so that the caller can keep one counter per database. Each
    /// database has its own retry records. With separate counters, what a retry finds in one database can't shift the
    /// part numbers in another.
    pub fn swap_part(&mut self, part: &mut u32) {
        std::mem::swap(&mut self.part, part);
    }

    /// Whether the call has a retry token, by which a retry of it is recognized.
    pub fn can_be_retried(&self) -> bool {
        self.token.is_some()
    }

    /// Refuses to continue or retry a write that has taken effect, at least partly, in a database that has since been
    /// dropped. The write's retry records were dropped too, so nothing else would prevent it from running again in a
    /// new database with the same name. A call without a retry token always passes.
    ///
    /// # Errors
    /// `DatabaseDropped` for such a write, `OutcomeUnknown` if the member is stopping, and `Internal` if the session's
    /// record can't be read.
    pub fn refuse_dropped(&self) -> Result<(), ServiceError> {
        let Some(token) = &self.token else { return Ok(()) };
        match self.serving.engine.sessions().went_with_its_database(token.session(), token.sequence()) {
            Ok(false) => Ok(()),
            Ok(true) => Err(ServiceError::DatabaseDropped),
            // The admin database is missing only when the member is closing its databases.
            Err(StorageError::DatabaseNotFound(_)) => Err(interrupted(LeaderHint::default())),
            Err(error) => Err(ServiceError::from_storage("look up a session", &error)),
        }
    }

    /// Submits `action` as a request of its own and waits for its result, without advancing the part number.
    async fn propose_part(&mut self, action: Action) -> Result<CommandResult, ServiceError> {
        // An action without a search window begins a new statement, which must not use the previous one's state.
        if window_of(Some(&action)).is_none() {
            self.continuation = Continuation::new(self.serving.engine.databases().memory());
        }
        let submitted = self.submit(vec![action], Grouping::Alone).await?;
        submitted.result(&self.serving, &self.deadline, Some(&mut self.permit)).await
    }

    /// Builds the commands for `actions` and submits them as one request, without waiting for the results. They are
    /// numbered from `self.part`, which the caller advances.
    ///
    /// # Errors
    /// The deadline has passed, the request lacks memory, a command is too large, the write's database
    /// was dropped, this member doesn't lead in the required term, or the database's queue is full.
    async fn submit(&self, actions: Vec<Action>, grouping: Grouping) -> Result<Submission, ServiceError> {
        let Self { serving, deadline, .. } = self;
        if deadline.is_over() {
            return Err(ServiceError::OutcomeUnknown(Uncertainty::Deadline));
        }
        // An earlier statement may have failed only for lack of memory, without using a part number. In a retry it
        // could get a number and shift all later ones, so no further part may be proposed.
        if let Some(shortage) = coffer_memory::shortage() {
            return Err(refusal(shortage, deadline));
        }
        let features = serving.features();
        let mut commands = Vec::with_capacity(actions.len());
        for action in actions {
            self.interruption.check(&action)?;
            let command = self.stamped(undated_command(action, features));
            // A larger entry could not be sent to the followers, so no later entry would ever be committed.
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
                // Checked after `stamp`, which waits until the entries of earlier terms are applied. By then this
                // member has applied the drop of any database that had the name before the command's database.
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
        submit(
            serving,
            Request {
                continuation,
                origin: self.origin,
                depends_on: self.depends_on,
                ..Request::new(term, commands, grouping)
            },
            deadline,
            true,
        )
        .await
    }

    /// Proposes a command on the admin database that is safe to retry, such as the creation of a database that may
    /// exist. It is proposed only in `term`, and uses neither the retry token nor a part number.
    ///
    /// `turn`, typically a lock guard, is held until Raft has answered, even if this call times out earlier.
    ///
    /// # Errors
    /// As [`Proposer::next_part`], except that a command that was applied and failed is an error too.
    pub async fn propose_idempotent<T: Send + 'static>(
        &mut self,
        action: Action,
        term: u64,
        turn: T,
    ) -> Result<CommandResult, ServiceError> {
        let command =
            Command { now_ms: self.serving.now_ms(), ..undated_command(action, self.serving.features()) };
        let answer = queue(&self.serving, &command, term, Some(self.serving.log.trace_write())).await;
        // A separate task, so that a timeout or cancellation of this call doesn't release `turn` early.
        let answered = tokio::spawn(async move {
            let answer = applied(answer).await;
            drop(turn);
            answer
        });
        let answer = async { answered.await.unwrap_or_else(|_| Err(interrupted(LeaderHint::default()))) };
        let result = in_time(&self.serving.raft, &self.deadline, answer).await;
        check(result.map_err(|error| self.after_begin(error))?)
    }

    /// Converts an error that claims that nothing was done, if a part of this call has already taken effect. See
    /// [`PartialEffect::adjust`].
    pub fn after_begin(&self, error: ServiceError) -> ServiceError {
        self.begun.adjust(error)
    }

    /// Returns a handle to the flag that records whether a part has taken effect, so that code without access to the
    /// proposer can adjust its errors.
    pub fn begun(&self) -> PartialEffect {
        self.begun.clone()
    }
}

/// Builds a plain command for `action`, which is evaluated by the rules of `features`. The command has no retry id, and
/// therefore needs no log time.
pub fn undated_command(action: Action, features: Features) -> Command {
    Command { format: FORMAT, feature: features.version(), action: Some(action), ..Command::default() }
}

/// Builds the command that changes a system record. All supported releases evaluate such a command alike. But the record
/// of a feature version requires that version, so that an older program exits instead of applying the record.
pub(crate) fn record_command(record: PutSystemRecord) -> Command {
    let recorded = Features::of_record(&record.id).filter(|_| record.kind == SystemKind::Parameter.number());
    undated_command(Action::PutSystemRecord(record), recorded.unwrap_or(Features::PREVIOUS))
}

/// Whether the retention setting turns off the recording of change stream events. Returns `false` if the setting can't
/// be read, in which case the member is about to stop.
pub(crate) fn skips_events(serving: &Serving) -> bool {
    serving.engine.system().retention().is_ok_and(|retention| !retention.records())
}

/// Proposes a command of the leader's background work, such as a step of an index build, and waits at most `limit` for
/// its result. An update or deletion examines only one search window, and the caller proposes the next one.
///
/// # Errors
/// As [`Proposer::next_part`].
pub async fn propose_system(
    serving: &Serving,
    action: Action,
    limit: Duration,
) -> Result<CommandResult, ServiceError> {
    let deadline = Deadline::after(limit);
    let command = undated_command(action, serving.features());
    let commands = vec![Command { now_ms: serving.now_ms(), skips_events: skips_events(serving), ..command }];
    let term = term_that_has_begun(&serving.raft, &deadline).await?;
    let request = Request { origin: Origin::Member, ..Request::new(term, commands, Grouping::Pipelined) };
    let submitted = submit(serving, request, &deadline, false).await?;
    submitted.result(serving, &deadline, None).await
}

/// Proposes a change of a system record directly to Raft, bypassing the proposal queue, and waits at most `limit` until
/// it is applied. A revision conflict is reported in the result.
///
/// # Errors
/// `NotLeader` if nothing was done, and `OutcomeUnknown` if that isn't certain.
pub(crate) fn propose_record(
    raft: &Raft,
    record: PutSystemRecord,
    limit: Duration,
) -> crate::Boxed<'_, Result<CommandResult, ServiceError>> {
    Box::pin(async move {
        let proposal = Proposal::new(&record_command(record)).dated_by_log();
        let write = async {
            match raft.client_write(proposal).await {
                Ok(response) => Ok(response.data.0),
                Err(RaftError::APIError(error)) => Err(write_error(error)),
                Err(RaftError::Fatal(_)) => Err(interrupted(LeaderHint::default())),
            }
        };
        in_time(raft, &Deadline::after(limit), write).await
    })
}

/// Whether a command failed because no database has its id. A missing collection has the same error code, but its
/// result contains the database's id.
pub fn database_is_gone(result: &CommandResult) -> bool {
    result.database_id == 0
        && result.error.as_ref().is_some_and(|error| error.code == ErrorCode::NamespaceNotFound)
}

/// Turns the result of a command that was applied and failed into an `Err`, and passes other results through.
///
/// # Errors
/// `StaleRetryToken` if the session has already made a later write, and `Refused` for any other failure.
pub fn check(mut result: CommandResult) -> Result<CommandResult, ServiceError> {
    match result.error.take() {
        None => Ok(result),
        Some(error) if error.code == ErrorCode::TransactionTooOld => Err(ServiceError::StaleRetryToken),
        Some(error) => Err(Refusal::from_command(error).into()),
    }
}

/// Runs `write` in a task of its own, so that it finishes even if its client disconnects. Nothing else would complete a
/// write of which only some parts were proposed.
///
/// # Errors
/// The error of `write`, or `OutcomeUnknown` if its task panics or is cancelled.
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

/// A validated retry token: a session id and the number of a write in that session. A retry sends the same token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetryToken {
    session: [u8; 16],
    sequence: u64,
}

impl RetryToken {
    /// Validates the token of a gRPC request. Returns `None` if the request has no token.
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

    /// Creates the token for write number `sequence` of `session`.
    pub fn new(session: [u8; 16], sequence: u64) -> Self {
        Self { session, sequence }
    }

    /// The id of the session.
    pub fn session(&self) -> &[u8; 16] {
        &self.session
    }

    /// The number of the write within its session.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// The id under which the result of part number `part` of this write is stored.
    pub fn part(&self, part: u32) -> RetryId {
        RetryId { session_id: self.session.to_vec().into(), sequence: self.sequence, part }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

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
        assert_matches!(check(failed(225, 1)), Err(ServiceError::StaleRetryToken));
        assert_matches!(check(failed(66, 1)), Err(ServiceError::Refused(_)));
        assert!(check(CommandResult::default()).is_ok());
    }

    #[test]
    fn only_a_refused_proposal_was_certainly_not_done() {
        let forward = || ForwardToLeader::empty().with_reason(ForwardReason::LeaseExpired);
        let refused = write_error(ClientWriteError::ForwardToLeader(forward()));
        assert_matches!(refused, ServiceError::NotLeader(LeaderHint { id: None, .. }));
        let discarded = write_error(ClientWriteError::LogEntryDiscarded(forward()));
        assert_matches!(discarded, ServiceError::OutcomeUnknown(Uncertainty::Interrupted(_)));
    }

    #[test]
    fn only_the_record_of_a_version_stops_the_previous_release() {
        let version_of = |kind: SystemKind, id: String| {
            Features::of(
                record_command(PutSystemRecord { kind: kind.number(), id, ..PutSystemRecord::default() })
                    .feature,
            )
        };
        assert_eq!(version_of(SystemKind::Parameter, Features::OWN.record_id()), Features::OWN);
        assert_eq!(version_of(SystemKind::User, Features::OWN.record_id()), Features::PREVIOUS);
        assert_eq!(version_of(SystemKind::Parameter, "other".to_owned()), Features::PREVIOUS);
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
