//! Applies log entries: their effects become write batches, which are then published.
//!
//! Invariants: what the leader has evaluated is written without a condition. A command in the log is first
//! [evaluated](super::evaluate) into an effect, identically on every member. Each write batch contains the applied
//! record of its database, so an instance skips the entries that it has.

mod batch;
mod catalog;
mod committed;
mod delta;
pub mod pieces;
mod sealed;
mod section;
mod tenants;

use std::sync::Arc;

use coffer_document::DocumentError;
use coffer_keyring::{DatabaseId, planted};
use coffer_proto::internal::v1::{Command, CommandResult, Event, Events, Section, command::Action};
use prost::Message;

use self::{batch::Batch, committed::Content, section::from_section};
pub use self::{
    committed::{Committed, databases_of, kind_of},
    delta::MIN_BYTES as MIN_DELTA_BYTES,
    section::to_section,
};
use super::{
    databases::Databases,
    evaluate::{Evaluator, Leading, evaluate, refused},
    state::{Changes, State},
    streams::Streams,
};
use crate::{
    engine::records::{ADMIN, SystemKind},
    error::StorageError,
    instance::Key,
    raft_types::{Entry, LogId, Membership, Outcome, StoredMembership, wire},
};

/// Applies the entries of the log. One caller passes them, in order.
pub struct Applier {
    databases: Arc<Databases>,
    streams: Arc<Streams>,
}

impl Applier {
    pub(super) fn new(databases: Arc<Databases>, streams: Arc<Streams>) -> Self {
        Self { databases, streams }
    }

    /// Applies one entry. Entries come in order.
    ///
    /// # Errors
    /// Only errors after which this member can't continue: the disk, corruption, a command of a newer version. Problems
    /// of the request are part of the result.
    pub(crate) fn apply(&self, entry: &Entry) -> Result<Outcome, StorageError> {
        let mut outcome = Outcome::default();
        self.apply_all([(Committed::new(entry), ())], |(), applied| outcome = applied)?;
        Ok(outcome)
    }

    /// Applies entries as [`Self::apply`] does, and passes each result to `done` when its effect is published.
    /// Consecutive effects and inserts are published together, so the caller limits their size.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub(crate) fn apply_all<T>(
        &self,
        entries: impl IntoIterator<Item = (Committed, T)>,
        mut done: impl FnMut(T, Outcome),
    ) -> Result<(), StorageError> {
        let mut batch = Batch::new(&self.databases, &self.streams);
        let mut waiting = Vec::new();
        let mut entries = entries.into_iter().peekable();
        let mut turn = None;
        while let Some((entry, caller)) = entries.next() {
            turn.get_or_insert_with(|| self.databases.apply_turn());
            assert!(
                entries.peek().is_none_or(|(next, _)| next.log_id.index > entry.log_id.index),
                "entries come in order"
            );
            let joins_next = entry.can_join() && entries.peek().is_some_and(|(next, _)| next.can_join());
            let log_id = entry.log_id;
            let mut membership = None;
            let result = match entry.content? {
                Content::Blank => CommandResult::default(),
                Content::Membership(new) => {
                    membership = Some(apply_membership(&mut batch, &log_id, new)?);
                    CommandResult::default()
                }
                Content::Command(command) => {
                    batch.dated(&log_id, &command, |batch| apply_command(batch, &log_id, &command))?
                }
            };
            waiting.push((caller, Outcome(result)));
            if !joins_next || self.databases.is_awaited(log_id.index) {
                batch.publish(log_id, membership)?;
                turn = None;
                waiting.drain(..).for_each(|(caller, outcome)| done(caller, outcome));
            }
        }
        Ok(())
    }
}

fn apply_membership(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    new: Membership,
) -> Result<StoredMembership, StorageError> {
    let stored = StoredMembership::new(Some(*log_id), new);
    if batch.state_before(ADMIN, log_id)?.is_some() {
        let mut changes = Changes::default();
        changes.put(Key::MEMBERSHIP, wire::stored_membership_to_pb(&stored).encode_to_vec());
        batch.add(changes, None, log_id)?;
        batch.write()?;
    }
    batch.databases.log().save_membership(&stored)?;
    Ok(stored)
}

fn apply_command(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    command: &Command,
) -> Result<CommandResult, StorageError> {
    batch.databases.log().wall_clock().observe(command.now_ms);
    let mut result = match &command.action {
        Some(Action::CreateDatabase(action)) => catalog::create(batch, log_id, command, action)?,
        Some(Action::DropDatabase(action)) => catalog::drop(batch, log_id, command, action)?,
        Some(Action::ConvertDatabase(action)) => tenants::convert(batch, log_id, command, action)?,
        Some(Action::PutSystemRecord(action)) if action.kind == SystemKind::Tenant.number() => {
            tenants::put(batch, log_id, command, action)?
        }
        Some(Action::Effects(effects)) => {
            let mut result = CommandResult::default();
            for (position, section) in effects.sections.iter().enumerate() {
                // Planted: half of a transaction is lost.
                if planted!(SkippedSection) && position == 1 && section.database_id != ADMIN.0 {
                    continue;
                }
                let database = DatabaseId(section.database_id);
                result = match &section.sealed {
                    Some(sealed) => sealed::apply(batch, (log_id, command.now_ms), database, sealed)?,
                    None => apply_section(batch, (log_id, command.now_ms), section)?,
                };
            }
            result
        }
        _ => {
            within(batch, (log_id, command.now_ms), databases_of(command).pop().unwrap_or(ADMIN), |state| {
                evaluate(state, command, log_id.index, Evaluator::Members, Leading::default())
                    .map(|effect| (effect.changes, effect.events.map(numbered), effect.result))
            })?
        }
    };
    result.format = wire::FORMAT;
    // A replayed result has the index of the first try.
    if result.applied_index == 0 {
        result.applied_index = log_id.index;
    }
    Ok(result)
}

fn apply_section(
    batch: &mut Batch<'_>,
    entry: (&LogId, i64),
    section: &Section,
) -> Result<CommandResult, StorageError> {
    let database_id = section.database_id;
    within(batch, entry, DatabaseId(database_id), |state| {
        let (changes, events) = from_section(section, state)?;
        Ok((changes, events, CommandResult { database_id, ..CommandResult::default() }))
    })
}

fn no_database() -> CommandResult {
    refused(DocumentError::namespace_not_found("the database does not exist"))
}

/// Adds the changes that `effect` makes of a database's state, unless it has them or was dropped.
fn within(
    batch: &mut Batch<'_>,
    (log_id, now_ms): (&LogId, i64),
    database: DatabaseId,
    effect: impl FnOnce(&State) -> Result<(Changes, Option<Events>, CommandResult), StorageError>,
) -> Result<CommandResult, StorageError> {
    let (changes, events, result) = match batch.state_before(database, log_id) {
        Ok(Some(state)) => effect(state)?,
        Ok(None) => return Ok(CommandResult::default()),
        // Dropped, or never created: the leader looks the name up again.
        Err(StorageError::DatabaseNotFound(id)) if id == database => return Ok(no_database()),
        // The other members have it: this one must not continue without it.
        Err(error) => return Err(error),
    };
    batch.add(changes, events.map(|events| (now_ms, events)), log_id)?;
    Ok(result)
}

/// All events of an entry that is no transaction.
pub fn numbered(mut events: Vec<Event>) -> Events {
    (0..).zip(&mut events).for_each(|(number, event)| event.number = number);
    Events { events, ..Events::default() }
}
