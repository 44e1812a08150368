//! Brings all databases to one applied id before openraft uses them.
//!
//! After a crash, each instance contains its last flush. Recovery checks the ones that it opens against the checkpoint
//! record, and replays the log from there to the highest of: the saved committed id, any instance's id, and the last
//! creation or drop in the keystore. Instances skip entries that they have. Only then is an applied id published.
//!
//! A database stays closed if the record describes it completely and no later entry may have written to it. Whoever
//! opens it later checks it against the record.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
};

use coffer_keyring::{DatabaseId, Keyring, planted};
use coffer_proto::internal::v1::{CheckpointRecord, DatabaseRecord, RecordStoredMembership};
use openraft::EntryPayload;
use rocksdb::{Direction, IteratorMode};

use super::parallel::{FEW, for_all};
use crate::{
    LogStore, StorageOptions,
    engine::{
        ADMIN, Committed, DatabaseSlot, Engine, apply::databases_of, database_dir, evaluate::last_drop,
    },
    error::StorageError,
    instance::{
        DatabaseInstance, Key,
        opener::{instance_name, list, remove_tree},
    },
    raft_types::{LogId, StoredMembership, wire},
};

/// Bytes of log in memory during replay.
const REPLAY_BUDGET: u64 = 8 << 20;

impl Engine {
    /// Opens all databases of the live generation and replays the log. Blocks.
    ///
    /// # Errors
    /// The disk fails, files are corrupted, or parts of the directory are missing or outdated.
    pub fn recover(
        options: &StorageOptions,
        keyring: &Keyring,
        log: &LogStore,
    ) -> Result<Arc<Self>, StorageError> {
        let engine = Arc::new(Self::new(options, keyring, log));
        let generation = keyring.generation().0;
        let checkpoint = log.checkpoint(generation).unwrap_or_default();
        engine.spill.clear()?;
        engine.remove_leftovers(generation)?;
        engine.open_all(&checkpoint)?;
        let catalog = read_catalog(&*engine.admin()?)?;
        engine.databases_mut().enter_all(catalog);

        let through = checkpoint.through.as_ref().map(wire::log_id_from_pb);
        engine.check_log(through)?;
        engine.set_checkpoint(through.map_or(0, |id| id.index));
        log.use_checkpoint(&checkpoint);
        log.forget_checkpoints_except(generation)?;
        let membership = stored_membership(&*engine.admin()?)?;
        engine.publish(through, Some(membership), &[]);
        engine.replay(through)?;
        // Planted: a snapshot from before the drop takes the database for one that never was.
        if let Some(last) = last_drop(&engine.state(ADMIN)?)?.filter(|_| !planted!(DropForgottenAtRestart)) {
            engine.names_index.fetch_max(last.log_index, Ordering::Release);
        }
        Ok(engine)
    }

    /// Removes generations that are not live, and directories of databases without keys, left by a crash.
    fn remove_leftovers(&self, generation: u64) -> Result<(), StorageError> {
        let disk = &**self.opener.disk();
        let generations = self.options.generations_dir();
        for name in list(disk, &generations)? {
            if name != generation.to_string() {
                remove_tree(disk, &generations.join(name))?;
            }
        }
        let live: Vec<String> =
            self.keyring.databases().into_iter().chain([ADMIN]).map(database_dir).collect();
        let dir = self.options.generation_dir(generation);
        for name in list(disk, &dir)? {
            if !live.contains(&name) {
                remove_tree(disk, &dir.join(name))?;
            }
        }
        Ok(())
    }

    fn open_all(&self, checkpoint: &CheckpointRecord) -> Result<(), StorageError> {
        if checkpoint.through.is_none() {
            self.keyring.create_database(ADMIN, 0)?;
        }
        let slots = for_all(&self.keyring.databases(), |&id| {
            let recorded = checkpoint.databases.iter().find(|database| database.database_id == id.0).copied();
            if let Some(note) = recorded.filter(|note| note.closed_stats.is_some()) {
                self.check_is_there(id)?;
                return Ok(DatabaseSlot::closed(note));
            }
            // A database is created by the entry with its id: those before the checkpoint are not created again.
            let is_new = checkpoint.through.as_ref().is_none_or(|through| id.0 > through.index);
            let instance = self.open_instance(id, is_new)?;
            instance.check_reaches(recorded.map_or(0, |database| database.writes_end))?;
            Ok(DatabaseSlot::open(instance))
        })?;
        for slot in slots {
            self.databases_mut().insert(slot);
        }
        for recorded in &checkpoint.databases {
            let id = DatabaseId(recorded.database_id);
            if self.databases().get(id).is_err() && self.keyring.tombstone(id).is_none() {
                return Err(StorageError::RolledBack {
                    what: format!("the keystore has no key for database {}", database_dir(id)),
                });
            }
        }
        Ok(())
    }

