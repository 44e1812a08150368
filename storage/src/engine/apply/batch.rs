//! Collects the effects of consecutive log entries, writes them to their databases, and publishes them together.
//!
//! Small effects on the same database are merged into one RocksDB write batch. Keys that each of them changes, such as
//! the collection's document count and the applied record, are then written only once.

use std::{collections::BTreeMap, sync::Arc};

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, CommandResult, Events};
use prost::Message;

use super::deferred::Deferral;
use crate::{
    engine::{
        databases::{Databases, KeptClosed},
        records::{ADMIN, EventLog, SystemKind, shared, switches},
        state::{Changes, State},
        streams::{Streams, Touched},
    },
    error::StorageError,
    instance::{DatabaseInstance, Key},
    raft_types::{LogId, StoredMembership, wire},
};

/// Changes up to this size are merged with those of neighbouring entries. Larger ones gain nothing from that, and are
/// written immediately.
const SMALL_BYTES: usize = 32 << 10;

/// The effects of the entries that are applied but not yet published.
///
/// For each database that an entry changes, call [`Batch::state_before`] and then [`Batch::add`]. After the last entry,
/// call [`Batch::publish`].
pub struct Batch<'a> {
    pub databases: &'a Databases,
    /// The databases that were accessed since the last write, with their pending changes. The last element is the
    /// database of the latest [`Batch::state_before`] call, to which [`Batch::add`] adds.
    unwritten: Vec<Unwritten>,
    /// The instances with writes that readers cannot see yet.
    unpublished: Vec<Arc<DatabaseInstance>>,
    /// What the entries have changed. The change streams that watch it are woken when the batch is published.
    pub touched: Touched,
    /// The current entry's change of the cluster clock, if it has one and that is not added yet. It is merged into the
    /// entry's other changes to the admin database, because a database accepts only one write for each entry.
    tick: Option<Changes>,
    /// Set while the current entry's sections may be deferred.
    pub deferral: Option<Deferral>,
    /// The closed databases whose backlogs have sections of this batch.
    kept_closed: BTreeMap<DatabaseId, KeptClosed>,
}

/// The changes to one database that are not written to RocksDB yet.
struct Unwritten {
    /// The written state of the database, with the pending changes as its overlay.
    state: State,
    /// The last entry whose changes are in the overlay; `None` if the database was only read.
    through: Option<LogId>,
}

impl<'a> Batch<'a> {
    pub fn new(databases: &'a Databases) -> Self {
        Self {
            databases,
            unwritten: Vec::new(),
            unpublished: Vec::new(),
            touched: Touched::default(),
            tick: None,
            deferral: None,
            kept_closed: BTreeMap::new(),
        }
    }

    /// Notes that the current entry has added a section to the backlog of the database `id`.
    pub fn note_backlog(&mut self, id: DatabaseId) {
        self.touched.add_unread(id);
        self.databases.work_queues().add([id]);
    }

    /// Keeps a database closed until the next publication.
    pub fn hold(&mut self, database: KeptClosed) {
        self.kept_closed.insert(database.id(), database);
    }

    /// Whether this batch keeps the database `id` closed.
    pub fn keeps_closed(&self, id: DatabaseId) -> bool {
        self.kept_closed.contains_key(&id)
    }

    pub fn keeps_any_closed(&self) -> bool {
        !self.kept_closed.is_empty()
    }

    /// Advances the cluster clock for the entry `log_id`, calls `apply` to add the entry's changes, and returns the
    /// result of `apply`. If the entry starts a new second of the clock (a *tick*), the tick is stored in the admin
    /// database as part of the entry.
    ///
    /// # Errors
    /// `apply` returns an error, or the disk fails.
    pub fn dated<T>(
        &mut self,
        log_id: &LogId,
        command: &Command,
        apply: impl FnOnce(&mut Self) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        self.tick = self.databases.clock().advance(log_id.index, command)?;
        let result = apply(self)?;
        // If the tick is still here, the entry has not changed the admin database, so add the tick on its own.
        if let Some(tick) = self.tick.take()
            && self.state_before(ADMIN, log_id)?.is_some()
            && let Some(admin) = self.unwritten.last_mut()
        {
            admin.state.add(Arc::new(tick));
            admin.through = Some(*log_id);
        }
        Ok(result)
    }

    /// Makes [`Batch::state_before`] use `instance` until the next write, instead of looking up the database. This is
    /// needed for a backlog, whose database is locked or belongs to a copy that is not live yet. The batch must not be
    /// used for any other database.
    pub fn use_instance(&mut self, instance: &Arc<DatabaseInstance>) {
        assert!(
            self.unwritten.iter().all(|known| Arc::ptr_eq(&known.state.instance, instance)),
            "the batch of a backlog writes to only one instance"
        );
        if self.unwritten.is_empty() {
            self.unwritten.push(Unwritten { state: State::written(instance.clone()), through: None });
        }
    }

