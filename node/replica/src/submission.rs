//! The way of a command from its caller to the log, and of its result back.

use std::sync::Arc;

use coffer_proto::internal::v1::{Command, CommandResult};
use coffer_storage::raft::{Proposal, TypeConfig};
use coffer_storage::sequencer::{Request, confirmed, database_of};
use coffer_storage::write_stages::WriteTrace;
use openraft::errors::ClientWriteError;
use tokio::time::timeout_at;

use crate::error::{LeaderHint, ServiceError, Uncertainty, interrupted};
use crate::gate::Permit;
use crate::member::Serving;
use crate::proposal_queue::{Answer, Queued};
use crate::sequencers::{Sequenced, Ticket, Work};
use crate::time::Deadline;

/// Commands on their way, behind those that were submitted before for their database.
pub(crate) enum Submission {
    Queued(Answer),
    Sequenced { ticket: Ticket, is_measured: bool },
}

/// Submits a request. Its latency `is_measured` if it is a client's.
///
/// # Errors
/// Too many are waiting.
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

/// Submits a request again after it has waited. Its retry record must last as long as that of any other write.
async fn resubmit(
    serving: &Serving,
    mut request: Request,
    deadline: &Deadline,
    is_measured: bool,
) -> Result<Submission, ServiceError> {
    if request.commands[0].retry.is_some() {
        // In another term, its sequencer refuses it.
        let stamp = serving.log_clock.stamp(&serving.raft, &serving.engine, deadline).await?;
        request.commands.iter_mut().for_each(|command| command.time_ms = stamp.time_ms);
    }
    submit(serving, request, deadline, is_measured).await
}

/// Passes a command on the admin database to Raft, only in `term`.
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
    /// Waits until the entry is applied on this member, and returns the results of the commands in it. Only shared
    /// commands can have none. While they wait for a transaction, others can use the `permit` of their call.
    ///
    /// # Errors
    /// `NotLeader` if nothing was done; `OutcomeUnknown` if that isn't certain.
    pub(crate) async fn results(
        mut self,
        serving: &Serving,
        deadline: &Deadline,
        mut permit: Option<&mut Permit>,
    ) -> Result<Vec<CommandResult>, ServiceError> {
        loop {
            let (ticket, is_measured) = match self {
                Self::Queued(answer) => return Ok(vec![in_time(deadline, applied(answer)).await?]),
                Self::Sequenced { ticket, is_measured } => (ticket, is_measured),
            };
            match in_time(deadline, sequenced(ticket)).await? {
                Sequenced::Proposed(answer, results) => {
                    return Ok(confirmed(results, in_time(deadline, applied(answer)).await?));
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

    /// As [`Submission::results`], for a single command.
    pub(crate) async fn result(
        self,
        serving: &Serving,
        deadline: &Deadline,
        permit: Option<&mut Permit>,
    ) -> Result<CommandResult, ServiceError> {
        self.results(serving, deadline, permit).await?.pop().ok_or(ServiceError::Internal)
    }
}

/// Waits until the task of a database has answered.
pub(crate) async fn sequenced(ticket: Ticket) -> Result<Sequenced, ServiceError> {
    ticket.await.unwrap_or_else(|_| Err(interrupted(LeaderHint::default())))
}

/// Waits until an entry is applied on this member.
///
/// # Errors
/// As [`Submission::results`].
pub(crate) async fn applied(answer: Answer) -> Result<CommandResult, ServiceError> {
    match answer.wait().await {
        Some(Ok(response)) if response.data.is_blank() => Err(ServiceError::NotLeader(LeaderHint::default())),
        Some(Ok(response)) => Ok(response.data.0),
        Some(Err(error)) => Err(write_error(error)),
        None => Err(interrupted(LeaderHint::default())),
    }
}

/// Waits for a part of a write until the deadline, after which its outcome is unknown.
pub(crate) async fn in_time<T>(
    deadline: &Deadline,
    write: impl Future<Output = Result<T, ServiceError>>,
) -> Result<T, ServiceError> {
    timeout_at(deadline.at(), write).await.unwrap_or(Err(ServiceError::OutcomeUnknown(Uncertainty::Deadline)))
}

/// What an error of a proposal says of its outcome: only a member that doesn't lead can reject a command before it is in
/// its log.
pub(crate) fn write_error(error: ClientWriteError<TypeConfig>) -> ServiceError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => ServiceError::NotLeader(forward.into()),
        ClientWriteError::LogEntryDiscarded(forward) => interrupted(forward.into()),
        ClientWriteError::ChangeMembershipError(error) => ServiceError::Membership(error.to_string()),
        ClientWriteError::PreconditionFailed(error) => ServiceError::Membership(error.to_string()),
    }
}