    /// Checks the files of a database that stays closed.
    fn check_is_there(&self, id: DatabaseId) -> Result<(), StorageError> {
        let dir = self.database_dir(id);
        match self.opener.disk().metadata(&dir.join("CURRENT")) {
            Ok(_) => Ok(()),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                Err(StorageError::RolledBack { what: format!("{} is missing", instance_name(&dir)) })
            }
            Err(error) => Err(StorageError::io(format!("check {}", dir.display()), error)),
        }
    }

    /// Opens the databases to which entries from `start` on write: they may already include them, whatever was saved as
    /// committed.
    fn open_written_from(&self, start: u64) -> Result<(), StorageError> {
        let log_end = self.log.last_log_id().map_or(0, |id| id.index + 1);
        let (mut next, mut written) = (start, BTreeSet::new());
        while next < log_end {
            let entries = self.log.read_entries(next, log_end, REPLAY_BUDGET)?;
            for entry in &entries {
                let EntryPayload::Normal(proposal) = &entry.payload else { continue };
                // Unreadable entries are reported when they are applied.
                written.extend(databases_of(&proposal.decode().unwrap_or_default()));
            }
            next += entries.len() as u64;
        }
        let open = |id: &DatabaseId| match self.instance(*id) {
            Ok(_) | Err(StorageError::DatabaseNotFound(_)) => Ok(()),
            Err(error) => Err(error),
        };
        for_all(&Vec::from_iter(written), open).map(drop)
    }

    /// Compares the end of the log with the record.
    fn check_log(&self, through: Option<LogId>) -> Result<(), StorageError> {
        let Some(through) = through else { return Ok(()) };
        let last = self.log.last_log_id();
        if last.is_some_and(|last| last.index >= through.index) {
            return Ok(());
        }
        Err(StorageError::RolledBack {
            what: format!(
                "the log ends at index {}, but the databases contain everything up to {}",
                last.map_or(0, |id| id.index),
                through.index
            ),
        })
    }

    /// The end of the entries that must have been applied according to the keystore. Keys are durably created and
    /// destroyed by the entry that creates or drops their database, which may be its only remaining effect. Without it,
    /// the databases would not match any consistent state.
    fn keystore_end(&self) -> u64 {
        let created = self.keyring.databases().into_iter().filter(|id| *id != ADMIN).map(|id| id.0);
        let dropped = self.keyring.tombstones().into_iter().map(|(_, log_index)| log_index);
        created.chain(dropped).max().map_or(0, |index| index + 1)
    }

    fn replay(&self, through: Option<LogId>) -> Result<(), StorageError> {
        let start = through.map_or(0, |id| id.index + 1);
        let start = start.max(self.log.purged().map_or(0, |id| id.index + 1));
        let end = self.log.committed().map_or(0, |id| id.index + 1).max(self.keystore_end());
        // Applying opens those of the entries before the end one by one. For many, that takes longer than reading twice.
        self.open_written_from(if self.database_count() > FEW { start } else { start.max(end) })?;
        let ahead = self.open_instances().iter().map(|instance| instance.writes_end()).max();
        let end = end.max(ahead.unwrap_or(0));
        self.check_log_reaches(end, "a database")?;
        if start < end {
            tracing::info!(from = start, before = end, "replaying the log");
        }
        let mut next = start;
        while next < end {
            let entries = self.log.read_entries(next, end, REPLAY_BUDGET)?;
            // Planted: entries committed before the start count as applied.
            match planted!(ApplySkippedAfterRestart) {
                true => self.publish(entries.last().map(|entry| entry.log_id), None, &[]),
                false => {
                    self.apply_all(entries.iter().map(|entry| (Committed::new(entry), ())), |(), _| ())?
                }
            }
            next += entries.len() as u64;
        }
        Ok(())
    }
}

/// The membership in an admin database.
pub fn stored_membership(admin: &DatabaseInstance) -> Result<StoredMembership, StorageError> {
    let Some(bytes) = admin.get(Key::MEMBERSHIP)? else { return Ok(StoredMembership::default()) };
    wire::decode("membership", &bytes, |r: &RecordStoredMembership| r.format)
        .and_then(|record| wire::stored_membership_from_pb(&record))
        .map_err(|error| admin.record(error))
}

/// The names and ids in an admin database.
pub fn read_catalog(admin: &DatabaseInstance) -> Result<Vec<(String, DatabaseId)>, StorageError> {
    let mut catalog = Vec::new();
    for item in admin.db().iterator(IteratorMode::From(Key::DATABASES, Direction::Forward)) {
        let (key, value) = item.map_err(|error| admin.engine(error))?;
        if !key.starts_with(Key::DATABASES) {
            break;
        }
        catalog.push(catalog_entry(admin, &value)?);
    }
    Ok(catalog)
}

/// The name and the id in a record of the catalog.
pub fn catalog_entry(admin: &DatabaseInstance, bytes: &[u8]) -> Result<(String, DatabaseId), StorageError> {
    let record: DatabaseRecord = wire::decode("database record", bytes, |r: &DatabaseRecord| r.format)
        .map_err(|error| admin.record(error))?;
    Ok((record.name, DatabaseId(record.id)))
}
