//! Moves a running replica set to another, over MongoDB's driver: to Coffer, or back. `docs/migrating.md` is the manual.
//!
//! An event of the source only says *what* has changed. The document, or the collection, is then read as it is now and
//! written whole. So every step can be retried, and after a failure or a kill the work simply begins again at the
//! last saved position.
//!
//! | file | content |
//! | --- | --- |
//! | `check`, `follow`, `verify`, `finish`, `promote` | the five commands |
//! | `server`, `changes`, `catalog`, `definition` | reading either side |
//! | `rights`, `storable`, `quiet` | whether a login sees everything, a document fits, and the source is at rest |
//! | `tenant_keys` | whether a tenant's database stays under its key |
//! | `collections`, `copy`, `schema`, `documents`, `series`, `users` | making the target equal to the source |
//! | `search_indexes` | reading, checking, comparing and copying search indexes |
//! | `split` | the same for shared collections, whose documents go to a database for each tenant |
//! | `target` | how far that is, which process may write, and how the others are refused |
//!
//! Invariants:
//! - The source is never written, and nothing is written to a local disk.
//! - Whatever has no event after the saved position is equal on both sides. Time series, `system.js`, search indexes
//!   and users have no events, and are compared instead.
//! - The target loses only what a migration has made, or was told to replace.
//! - What a finished migration has handed over is never written again, not even by a process that was paused.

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
mod progress;
mod promote;
mod quiet;
mod rights;
mod schema;
mod search_indexes;
mod series;
mod server;
mod split;
mod storable;
mod target;
mod tenant_keys;
mod users;
mod verify;

pub use catalog::Selection;
pub use check::{CheckOptions, Item, Verdict, check};
pub use error::Error;
pub use finish::FinishOptions;
pub use follow::RunOptions;
pub use progress::{Phase, Status};
pub use promote::Promotion;
pub use server::{Endpoint, Server};
pub use split::Split;
pub use target::Target;
pub use verify::{Finding, Verification};

use crate::split::{Places, Router};
use crate::target::state::{self, State};

/// What the public functions return. An `async fn` would compile MongoDB's driver into its caller, and be optimised with it.
pub type Pending<'a, T> = futures::future::LocalBoxFuture<'a, Result<T, Error>>;

/// Two replica sets, of which one is made a copy of the other.
pub struct Migration {
    source: Server,
    target: Target,
    selection: Selection,
    /// Only for a split.
    router: Option<Router>,
    places: Places,
}

impl Migration {
    /// The `selection` of a migration in progress can only be narrowed.
    ///
    /// # Errors
    /// Both are the same set without a split, the split is invalid, or the target is in the middle of another migration.
    pub fn new(source: Server, target: Server, selection: Selection) -> Pending<'static, Self> {
        Box::pin(async move {
            let target = Target::new(target).await?;
            let mut migration = Self { source, target, selection, router: None, places: Places::default() };
            if let Some(state) = migration.retry(async || state::read(&migration.target).await).await? {
                migration.selection = migration.selection_in(state)?;
            }
            let Self { source, target, selection, .. } = &migration;
            if source.set.is_same(&target.set) && selection.split.is_none() {
                let why = "the source and the target are the same replica set: name the target with --to or --endpoint";
                return Err(Error::Usage(why.into()));
            }
            let finished = migration.retry(async || state::history(target).await).await?;
            migration.router = Router::new(selection, &source.set, Some(&target.set), &finished)?;
            Ok(migration)
        })
    }

    /// For a display beside the running command.
    pub fn status(&self) -> Status {
        self.target.status()
    }

    /// What this command moves of a migration in progress, if that is its own.
    fn selection_in(&self, state: State) -> Result<Selection, Error> {
        if !state.source.is_same(&self.source.set) {
            return Err(Error::Refused(format!(
                "the target has an unfinished migration from {}: finish that, or drop the database {} to abandon it",
                state.source.hosts.join(","),
                state::DATABASE
            )));
        }
        state.selection.narrowed(self.selection.clone())
    }

    fn report(&self, change: impl FnOnce(&mut Status)) {
        self.target.progress.report(change);
    }

    fn notice(&self, text: String) {
        self.target.progress.notice(text);
    }

    async fn retry<T>(&self, work: impl AsyncFnMut() -> Result<T, Error>) -> Result<T, Error> {
        self.target.progress.retry(work).await
    }
}
