//! Moves a running replica set to another, over MongoDB's driver: to Coffer, or back. `docs/migrating.md` is the manual.
//!
//! An event of the source only says *what* has changed. The document, or the collection, is then read as it is now and
//! written whole. So every step can be repeated, and after a failure or a kill the work simply begins again at the
//! last saved position.
//!
//! | file | content |
//! | --- | --- |
//! | `check`, `follow`, `verify`, `finish` | the four commands |
//! | `server`, `changes`, `catalog`, `definition` | reading either side |
//! | `collections`, `copy`, `schema`, `documents`, `series`, `users` | making the target equal to the source |
//! | `state` | how far that is, stored in the target |
//!
//! Invariants:
//! - The source is never written, and nothing is written to a local disk.
//! - Whatever has no event after the saved position is equal on both sides. Time series, `system.js` and users have no
//!   events, and are compared instead.
//! - The target loses only what a migration has made, or was told to replace.

mod catalog;
mod changes;
mod check;
mod collections;
mod copy;
mod definition;
mod documents;
mod error;
mod finish;
mod follow;
mod schema;
mod series;
mod server;
mod state;
mod users;
mod verify;

use std::cell::RefCell;
use std::time::Duration;

pub use catalog::Selection;
pub use check::{Item, Verdict, check};
pub use error::Error;
pub use follow::RunOptions;
pub use server::{Endpoint, Server};
pub use verify::{Finding, Verification};

/// Two replica sets, of which one is made a copy of the other.
pub struct Migration {
    source: Server,
    target: Server,
    selection: Selection,
    status: RefCell<Status>,
}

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

/// See [`Status`].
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
}

impl Migration {
    /// The `selection` of a migration in progress can only be narrowed.
    ///
    /// # Errors
    /// Both are the same set, or the target is in the middle of another migration.
    pub async fn new(source: Server, target: Server, selection: Selection) -> Result<Self, Error> {
        if source.set.is_same(&target.set) {
            return Err(Error::Usage(
                "the source and the target are the same replica set: name the target with --to or --endpoint"
                    .into(),
            ));
        }
        let mut migration = Self { source, target, selection, status: RefCell::default() };
        if let Some(state) = migration.retry(async || state::read(&migration.target).await).await? {
            if !state.source.is_same(&migration.source.set) {
                return Err(Error::Refused(format!(
                    "the target has an unfinished migration from {}: finish that, or drop the database {} to abandon it",
                    state.source.hosts.join(","),
                    state::DATABASE
                )));
            }
            migration.selection = state.selection.narrowed(migration.selection)?;
        }
        Ok(migration)
    }

    /// For a display beside the running command.
    pub fn status(&self) -> Status {
        let mut status = self.status.borrow_mut();
        Status { notices: std::mem::take(&mut status.notices), ..*status }
    }

    fn report(&self, change: impl FnOnce(&mut Status)) {
        change(&mut self.status.borrow_mut());
    }
}