    /// Returns the state of the database `id` before the entry `log_id`, including this batch's pending changes, and
    /// selects that database for [`Batch::add`]. Opens the database if necessary. Returns `None` if the database
    /// already has the entry, which happens during a replay.
    ///
    /// # Errors
    /// `DatabaseNotFound` if the database does not exist, and `Locked` if it is locked and lacks the entry. Other
    /// errors if the database cannot be opened.
    pub fn state_before(&mut self, id: DatabaseId, log_id: &LogId) -> Result<Option<&State>, StorageError> {
        let database = match self.unwritten.iter().position(|known| known.state.instance.id() == id) {
            Some(position) => self.unwritten.swap_remove(position),
            None => match self.databases.backlogs().instance_to_write(id) {
                // A replay can reach unencrypted entries from before the database was converted to a tenant's key. The
                // conversion has flushed them, so they can be skipped without that key.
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

    /// Adds the `changes` of the entry `log_id` to the database that the last [`Batch::state_before`] call has
    /// selected. `events` has the entry's wall time and change events, or is `None` if the entry records no events.
    ///
    /// Small changes stay in memory until [`Batch::write`]. Large ones, and those that delete ranges or change the
    /// catalog, are written immediately, after all pending changes.
    ///
    /// # Errors
    /// The disk fails, or a stored record cannot be decoded.
    pub fn add(
        &mut self,
        mut changes: Changes,
        events: Option<(i64, Events)>,
        log_id: &LogId,
    ) -> Result<(), StorageError> {
        let Some(Unwritten { state, through }) = self.unwritten.last_mut() else {
            unreachable!("state_before selects a database before changes are added")
        };
        assert!(
            through.as_ref().is_none_or(|last| last.index <= log_id.index),
            "changes are added to a database in the order of the log"
        );
        add_index_to_results(&mut changes, &state.instance, log_id.index)?;
        self.touched.add(state.instance.id(), events.as_ref().map(|(_, events)| events));
        // Stored insert events may refer to documents instead of copying them. Preserve those that this entry changes.
        shared::maintain(state, &mut changes)?;
        if let Some((wall_ms, events)) = events {
            // The event log needs the database's previous write, which may still be pending in this batch.
            let writes_end = through.map_or(state.writes_end(), |last| last.index + 1);
            EventLog::with_writes(state, writes_end)?.append(&mut changes, log_id.index, wall_ms, events)?;
        }
        // Wake the watchers of system records at the next publication, unless this is only the commit record that every
        // transaction writes to the admin database.
        if state.instance.id() == ADMIN && changes.get(Key::LAST_COMMIT).is_none() {
            switches::date_last_restores(&mut changes, log_id.index)
                .map_err(|error| state.instance.record(error))?;
            let changes_kind =
                |kind: SystemKind| changes.with_prefix(&Key::system(kind.number(), "")).next().is_some();
            self.databases
                .note_system_change(changes_kind(SystemKind::User) || changes_kind(SystemKind::Role));
        }
        if let Some(tick) = self.tick.take_if(|_| state.instance.id() == ADMIN) {
            changes.append(tick);
        }
        // A barrier cannot wait in the overlay, which represents neither deleted ranges nor catalog changes.
        if changes.size_in_bytes() <= SMALL_BYTES && !changes.is_barrier() {
            state.add(Arc::new(changes));
            *through = Some(*log_id);
            return Ok(());
        }
        let instance = state.instance.clone();
        self.write()?;
        self.write_changes(instance, &changes, log_id)
    }

    /// Writes the pending changes to RocksDB, in one write batch for each database. Readers do not see them before
    /// [`Batch::publish`].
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

    /// Writes the pending changes, and makes the effects of all entries up to `log_id` visible to readers in one step.
    /// `membership` is the new membership if the entry `log_id` has changed it.
    ///
    /// # Errors
    /// The disk fails.
    pub fn publish(
        &mut self,
        streams: &Streams,
        log_id: LogId,
        membership: Option<StoredMembership>,
    ) -> Result<(), StorageError> {
        assert!(self.tick.is_none(), "a tick of the cluster clock is written with its own entry");
        self.write()?;
        streams.announce(log_id.index, std::mem::take(&mut self.touched));
        self.databases.publish(Some(log_id), membership, &self.unpublished);
        self.unpublished.clear();
        self.kept_closed.clear();
        Ok(())
    }

    /// Writes `changes` to `instance` in one write batch, with `log_id` as the applied record, and remembers the
    /// instance for the next publication.
    fn write_changes(
        &mut self,
        instance: Arc<DatabaseInstance>,
        changes: &Changes,
        log_id: &LogId,
    ) -> Result<(), StorageError> {
        assert!(!instance.has(log_id.index), "an entry changes a database once, and in order");
        match instance.write(changes, log_id) {
            Ok(()) => self.unpublished.push(instance),
            // Damage to any database but the admin database must not stop the member. No write is lost: `isolate_damaged` moves these
            // entries from the log to the database's backlog before any checkpoint allows them to be purged.
            Err(_) if instance.is_damaged() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// Sets `applied_index` to `index` in the results that `changes` store for retryable writes. The leader evaluates a
/// write before its log index is known, but a retry must return the index of the first attempt.
fn add_index_to_results(
    changes: &mut Changes,
    instance: &DatabaseInstance,
    index: u64,
) -> Result<(), StorageError> {
    for value in changes.values_mut(Key::SESSIONS) {
        let mut session = instance.decode_session(value)?;
        // A result that has an index already is from an earlier entry, and keeps that index.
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
