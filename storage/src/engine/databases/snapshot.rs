//! All databases as they were after one entry.
//!
//! Taking a snapshot pins nothing. A version is kept when a later one is published, so a snapshot costs only as much as
//! the databases that change during its life.
//!
//! Invariant: if a snapshot has kept a version of a database, so have all that were taken before it.

use std::{
    collections::{HashMap, VecDeque, hash_map::Entry},
    sync::{Arc, Weak},
};

use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_keyring::DatabaseId;
use parking_lot::{Mutex, MutexGuard};

use super::Databases;
use crate::{
    engine::{
        records::{ADMIN, catalog_entry},
        state::{ReadState, State},
    },
    error::StorageError,
    instance::{DatabaseInstance, Key, Version},
};

/// All databases as they were after one entry.
pub struct ReadSnapshot {
    index: u64,
    kept: Mutex<HashMap<DatabaseId, State>>,
}

/// The snapshots of a member, in the order in which they were taken.
#[derive(Default)]
pub struct ReadSnapshots(VecDeque<Weak<ReadSnapshot>>);

impl ReadSnapshots {
    /// Takes a snapshot. Its `index` may be earlier than the published one: databases that have changed since then
    /// can't be read.
    pub fn take(&mut self, index: u64) -> Arc<ReadSnapshot> {
        if let Some(last) = self.0.back().and_then(Weak::upgrade).filter(|last| last.index == index) {
            return last;
        }
        // Before it grows, so that the cost is constant on average.
        if self.0.len() == self.0.capacity() {
            self.0.retain(|snapshot| snapshot.strong_count() > 0);
        }
        let snapshot = Arc::new(ReadSnapshot { index, kept: Mutex::default() });
        self.0.push_back(Arc::downgrade(&snapshot));
        snapshot
    }

    /// Releases the versions of databases that were dropped or replaced, whose files go with their last reader.
    pub fn forget_closed(&self) {
        for snapshot in self.0.iter().filter_map(Weak::upgrade) {
            snapshot.kept().retain(|_, state| !state.instance.is_closed());
        }
    }

    /// Gives the version that is no longer published to the snapshots that need it.
    pub fn keep(&mut self, instance: &Arc<DatabaseInstance>, replaced: &Arc<Version>) {
        let mut place = self.0.len();
        while let Some(before) = place.checked_sub(1) {
            place = before;
            let Some(snapshot) = self.0[place].upgrade() else {
                self.0.remove(place);
                continue;
            };
            match snapshot.kept().entry(instance.id()) {
                Entry::Occupied(_) => return,
                Entry::Vacant(new) => {
                    new.insert(State::new(instance.clone(), replaced.clone(), snapshot.index))
                }
            };
        }
    }
}

impl ReadSnapshot {
    /// The index of its last entry.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// The state of the database with this name, or an empty one. Blocks.
    ///
    /// # Errors
    /// `SnapshotTooOld`; the disk fails.
    pub fn read(&self, databases: &Databases, name: &str) -> Result<ReadState, StorageError> {
        match self.database_id(databases, name)? {
            Some(id) => self.state(databases, id).map(ReadState),
            None => self.empty_state(databases).map(ReadState),
        }
    }

    /// The database with this name. It may be younger than the snapshot, and is empty in it then.
    ///
    /// # Errors
    /// `SnapshotTooOld` if the snapshot's was dropped; the disk fails.
    pub(crate) fn database_id(
        &self,
        databases: &Databases,
        name: &str,
    ) -> Result<Option<DatabaseId>, StorageError> {
        let now = databases.id(name);
        if databases.names_index() > self.index && now.is_none_or(|id| id.0 > self.index) {
            let admin = self.state(databases, ADMIN)?;
            let entry = admin.get(&Key::database(name))?.map(|bytes| catalog_entry(&admin.instance, &bytes));
            if entry.transpose()?.is_some_and(|(_, then)| Some(then) != now) {
                return Err(too_old());
            }
        }
        Ok(now)
    }

    /// A state without collections.
    pub(crate) fn empty_state(&self, databases: &Databases) -> Result<State, StorageError> {
        Ok(databases.state(ADMIN)?.at(self.index))
    }

    /// The state of a database.
    ///
    /// # Errors
    /// As [`ReadSnapshot::read`].
    pub(crate) fn state(&self, databases: &Databases, id: DatabaseId) -> Result<State, StorageError> {
        let newest = match databases.state(id) {
            Err(StorageError::DatabaseNotFound(_)) if id != ADMIN => return Err(too_old()),
            newest => newest?,
        };
        // Looked up later: if `newest` is too new, its publication has kept the right one.
        let state = self.kept().get(&id).cloned().unwrap_or(newest);
        // This member has received a snapshot from the leader, or the index was old when it was asked for.
        if state.writes_end() > self.index + 1 || state.instance.is_closed() {
            return Err(too_old());
        }
        Ok(state.at(self.index))
    }

    fn kept(&self) -> MutexGuard<'_, HashMap<DatabaseId, State>> {
        self.kept.lock()
    }
}

fn too_old() -> StorageError {
    let message =
        "this member no longer has the database as it was at that time: start again with a new snapshot";
    DocumentError::new(ErrorCode::SnapshotTooOld, message).into()
}
