//! Small inserts that wait together share an entry, which costs members more than such an insert itself.
//!
//! Each keeps its retry token and its result. Other writes don't join: a restore must be able to stop just before one.

use std::collections::VecDeque;

use coffer_proto::internal::v1::{Command, CommandResult, command::Action};
use coffer_storage::sequencer::{Grouping, Request, Sequencer, Step, confirmed};
use coffer_storage::{Engine, StorageError};

use super::{Caller, Job, Sequenced, Work};
use crate::proposal_queue::Answer;
use crate::submission::applied;

/// The calls of an entry, and the documents of each.
const MAX_CALLS: usize = 64;
const MAX_DOCUMENTS: usize = 8;

/// The command of a request that may share its entry.
pub(super) fn joinable(request: &Request) -> Option<&Command> {
    let is_small = |command: &&Command| matches!(&command.action, Some(Action::Insert(insert)) if insert.documents.len() <= MAX_DOCUMENTS);
    let may_join = request.grouping == Grouping::Alone && request.turn.is_none() && request.is_evaluated();
    request.commands.first().filter(|_| may_join).filter(is_small)
}

/// As [`Sequencer::sequence`]. The callers of the `waiting` jobs that are in the proposal too move to `joined`.
pub(super) fn sequence(
    sequencer: &mut Sequencer,
    engine: &Engine,
    request: &Request,
    waiting: &mut VecDeque<Job>,
    joined: &mut Vec<Caller>,
) -> Result<Step, StorageError> {
    let shared =
        with_followers(request, waiting).map(|shared| sequencer.sequence(engine.transactions(), &shared));
    match shared.transpose()? {
        None | Some(Step::Unshared) => sequencer.sequence(engine.transactions(), request),
        Some(step) => {
            if let Step::Propose(_, results) = &step {
                joined.extend(waiting.drain(..results.len() - 1).map(|job| job.caller));
            }
            Ok(step)
        }
    }
}

/// Gives each caller its result when their entry is applied.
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

fn with_followers(request: &Request, waiting: &VecDeque<Job>) -> Option<Request> {
    let first = joinable(request)?;
    let is_alike = |next: &&Command| (next.feature, next.skips_events) == (first.feature, first.skips_events);
    let followers = waiting.iter().map_while(|job| match &job.work {
        Work::Write(next, _) if next.term == request.term && !job.caller.is_closed() => {
            joinable(next).filter(is_alike)
        }
        _ => None,
    });
    followers.clone().next()?;
    let commands = [first].into_iter().chain(followers).take(MAX_CALLS).cloned().collect();
    Some(Request::new(request.term, commands, Grouping::Shared { ordered: false }))
}
