//! Routes a command to the Raft log, and its result back to the caller.
//!
//! A command that changes only the admin database goes straight to the proposal queue. Any other command goes to the
//! sequencer of its database. The sequencer may hand it back to wait for a lock or to continue a long search, after
//! which it is submitted again.

use std::sync::Arc;

use coffer_proto::internal::v1::{Command, CommandResult};
use coffer_storage::raft::{Proposal, Raft, TypeConfig};
use coffer_storage::sequencer::{Request, confirmed, database_of};
use coffer_storage::write_stages::WriteTrace;
use openraft::errors::ClientWriteError;
use tokio::time::timeout_at;

use crate::confirmation::{GaveUp, while_confirmed};
use crate::error::{LeaderHint, ServiceError, Uncertainty, interrupted};
use crate::gate::Permit;
use crate::proposal_queue::{Answer, Queued};
use crate::sequencers::{Sequenced, Ticket, Work};
use crate::serving::Serving;
use crate::time::Deadline;

/// A submitted request whose results can be awaited. It is ordered behind the requests that were submitted earlier for
/// the same database.
pub(crate) enum Submission {
    /// The command needs no sequencer, and is in the proposal queue.
    Queued(Answer),
    /// The request was sent to the sequencer of its database. `is_measured` is kept for submitting it again.
    Sequenced { ticket: Ticket, is_measured: bool },
}

/// Sends `request` to the sequencer of its database, or to the proposal queue if it changes only the admin database.
/// `is_measured` includes it in the metrics of write latency, which cover only the writes of clients.
///
/// # Errors
/// `Overloaded` if the queue of the database's sequencer is full.
pub(crate) async fn submit(
    serving: &Serving,
    request: Request,
    deadline: &Deadline,
    is_measured: bool,
) -> Result<Submission, ServiceError> {
    let term = request.term;
    let trace = is_measured.then(|| serving.log.trace_write());
    let Some(database) = database_of(&request.commands[0]) else {
        return Ok(Submission::Queued(queue(serving, &request.commands[0], term, trace).await));
    };
    Ok(Submission::Sequenced {
        ticket: serving.sequencers.submit(database, Work::Write(request, *deadline), trace)?,
        is_measured,
    })
}

/// Submits a request again after it has waited for a lock or run a search. A retryable request gets the current log
/// time, because its retry record would otherwise expire earlier than the records of other writes.
async fn resubmit(
    serving: &Serving,
    mut request: Request,
    deadline: &Deadline,
    is_measured: bool,
) -> Result<Submission, ServiceError> {
    if request.commands[0].retry.is_some() {
        // The stamp's term needs no check: if the term has changed, the sequencer refuses the request.
        let stamp = serving.log_clock.stamp(&serving.raft, &serving.engine, deadline).await?;
        request.commands.iter_mut().for_each(|command| command.time_ms = stamp.time_ms);
    }
    submit(serving, request, deadline, is_measured).await
}

/// Adds a command on the admin database to the proposal queue, and returns its pending result. Raft refuses the command
/// unless this member leads in `term`.
pub(crate) async fn queue(
    serving: &Serving,
    command: &Command,
    term: u64,
    trace: Option<Arc<WriteTrace>>,
) -> Answer {
    let (queued, answer) = Queued::new(Proposal::new(command).dated_by_log(), term, trace);
    serving.proposals.push(queued).await;
    answer
}

