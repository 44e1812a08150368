//! The effects of consecutive entries, which are published together.
//!
//! Small effects on one database also share a write batch: all of them change the collection's count and the applied
//! record, which are then written once.

use std::sync::Arc;

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, CommandResult, Events};
use prost::Message;

use crate::{
    engine::{
        databases::Databases,
        records::{ADMIN, EventLog, SystemKind, shared},
        state::{Changes, State},
        streams::{Streams, Touched},
    },
    error::StorageError,
    instance::{DatabaseInstance, Key},
    raft_types::{LogId, StoredMembership, wire},
};

/// Entries with more changes gain nothing from waiting for others.
const SMALL_BYTES: usize = 32 << 10;

/// The effects of the entries that are not published yet.
pub struct Batch<'a> {
    pub databases: &'a Databases,
    streams: &'a Streams,
    /// The databases of the entries since the last write. That of [`Batch::state_before`] is the last.
    unwritten: Vec<Unwritten>,
    unpublished: Vec<Arc<DatabaseInstance>>,
    /// What waiting readers are told when it is published.
    pub touched: Touched,
    /// That of the current entry, until it joins its changes to the admin database, which takes an entry only once.
    tick: Option<Changes>,
}

struct Unwritten {
    /// With the changes as its overlay.
    state: State,
    /// The last entry among them.
    through: Option<LogId>,
}

impl<'a> Batch<'a> {
    pub fn new(databases: &'a Databases, streams: &'a Streams) -> Self {
        Self {
            databases,
            streams,
            unwritten: Vec::new(),
            unpublished: Vec::new(),
            touched: Touched::default(),
            tick: None,
        }
    }

    /// Gives an entry its cluster time, and has `apply` add its changes.
    ///
    /// # Errors
    /// Those of `apply`; the disk fails.
    pub fn dated<T>(
        &mut self,
        log_id: &LogId,
        command: &Command,
        apply: impl FnOnce(&mut Self) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        self.tick = self.databases.clock().advance(log_id.index, command)?;
        let result = apply(self)?;
        if let Some(tick) = self.tick.take()
            && self.state_before(ADMIN, log_id)?.is_some()
            && let Some(admin) = self.unwritten.last_mut()
        {
            admin.state.add(Arc::new(tick));
            admin.through = Some(*log_id);
        }
        Ok(result)
    }

    /// Lets [`Batch::state_before`] find a locked database, until the next write.
    pub fn take_in(&mut self, instance: &Arc<DatabaseInstance>) {
        if self.unwritten.is_empty() {
            self.unwritten.push(Unwritten { state: State::written(instance.clone()), through: None });
        }
    }

    /// The state of a database before the entry `log_id`; `None` if it already has that entry.
    ///
    /// # Errors
    /// `DatabaseNotFound`; the disk fails.
    pub fn state_before(&mut self, id: DatabaseId, log_id: &LogId) -> Result<Option<&State>, StorageError> {
        let database = match self.unwritten.iter().position(|known| known.state.instance.id() == id) {
            Some(position) => self.unwritten.swap_remove(position),
            None => match self.databases.instance(id) {
                // A replay of what it had before its conversion.
                Err(StorageError::Locked(_))
                    if self.databases.map().get(id)?.applied_end() > log_id.index =>
                {
                    return Ok(None);
                }
                instance => Unwritten { state: State::written(instance?), through: None },
            },
        };
        self.unwritten.push(database);
        Ok(self.unwritten.last().map(|last| &last.state).filter(|state| !state.instance.has(log_id.index)))
    }

    /// Adds the changes of the entry `log_id` to the database of [`Batch::state_before`], and its `events` with their
    /// wall time if it has recorded them.
    ///
    /// # Errors
    /// The disk fails, or a stored result is unreadable.
    pub fn add(
        &mut self,
        mut changes: Changes,
        events: Option<(i64, Events)>,
        log_id: &LogId,
    ) -> Result<(), StorageError> {
        let Some(Unwritten { state, through }) = self.unwritten.last_mut() else {
            unreachable!("changes are made of a state")
        };
        add_index_to_results(&mut changes, &state.instance, log_id.index)?;
        self.touched.add(state.instance.id(), events.as_ref().map(|(_, events)| events));
        shared::maintain(state, &mut changes)?;
        if let Some((wall_ms, events)) = events {
            let writes_end = through.map_or(state.writes_end(), |last| last.index + 1);
            EventLog::with_writes(state, writes_end)?.append(&mut changes, log_id.index, wall_ms, events)?;
        }
        // Every commit of a transaction writes there, and must not wake all who watch the system records.
        if state.instance.id() == ADMIN && changes.get(Key::LAST_COMMIT).is_none() {
            let changes_kind =
                |kind: SystemKind| changes.with_prefix(&Key::system(kind.number(), "")).next().is_some();
            self.databases
                .note_system_change(changes_kind(SystemKind::User) || changes_kind(SystemKind::Role));
        }
        if let Some(tick) = self.tick.take_if(|_| state.instance.id() == ADMIN) {
            changes.append(tick);
        }
        if changes.size_in_bytes() <= SMALL_BYTES && !changes.is_barrier() {
            state.add(Arc::new(changes));
            *through = Some(*log_id);
            return Ok(());
        }
        let instance = state.instance.clone();
        self.write()?;
        self.write_changes(instance, &changes, log_id)
    }

    /// Writes all changes.
    ///
    /// # Errors
    /// The disk fails.
    pub fn write(&mut self) -> Result<(), StorageError> {
        while let Some(Unwritten { state, through }) = self.unwritten.pop() {
            if let Some(log_id) = through {
                self.write_changes(
                    state.instance.clone(),
                    &state.into_overlay().unwrap_or_default(),
                    &log_id,
                )?;
            }
        }
        Ok(())
    }

    /// Writes all changes, and publishes them as the effects of the entries up to `log_id`.
    ///
    /// # Errors
    /// The disk fails.
    pub fn publish(
        &mut self,
        log_id: LogId,
        membership: Option<StoredMembership>,
    ) -> Result<(), StorageError> {
        self.write()?;
        self.streams.announce(log_id.index, std::mem::take(&mut self.touched));
        self.databases.publish(Some(log_id), membership, &self.unpublished);
        self.unpublished.clear();
        Ok(())
    }

    fn write_changes(
        &mut self,
        instance: Arc<DatabaseInstance>,
        changes: &Changes,
        log_id: &LogId,
    ) -> Result<(), StorageError> {
        assert!(!instance.has(log_id.index), "an entry changes a database once, and in order");
        match instance.write(changes, log_id) {
            Ok(()) => self.unpublished.push(instance),
            // Its isolation takes these entries from the log again, before any checkpoint lets the log go.
            Err(_) if instance.is_damaged() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// A write is evaluated before it has a log index, which its retries must return.
fn add_index_to_results(
    changes: &mut Changes,
    instance: &DatabaseInstance,
    index: u64,
) -> Result<(), StorageError> {
    for value in changes.values_mut(Key::SESSIONS) {
        let mut session = instance.decode_session(value)?;
        if let Some(first) = session.first.as_mut().filter(|first| first.applied_index == 0) {
            first.applied_index = index;
            *value = session.encode_to_vec().into();
        }
    }
    for value in changes.values_mut(Key::PARTS) {
        let result = wire::decode("result", value, |result: &CommandResult| result.format);
        let result = result.map_err(|error| instance.record(error))?;
        *value = CommandResult { applied_index: index, ..result }.encode_to_vec().into();
    }
    Ok(())
}
