//! What a command is doing, for a display beside it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Duration;

/// Notices that are remembered, so that they are not repeated.
const MAX_REMEMBERED: usize = 10_000;

/// What a command is doing.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// Its phase.
    pub phase: Phase,
    /// Those that it has copied or compared.
    pub documents: u64,
    /// Of about how many.
    pub total_documents: u64,
    /// The events that it has applied.
    pub changes: u64,
    /// The age of the last one; zero if no other is waiting. `None` until the first have been read.
    pub lag: Option<Duration>,
    /// What the operator should know, since the last status.
    pub notices: Vec<String>,
}

/// The kind of work that a command is busy with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// Reading both sides.
    #[default]
    Starting,
    /// Copying collections.
    Copying,
    /// Building their indexes.
    Indexing,
    /// Applying changes.
    Following,
    /// Comparing.
    Verifying,
    /// Waiting for the outcome of a `finish` in another process.
    StandingBy,
}

/// The [`Status`] of a command while it changes.
#[derive(Default)]
pub(crate) struct Progress {
    pub status: RefCell<Status>,
    noticed: RefCell<BTreeSet<String>>,
}

impl Progress {
    pub fn take(&self) -> Status {
        let mut status = self.status.borrow_mut();
        Status { notices: std::mem::take(&mut status.notices), ..*status }
    }

    pub fn report(&self, change: impl FnOnce(&mut Status)) {
        change(&mut self.status.borrow_mut());
    }

    /// Shows a notice to the operator, unless the same notice was shown before.
    pub fn notice(&self, text: String) {
        let mut noticed = self.noticed.borrow_mut();
        if noticed.len() == MAX_REMEMBERED {
            noticed.clear();
        }
        if noticed.insert(text.clone()) {
            self.report(|status| status.notices.push(text));
        }
    }
}
