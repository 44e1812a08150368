//! Passes the windows of a long search in which nothing matches, outside the sequencer and without log entries.
//!
//! The first window that finds something, or the last one, is evaluated again by the sequencer, on its newest state. So
//! a write never changes a document that no longer matches; like MongoDB, it can miss one that begins to match meanwhile.
//!
//! Invariant: a write of one document that follows an index finds nothing only if one state had no match at all.

use std::time::{Duration, Instant};

use bytes::Bytes;
use coffer_proto::internal::v1::{Command, CommandResult, ScanWindow, command::Action};

use super::{Continuation, Grouping, Origin, Request, evaluate_contained};
use crate::engine::{
    evaluate::{Evaluator, Leading, is_in_index},
    state::State,
};

/// Passes the windows of a long search in which nothing matches, outside the sequencer and without log entries.
pub struct Search {
    state: State,
    command: Command,
    term: u64,
    origin: Origin,
    continuation: Continuation,
    /// Whether all earlier windows were searched in the same state.
    is_whole: bool,
}

/// Whether a window ended without a match.
pub fn found_nothing(result: &CommandResult) -> bool {
    !result.resume_after.is_empty()
        && !result.replayed
        && result.error.is_none()
        && result.matched + result.deleted == 0
}

/// Whether the last window of a write of one document ended without a match, whose index entry may have moved past it.
pub fn may_have_missed(command: &Command, result: &CommandResult, continuation: &Continuation) -> bool {
    let is_single = match &command.action {
        Some(Action::Update(action)) => !action.multi,
        Some(Action::Delete(action)) => !action.multi,
        _ => false,
    };
    is_single
        && ends_without_match(result)
        && window_of(command.action.as_ref()).is_some_and(|window| is_in_index(&window.after))
        && !continuation.has_seen_no_match()
}

/// The window of an update or a deletion. The first command of a statement has none.
pub fn window_of(action: Option<&Action>) -> Option<&ScanWindow> {
    match action? {
        Action::Update(action) => action.window.as_ref(),
        Action::Delete(action) => action.window.as_ref(),
        _ => None,
    }
}

fn ends_without_match(result: &CommandResult) -> bool {
    result.resume_after.is_empty() && !result.replayed && result.matched + result.deleted == 0
}

impl Search {
    /// Continues at `after` the command of `request`, whose window in `state` has found nothing.
    pub(super) fn new(state: State, request: &Request, after: Bytes) -> Self {
        let command = request.commands[0].clone();
        let is_whole = after.is_empty()
            || window_of(command.action.as_ref()).is_none_or(|window| window.after.is_empty());
        let continuation = request.continuation.clone();
        let mut search =
            Self { state, command, term: request.term, origin: request.origin, continuation, is_whole };
        search.move_to(after);
        search
    }

    /// Searches for about `time`. Returns whether the command is ready for the sequencer, which also meets any error
    /// again. Blocks.
    pub fn advance(&mut self, time: Duration) -> bool {
        let begun = Instant::now();
        while begun.elapsed() < time {
            let leading = Leading { worklist: Some(self.continuation.worklist()), current_ms: None };
            let effect = evaluate_contained(&self.state, &self.command, Evaluator::Prescan, leading);
            match effect.map(|effect| effect.result) {
                Ok(result) if found_nothing(&result) => self.move_to(result.resume_after),
                Ok(result) if self.is_whole && ends_without_match(&result) => {
                    self.continuation.note_no_match();
                    return true;
                }
                Ok(_) | Err(_) => return true,
            }
        }
        false
    }

    /// The request for the window that the search has got to.
    pub fn into_request(self) -> Request {
        Request {
            continuation: self.continuation,
            origin: self.origin,
            ..Request::new(self.term, vec![self.command], Grouping::Alone)
        }
    }

    fn move_to(&mut self, after: Bytes) {
        let window = match &mut self.command.action {
            Some(Action::Update(action)) => &mut action.window,
            Some(Action::Delete(action)) => &mut action.window,
            _ => unreachable!("only updates and deletions search"),
        };
        window.get_or_insert_default().after = after;
    }
}
