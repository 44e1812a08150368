//! Applies committed log entries: their effects become RocksDB write batches, which are then published to readers.
//!
//! Most entries contain effects that the leader has already evaluated, as one *section* of keys and values for each
//! database. Other entries contain a command, such as a change of the catalog or of a system record, or a write by an
//! old release. Each member [evaluates](super::evaluate) such a command itself.
//!
//! # Invariants
//!
//! * An effect from the leader is written unconditionally. After a crash, databases can be at different log indexes, so
//!   a decision that depends on their state could differ between members.
//! * Evaluating a command gives the same effect on every member.
//! * Each write batch includes its database's applied record, the id of the last entry in the batch. During a replay, a
//!   database therefore skips the entries that it already has.
//! * A caller gets the result of its entry only after the effect is published, so it can read its own write.

mod batch;
mod catalog;
mod committed;
mod deferred;
mod delta;
mod flush_wait;
pub mod pieces;
mod plain;
mod sealed;
mod section;
mod tenants;

use std::sync::Arc;

use coffer_document::DocumentError;
use coffer_keyring::{DatabaseId, planted};
use coffer_proto::internal::v1::{
    Command, CommandResult, EntryKind, Event, Events, Section, command::Action,
};
use prost::Message;

use self::{batch::Batch, committed::Content, deferred::Deferral, section::from_section};
pub use self::{
    committed::{Committed, kind_of},
    delta::MIN_BYTES as MIN_DELTA_BYTES,
    sealed::replay,
    section::to_section,
};
pub use super::records::databases_of;
use super::{
    databases::{ApplyProgress, Databases},
    evaluate::{Evaluator, Leading, evaluate, refused},
    state::{Changes, State},
    streams::Streams,
};
use crate::{
    engine::records::{ADMIN, SystemKind, switches::is_tenant_switch},
    error::StorageError,
    instance::Key,
    raft_types::{Entry, LogId, Membership, Outcome, StoredMembership, wire},
};

/// Applies log entries to the databases. Only one caller at a time may pass entries, in the order of the log.
pub struct Applier {
    databases: Arc<Databases>,
    streams: Arc<Streams>,
}

impl Applier {
    pub(super) fn new(databases: Arc<Databases>, streams: Arc<Streams>) -> Self {
        Self { databases, streams }
    }

    /// Applies one entry, publishes its effect, and returns its result. Entries must be passed in the order of the log.
    ///
    /// # Errors
    /// Only errors after which this member cannot continue: the disk fails, data is corrupted, or the command needs a
    /// newer version. If the request itself fails, its error is part of the returned result.
    pub(crate) fn apply(&self, entry: &Entry) -> Result<Outcome, StorageError> {
        let mut outcome = Outcome::default();
        self.apply_all([(Committed::new(entry), ())], |(), applied| outcome = applied)?;
        Ok(outcome)
    }

    /// Applies entries in order. Once the effect of an entry is published, calls `done` with the value that came with
    /// the entry, and with the entry's result.
    ///
    /// Consecutive effects and inserts are published together, and their changes can stay in memory until then. The
    /// caller should therefore limit how many bytes of entries it passes at once.
    ///
    /// # Errors
    /// The same fatal errors as for [`Self::apply`]. `done` is not called for entries that were unpublished at the time
    /// of the error.
    pub(crate) fn apply_all<T>(
        &self,
        entries: impl IntoIterator<Item = (Committed, T)>,
        mut done: impl FnMut(T, Outcome),
    ) -> Result<(), StorageError> {
        let mut batch = Batch::new(&self.databases);
        let mut waiting = Vec::new();
        let mut switched = Vec::new();
        let mut entries = entries.into_iter().peekable();
        let mut turn = None;
        while let Some((entry, caller)) = entries.next() {
            // Hold the apply lock from the first entry of a group until the group is published. Other work, such as
            // installing a snapshot or unlocking a database, then never sees a half-applied group.
            let progress = turn.get_or_insert_with(|| self.databases.apply_turn());
            **progress = ApplyProgress::Unpublished;
            assert!(
                entries.peek().is_none_or(|(next, _)| next.log_id.index > entry.log_id.index),
                "entries are applied in the order of their indexes"
            );
            assert!(
                entry.can_join() || waiting.is_empty(),
                "an entry that cannot join a group is applied after all earlier ones are published"
            );
            let joins_next = entry.can_join() && entries.peek().is_some_and(|(next, _)| next.can_join());
            let log_id = entry.log_id;
            batch.deferral = Deferral::of(&self.databases, &entry);
            let mut membership = None;
            let result = match entry.content? {
                Content::Blank => CommandResult::default(),
                Content::Membership(new) => {
                    membership = Some(apply_membership(&mut batch, &log_id, new)?);
                    CommandResult::default()
                }
                Content::Command(command) => {
                    switched.extend(switched_databases(&command).map(|database| (database, log_id.index)));
                    batch.dated(&log_id, &command, |batch| apply_command(batch, &log_id, &command))?
                }
            };
            waiting.push((caller, Outcome(result)));
            // A group also ends at an entry after which somebody wants a read snapshot of exactly that index.
            // A database can't be opened while its backlog has unpublished sections, and the next entry may need that.
            let may_open_next = batch.keeps_any_closed()
                && entries.peek().is_some_and(|(next, _)| Deferral::of(&self.databases, next).is_none());
            if !joins_next || may_open_next || self.databases.is_awaited(log_id.index) {
                batch.publish(&self.streams, log_id, membership)?;
                for (database, index) in switched.drain(..) {
                    // A closed database has no cursors.
                    let slot = self.databases.map().get(database).ok();
                    slot.and_then(|slot| slot.loaded()).inspect(|instance| instance.note_switch(index));
                }
                **progress = ApplyProgress::Published;
                turn = None;
                waiting.drain(..).for_each(|(caller, outcome)| done(caller, outcome));
            }
        }
        assert!(waiting.is_empty(), "every applied entry is published, and its caller gets the result");
        Ok(())
    }
}

