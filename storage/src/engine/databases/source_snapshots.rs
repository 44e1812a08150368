//! The directories of exports: the files of databases that this member is copying to another one.
//!
//! ```text
//! data/<generation>/exports/<receiver>-<database>-<id>/files/     hard links to the database's files
//! data/<generation>/exports/<receiver>-<database>-<id>/DURABLE    exists while `files` is complete and durable
//! ```
//!
//! Invariant: exports are created, opened and deleted under the lock of the structure. A drop or a conversion deletes those of
//! its database.

use std::{
    collections::HashMap,
    io::{self, ErrorKind},
    path::PathBuf,
    time::{Duration, Instant},
};

use coffer_disk::Disk;
use coffer_keyring::DatabaseId;
use parking_lot::Mutex;

use super::Databases;
use crate::{
    error::StorageError,
    instance::opener::{create_dirs, list, remove_tree},
};

/// The directory of all exports, within the live generation.
pub const SOURCE_SNAPSHOTS_DIR: &str = "exports";

const FILES: &str = "files";
const MARKER: &str = "DURABLE";

/// An export keeps the files that compactions have replaced, so one that nobody has read for this long is deleted.
const MAX_IDLE: Duration = Duration::from_hours(1);

/// Identifies an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SourceSnapshotName {
    /// The member that is being sent it.
    pub receiver: u64,
    /// The exported database.
    pub database: DatabaseId,
    /// Random, because two exports of a database differ.
    pub id: u64,
}

/// When each export was last used, or first seen by this process.
pub(super) type SourceSnapshotUses = Mutex<HashMap<SourceSnapshotName, Instant>>;

/// The exports of a member. All methods block.
pub struct SourceSnapshots<'a> {
    disk: &'a dyn Disk,
    uses: &'a SourceSnapshotUses,
    databases: &'a Databases,
}

impl SourceSnapshotName {
    /// The name for a new export.
    ///
    /// # Errors
    /// The system has no random data.
    pub fn new(receiver: u64, database: DatabaseId) -> Result<Self, StorageError> {
        let id =
            getrandom::u64().map_err(|error| StorageError::io("name an export", io::Error::other(error)))?;
        Ok(Self { receiver, database, id })
    }

    fn parse(name: &str) -> Option<Self> {
        let mut numbers = name.split('-').map(|number| u64::from_str_radix(number, 16).ok());
        Some(Self {
            receiver: numbers.next()??,
            database: DatabaseId(numbers.next()??),
            id: numbers.next()??,
        })
    }
}

impl<'a> SourceSnapshots<'a> {
    pub(super) fn of(databases: &'a Databases) -> Self {
        Self { disk: &**databases.opener.disk(), uses: &databases.source_snapshot_uses, databases }
    }

    /// Begins an export, and returns the path for its files, which doesn't exist yet.
    ///
    /// # Errors
    /// The disk fails.
    pub fn create(&self, name: SourceSnapshotName) -> Result<PathBuf, StorageError> {
        create_dirs(self.disk, &self.path(name))?;
        Ok(self.path(name).join(FILES))
    }

    /// The directory with the files of an export that was [kept](Exports::keep).
    ///
    /// # Errors
    /// There is none.
    pub fn durable_dir(&self, name: SourceSnapshotName) -> Result<PathBuf, StorageError> {
        self.disk
            .metadata(&self.path(name).join(MARKER))
            .map_err(|error| StorageError::io("find an export", error))?;
        self.note_use(name);
        Ok(self.path(name).join(FILES))
    }

    /// Keeps an export from being deleted as idle.
    pub fn note_use(&self, name: SourceSnapshotName) {
        self.uses.lock().entry(name).and_modify(|used| *used = Instant::now());
    }

    /// Deletes exports. The caller holds the lock of the structure.
    ///
    /// # Errors
    /// The disk fails.
    pub fn remove_with_lock_held(
        &self,
        is_unwanted: impl Fn(SourceSnapshotName) -> bool,
    ) -> Result<(), StorageError> {
        for name in self.names()?.into_iter().filter(|name| is_unwanted(*name)) {
            let path = self.path(name);
            // First, so that no crash leaves an export that lacks files and looks complete.
            match self.disk.remove(&path.join(MARKER)).and_then(|()| self.disk.sync_dir(&path)) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    return Err(StorageError::io("delete an export", error));
                }
                _ => remove_tree(self.disk, &path)?,
            }
            self.uses.lock().remove(&name);
        }
        Ok(())
    }

    /// Whether an export exists, and is not being deleted.
    pub fn exists(&self, name: SourceSnapshotName) -> bool {
        let _structure = self.databases.structure();
        self.disk.metadata(&self.path(name)).is_ok()
    }

    /// Makes an export durable, so that a copy can continue from it after a restart. Most are sent before that is needed.
    ///
    /// # Errors
    /// The disk fails, or the export was deleted.
    pub fn keep(&self, name: SourceSnapshotName) -> Result<(), StorageError> {
        let _structure = self.databases.structure();
        let disk = self.disk;
        let path = self.path(name);
        disk.sync_dir(&path.join(FILES))
            .and_then(|()| disk.sync_dir(&path))
            .and_then(|()| disk.write_synced(&path.join(MARKER), &[]))
            .and_then(|()| disk.sync_dir(&path))
            .map_err(|error| StorageError::io("sync an export", error))
    }

    /// Deletes exports.
    ///
    /// # Errors
    /// The disk fails.
    pub fn remove(&self, is_unwanted: impl Fn(SourceSnapshotName) -> bool) -> Result<(), StorageError> {
        let _structure = self.databases.structure();
        self.remove_with_lock_held(is_unwanted)
    }

    /// Deletes the exports that are idle. Unless some member `needs_copy`, that is all which this function has seen before.
    ///
    /// # Errors
    /// The disk fails.
    pub fn remove_idle(&self, needs_copy: bool) -> Result<(), StorageError> {
        let limit = if needs_copy { MAX_IDLE } else { Duration::ZERO };
        let now = Instant::now();
        let mut idle = self.names()?;
        {
            let mut uses = self.uses.lock();
            uses.retain(|name, _| idle.contains(name));
            idle.retain(|name| now.saturating_duration_since(*uses.entry(*name).or_insert(now)) > limit);
        }
        if idle.is_empty() { Ok(()) } else { self.remove(|name| idle.contains(&name)) }
    }

    fn names(&self) -> Result<Vec<SourceSnapshotName>, StorageError> {
        Ok(list(self.disk, &self.dir())?.iter().filter_map(|name| SourceSnapshotName::parse(name)).collect())
    }

    fn path(&self, SourceSnapshotName { receiver, database, id }: SourceSnapshotName) -> PathBuf {
        self.dir().join(format!("{receiver:x}-{:x}-{id:x}", database.0))
    }

    fn dir(&self) -> PathBuf {
        self.databases
            .options
            .generation_dir(self.databases.keyring.generation().0)
            .join(SOURCE_SNAPSHOTS_DIR)
    }
}
