//! Passes the windows of a long search in which nothing matches, outside the sequencer and without log entries.
//!
//! The first window that finds something, or the last one, is evaluated again by the sequencer, on its newest state. So
//! a write never changes a document that no longer matches; like MongoDB, it can miss one that begins to match meanwhile.

use std::time::{Duration, Instant};

use bytes::Bytes;
use coffer_proto::internal::v1::{Command, CommandResult, command::Action};

use super::evaluate_contained;
use crate::engine::{evaluate::Evaluator, state::State};

/// See the module.
pub struct Search {
    state: State,
    command: Command,
}

/// Whether a window ended without a match.
pub fn found_nothing(result: &CommandResult) -> bool {
    !result.resume_after.is_empty()
        && !result.replayed
        && result.error.is_none()
        && result.matched + result.deleted == 0
}

impl Search {
    pub(super) fn new(state: State, command: Command, after: Bytes) -> Self {
        let mut search = Self { state, command };
        search.move_to(after);
        search
    }

    /// Searches for about `time`. Returns whether the command is ready for the sequencer, which also meets any error
    /// again. Blocks.
    pub fn advance(&mut self, time: Duration) -> bool {
        let begun = Instant::now();
        while begun.elapsed() < time {
            match evaluate_contained(&self.state, &self.command, Evaluator::Scout).map(|effect| effect.result)
            {
                Ok(result) if found_nothing(&result) => self.move_to(result.resume_after),
                Ok(_) | Err(_) => return true,
            }
        }
        false
    }

    /// The command, whose window starts where the search has got to.
    pub fn into_command(self) -> Command {
        self.command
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