/// The databases of a tenant whose collections `command` replaces by restored ones.
fn switched_databases(command: &Command) -> impl Iterator<Item = DatabaseId> {
    let sections = match &command.action {
        Some(Action::Effects(effects)) if effects.kind == i32::from(EntryKind::Catalog) => {
            &effects.sections[..]
        }
        _ => &[],
    };
    let switched = sections.split_last().filter(|(last, _)| is_tenant_switch(last));
    switched.into_iter().flat_map(|(_, others)| others).map(|section| DatabaseId(section.database_id))
}

/// Stores a new membership in the admin database, unless that database already has this entry. Also records the
/// membership in the log, where a starting member finds it before any database is open. Returns the membership with its
/// log id.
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

/// Applies the command of the entry `log_id` to `batch`, and returns the result for its proposer. For effects with
/// several sections, this is the result of the last section.
fn apply_command(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    command: &Command,
) -> Result<CommandResult, StorageError> {
    // If this member becomes the leader, its timestamps must not be earlier than this one.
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
                // Planted: a transaction's changes to its second database are lost.
                if planted!(SkippedSection) && position == 1 && section.database_id != ADMIN.0 {
                    continue;
                }
                let database = DatabaseId(section.database_id);
                result = match &section.sealed {
                    Some(sealed) => sealed::apply(batch, (log_id, command.now_ms), database, sealed)?,
                    None => plain::apply(batch, (log_id, command.now_ms), section)?,
                };
            }
            result
        }
        // Any other command concerns at most one database, and each member evaluates it there.
        _ => apply_to_database(
            batch,
            (log_id, command.now_ms),
            databases_of(command).pop().unwrap_or(ADMIN),
            |state| {
                evaluate(state, command, log_id.index, Evaluator::Members, Leading::default())
                    .map(|effect| (effect.changes, effect.events.map(numbered), effect.result))
            },
        )?,
    };
    result.format = wire::FORMAT;
    // The stored result of a retried write already has the index of the first attempt, and keeps it.
    if result.applied_index == 0 {
        result.applied_index = log_id.index;
    }
    Ok(result)
}

/// Adds the changes and events of an unencrypted `section` to `batch`. `entry` is the log id and the wall time of the
/// entry that contains the section.
fn apply_section(
    batch: &mut Batch<'_>,
    entry: (&LogId, i64),
    section: &Section,
) -> Result<CommandResult, StorageError> {
    let database_id = section.database_id;
    apply_to_database(batch, entry, DatabaseId(database_id), |state| {
        let (changes, events) = from_section(section, state)?;
        Ok((changes, events, CommandResult { database_id, ..CommandResult::default() }))
    })
}

/// The result of a write to a database that was dropped or never created.
fn no_database() -> CommandResult {
    refused(DocumentError::namespace_not_found("the database does not exist"))
}

/// Calls `effect` with the state of `database` before the entry `log_id`, and adds the returned changes and events to
/// `batch`. `now_ms` is the entry's wall time, which is stored with the events.
///
/// Returns the result from `effect`. Without calling `effect`, returns an empty result if the database already has the
/// entry, and a refusal if the database does not exist.
fn apply_to_database(
    batch: &mut Batch<'_>,
    (log_id, now_ms): (&LogId, i64),
    database: DatabaseId,
    effect: impl FnOnce(&State) -> Result<(Changes, Option<Events>, CommandResult), StorageError>,
) -> Result<CommandResult, StorageError> {
    let (changes, events, result) = match batch.state_before(database, log_id) {
        Ok(Some(state)) => effect(state)?,
        // This is a replay, and nobody waits for the result.
        Ok(None) => return Ok(CommandResult::default()),
        // The database was dropped, or never created. On this result, the leader looks up the database's name again.
        Err(StorageError::DatabaseNotFound(id)) if id == database => return Ok(no_database()),
        // The other members apply this entry, so skipping it here would make this member's data diverge.
        Err(error) => return Err(error),
    };
    batch.add(changes, events.map(|events| (now_ms, events)), log_id)?;
    Ok(result)
}

/// Numbers the change events of an entry from 0, and wraps them for storage. `events` must be all events of the entry,
/// so this does not suit a transaction, whose events are spread over several sections.
pub fn numbered(mut events: Vec<Event>) -> Events {
    (0..).zip(&mut events).for_each(|(number, event)| event.number = number);
    Events { events, ..Events::default() }
}
