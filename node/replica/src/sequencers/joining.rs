//! Combines small inserts of different calls, which wait for the same sequencer, into one log entry. An entry costs the
//! members more than such an insert itself.
//!
//! Each call keeps its own retry token and result. Other writes are not combined, because a point-in-time restore must
//! be able to stop just before any of them.

use std::collections::VecDeque;

use coffer_proto::internal::v1::{Command, CommandResult, command::Action};
use coffer_storage::sequencer::{Grouping, Request, Sequencer, Step, confirmed};
use coffer_storage::{Engine, StorageError};

use super::{Caller, Job, Sequenced, Work};
use crate::proposal_queue::Answer;
use crate::submission::applied;

/// The maximum number of calls that share one entry.
const MAX_CALLS: usize = 64;
/// The maximum number of documents in an insert that shares an entry with other calls.
const MAX_DOCUMENTS: usize = 8;

/// Returns the command of `request` if it may share an entry with other calls: a single small insert that has
/// not waited for a lock.
pub(super) fn joinable(request: &Request) -> Option<&Command> {
    let is_small = |command: &&Command| matches!(&command.action, Some(Action::Insert(insert)) if insert.documents.len() <= MAX_DOCUMENTS);
    let may_join = request.grouping == Grouping::Alone && request.turn.is_none();
    request.commands.first().filter(|_| may_join).filter(is_small)
}

/// Evaluates `request` with [`Sequencer::sequence`], if possible in one entry with the small inserts at the front of
/// `waiting`. Jobs that became part of the proposal are removed from `waiting`, and their callers added to `joined`.
pub(super) fn sequence(
    sequencer: &mut Sequencer,
    engine: &Engine,
    request: &Request,
    waiting: &mut VecDeque<Job>,
    joined: &mut Vec<Caller>,
) -> Result<Step, StorageError> {
    let shared =
        combined_request(request, waiting).map(|shared| sequencer.sequence(engine.transactions(), &shared));
    match shared.transpose()? {
        // No other insert can join, or `request` needs an entry of its own.
        None | Some(Step::Unshared) => sequencer.sequence(engine.transactions(), request),
        Some(step) => {
            if let Step::Propose(_, results) = &step {
                // The entry may hold fewer commands than were offered. Its first result belongs to `request`.
                joined.extend(waiting.drain(..results.len() - 1).map(|job| job.caller));
            }
            Ok(step)
        }
    }
}

/// Waits until a shared entry is applied, and sends each caller its own result, or the entry's error. `callers` and
/// `results` are in the same order.
pub(super) async fn answer(
    entry: Answer,
    callers: impl Iterator<Item = Caller>,
    results: Vec<CommandResult>,
) {
    let outcome = applied(entry).await;
    for (caller, result) in callers.zip(results) {
        drop(
            caller.send(outcome.clone().map(|applied| Sequenced::Applied(confirmed(vec![result], applied)))),
        );
    }
}

/// Builds one request from `request` and the consecutive joinable inserts at the front of `waiting` that have the same
/// term, origin, dependency, feature version and event setting. Returns `None` if `request` is not joinable, or no insert can join it.
fn combined_request(request: &Request, waiting: &VecDeque<Job>) -> Option<Request> {
    let first = joinable(request)?;
    let is_alike = |next: &&Command| (next.feature, next.skips_events) == (first.feature, first.skips_events);
    let joiners = waiting.iter().map_while(|job| match &job.work {
        Work::Write(next, _)
            if next.term == request.term
                && next.origin == request.origin
                && next.depends_on == request.depends_on
                && !job.caller.is_closed() =>
        {
            joinable(next).filter(is_alike)
        }
        _ => None,
    });
    joiners.clone().next()?;
    let commands = [first].into_iter().chain(joiners).take(MAX_CALLS).cloned().collect();
    Some(Request {
        origin: request.origin,
        depends_on: request.depends_on,
        ..Request::new(request.term, commands, Grouping::Shared { ordered: false })
    })
}