impl Submission {
    /// Waits until the request's entry is applied on this member, and returns the results of the commands in it. The
    /// list is empty only for `Grouping::Shared`, if the first command must be sent alone.
    ///
    /// If the sequencer hands the request back, this waits for the lock or runs the search, and submits the request
    /// again. While it waits for a transaction's lock, other writes can use the slot of `permit`.
    ///
    /// # Errors
    /// `NotLeader` if nothing was done, and `OutcomeUnknown` if that isn't certain. `Deadline` if a lock was not
    /// released in time, `Overloaded` if a queue is full, or the sequencer's refusal.
    pub(crate) async fn results(
        mut self,
        serving: &Serving,
        deadline: &Deadline,
        mut permit: Option<&mut Permit>,
    ) -> Result<Vec<CommandResult>, ServiceError> {
        loop {
            let (ticket, is_measured) = match self {
                Self::Queued(answer) => {
                    return Ok(vec![in_time(&serving.raft, deadline, applied(answer)).await?]);
                }
                Self::Sequenced { ticket, is_measured } => (ticket, is_measured),
            };
            match in_time(&serving.raft, deadline, sequenced(ticket)).await? {
                Sequenced::Proposed(answer, results) => {
                    return Ok(confirmed(results, in_time(&serving.raft, deadline, applied(answer)).await?));
                }
                Sequenced::Applied(results) => return Ok(results),
                Sequenced::Unshared => return Ok(Vec::new()),
                Sequenced::Lent(_) => unreachable!("only a commit borrows"),
                Sequenced::Locked(request, locked) => {
                    let turn = async {
                        match &mut permit {
                            Some(permit) => permit.release_while(locked.turn()).await,
                            None => Ok(locked.turn().await),
                        }
                    };
                    let turn = timeout_at(deadline.at(), turn).await;
                    let turn =
                        turn.map_err(|_| ServiceError::Deadline("a transaction had released the document"))??;
                    self = resubmit(serving, Request { turn: Some(turn), ..request }, deadline, is_measured)
                        .await?;
                }
                Sequenced::Search(search) => {
                    let request = serving.sequencers.search(search, deadline).await?;
                    self = resubmit(serving, request, deadline, is_measured).await?;
                }
            }
        }
    }

    /// Like [`Submission::results`], for a request with a single command.
    pub(crate) async fn result(
        self,
        serving: &Serving,
        deadline: &Deadline,
        permit: Option<&mut Permit>,
    ) -> Result<CommandResult, ServiceError> {
        self.results(serving, deadline, permit).await?.pop().ok_or(ServiceError::Internal)
    }
}

/// Waits for the answer of a database's sequencer task.
///
/// # Errors
/// The task's refusal, or `OutcomeUnknown` if the task has dropped the job without an answer.
pub(crate) async fn sequenced(ticket: Ticket) -> Result<Sequenced, ServiceError> {
    ticket.await.unwrap_or_else(|_| Err(interrupted(LeaderHint::default())))
}

/// Waits until a proposed entry is applied on this member, and returns its result.
///
/// # Errors
/// `NotLeader` if nothing was done, and `OutcomeUnknown` if Raft has stopped or has discarded the entry.
pub(crate) async fn applied(answer: Answer) -> Result<CommandResult, ServiceError> {
    match answer.wait().await {
        // Raft refused an earlier proposal that this one depended on, so the log stored a blank entry instead.
        Some(Ok(response)) if response.data.is_blank() => Err(ServiceError::NotLeader(LeaderHint::default())),
        Some(Ok(response)) => Ok(response.data.0),
        Some(Err(error)) => Err(write_error(error)),
        None => Err(interrupted(LeaderHint::default())),
    }
}

/// Awaits `write` until the deadline, or until this leader has lost its majority. Both give `OutcomeUnknown`, because the write may still take effect.
pub(crate) async fn in_time<T>(
    raft: &Raft,
    deadline: &Deadline,
    write: impl Future<Output = Result<T, ServiceError>>,
) -> Result<T, ServiceError> {
    while_confirmed(raft, deadline, write).await.unwrap_or_else(|gave_up| match gave_up {
        GaveUp::Deadline => Err(ServiceError::OutcomeUnknown(Uncertainty::Deadline)),
        GaveUp::MajorityLost => Err(interrupted(LeaderHint::default())),
    })
}

/// Converts openraft's error for a proposal. `ForwardToLeader` means that the command never entered the log, so nothing
/// was done. An entry that this member discarded may still be committed by another leader, so its outcome is unknown.
pub(crate) fn write_error(error: ClientWriteError<TypeConfig>) -> ServiceError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => ServiceError::NotLeader(forward.into()),
        ClientWriteError::LogEntryDiscarded(forward) => interrupted(forward.into()),
        ClientWriteError::ChangeMembershipError(error) => ServiceError::Membership(error.to_string()),
        ClientWriteError::PreconditionFailed(error) => ServiceError::Membership(error.to_string()),
    }
}
