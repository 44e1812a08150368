//! Brings all databases to one applied id before openraft uses them.
//!
//! After a crash, each instance contains its last flush. Recovery checks the ones that it opens against the checkpoint
//! record, and replays the log from there to the highest of: the saved committed id, any instance's id, and the last
//! creation, conversion or drop in the keystore. Instances skip entries that they have. Only then is an applied id published.
//!
//! A database stays closed if the record describes it completely and no later entry may have written to it, or if
//! apply defers those entries. Whoever opens it later checks it against the record. Those of tenants begin locked, and a
//! database that doesn't open counts as damaged: the entries of both go to their backlogs.

use std::collections::{BTreeMap, BTreeSet};

use coffer_keyring::{DatabaseId, planted};
use coffer_proto::internal::v1::{CheckpointDatabase, CheckpointRecord};
use openraft::EntryPayload;

use super::{
    apply::{Applier, Committed, databases_of},
    databases::{COPY_DIR, Databases, FEW, SOURCE_SNAPSHOTS_DIR, database_dir, for_all},
};
use crate::{
    engine::{
        databases::DatabaseSlot,
        records::{ADMIN, last_drop, read_catalog, stored_membership},
    },
    error::StorageError,
    instance::{
        Backlog, SharedFiles,
        opener::{instance_name, list, remove_tree},
        tables::table_bytes,
    },
    raft_types::{LogId, wire},
};

/// Bytes of log in memory during replay.
const REPLAY_BUDGET: u64 = 8 << 20;

/// The work of one start.
pub struct Recovery<'a> {
    pub databases: &'a Databases,
    pub applier: &'a Applier,
}

impl Recovery<'_> {
    /// Opens the databases of the live generation, and replays the log.
    pub fn run(&self) -> Result<(), StorageError> {
        let generation = self.databases.keyring().generation().0;
        let checkpoint = self.databases.log().checkpoint(generation).unwrap_or_default();
        self.check_keystore(&checkpoint)?;
        self.remove_leftovers(generation)?;
        self.sync_left_directories(generation)?;
        self.add_slots(&checkpoint)?;
        let catalog = read_catalog(&*self.databases.admin()?)?;
        self.databases.map_mut().enter_all(catalog);

        let through = checkpoint.through.as_ref().map(wire::log_id_from_pb);
        self.check_log(through)?;
        self.databases.set_checkpoint(through.map_or(0, |id| id.index));
        self.databases.log().use_checkpoint(&checkpoint);
        self.databases.log().forget_checkpoints_except(generation)?;
        let membership = stored_membership(&*self.databases.admin()?)?;
        self.databases.clock().load(&self.databases.admin()?)?;
        self.databases.publish(through, Some(membership), &[]);
        self.databases.backlogs().allow_sharing();
        self.databases.work_queues().add_all();
        self.databases.open_those_with_work()?;
        self.replay(through)?;
        // Planted: a snapshot from before the drop takes the database for one that never was.
        if let Some(last) =
            last_drop(&self.databases.state(ADMIN)?)?.filter(|_| !planted!(DropForgottenAtRestart))
        {
            self.databases.note_name_change(last.log_index);
        }
        Ok(())
    }

    /// Removes generations that are not live, and directories of databases without keys, left by a crash. Both ends of an interrupted
    /// copy keep their files.
    fn remove_leftovers(&self, generation: u64) -> Result<(), StorageError> {
        let disk = &**self.databases.opener().disk();
        let generations = self.databases.options().generations_dir();
        for name in list(disk, &generations)? {
            let is_next = name == (generation + 1).to_string();
            let is_copy = is_next && disk.metadata(&generations.join(&name).join(COPY_DIR)).is_ok();
            if name != generation.to_string() && !is_copy {
                remove_tree(disk, &generations.join(name))?;
            }
        }
        let live: BTreeSet<String> =
            self.databases.keyring().databases().into_iter().chain([ADMIN]).map(database_dir).collect();
        let dir = self.databases.options().generation_dir(generation);
        for name in list(disk, &dir)? {
            if !live.contains(&name) && name != SOURCE_SNAPSHOTS_DIR && name != SharedFiles::DIR {
                remove_tree(disk, &dir.join(name))?;
            }
        }
        Ok(())
    }

    /// Makes the directories durable that a killed process has created and not synced. Later code would find such a directory, and
    /// so would skip the sync too.
    fn sync_left_directories(&self, generation: u64) -> Result<(), StorageError> {
        let options = self.databases.options();
        let generations = [generation, generation + 1].map(|number| options.generation_dir(number));
        let mut parents =
            generations.into_iter().chain([options.generations_dir(), options.data_dir.clone()]);
        parents.try_for_each(|dir| match self.databases.opener().disk().sync_dir(&dir) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(StorageError::io(format!("sync {}", dir.display()), error))
            }
            _ => Ok(()),
        })
    }

    /// Opens the admin database, and adds a closed slot for each other database.
    fn add_slots(&self, checkpoint: &CheckpointRecord) -> Result<(), StorageError> {
        if checkpoint.through.is_none() {
            self.databases.keyring().create_database(ADMIN, 0)?;
        }
        let notes: BTreeMap<_, _> =
            checkpoint.databases.iter().map(|note| (note.database_id, *note)).collect();
        let mut ranges = self.databases.checkpoint_turn().recover(
            self.databases.opener().disk(),
            &self.databases.backlogs().dir(),
            &checkpoint.shared_backlogs,
        )?;
        let slots = for_all(&self.databases.keyring().databases(), |&id| {
            let new = CheckpointDatabase { database_id: id.0, ..CheckpointDatabase::default() };
            let note = notes.get(&id.0).copied().unwrap_or(new);
            if id == ADMIN {
                let instance = self.databases.open_instance(id, checkpoint.through.is_none())?;
                instance.check_reaches(note.writes_end)?;
                return Ok(DatabaseSlot::open(instance, self.databases.damaged()));
            }
            if let Some(locked) = self.databases.tenant_slot(note) {
                return Ok(locked);
            }
            let slot = DatabaseSlot::closed(note, self.databases.damaged());
            if let Some(stats) = note.closed_stats.filter(|_| note.writes_end > 0)
                && let Err(error) = self.check_closed(id, stats.size_on_disk)
            {
                slot.damage().record(&error);
            }
            Ok::<_, StorageError>(slot)
        })?;
        for slot in slots {
            if let Some(ranges) = ranges.remove(&slot.id()) {
                let stored = slot.backlog().note();
                *slot.backlog() = Backlog::with_shared(stored, ranges);
            }
            self.databases.map_mut().insert(slot);
        }
        Ok(())
    }

    /// Checks that the keystore is not older than the record, before any directory is taken for a leftover.
    fn check_keystore(&self, checkpoint: &CheckpointRecord) -> Result<(), StorageError> {
        let live = self.databases.keyring().databases();
        for recorded in &checkpoint.databases {
            let id = DatabaseId(recorded.database_id);
            if live.binary_search(&id).is_err() && self.databases.keyring().tombstone(id).is_none() {
                return Err(StorageError::RolledBack {
                    what: format!("the keystore has no key for database {}", database_dir(id)),
                });
            }
        }
        Ok(())
    }

    /// Checks the files of a database that stays closed, whose tables had `noted_bytes` at the checkpoint.
    fn check_closed(&self, id: DatabaseId, noted_bytes: u64) -> Result<(), StorageError> {
        let dir = self.databases.dir(id);
        self.databases.isolation().check_no_repair_marker(id)?;
        match self.databases.opener().disk().metadata(&dir.join("CURRENT")) {
            Ok(_) => {}
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Err(StorageError::RolledBack { what: format!("{} is missing", instance_name(&dir)) });
            }
            Err(error) => return Err(StorageError::io(format!("check {}", dir.display()), error)),
        }
        // A compaction since the checkpoint also makes the tables smaller. Only RocksDB's own list of its tables can tell, and opening the
        // database checks that list.
        if table_bytes(self.databases.opener(), &dir)? < noted_bytes {
            self.databases.open_instance(id, false)?;
        }
        Ok(())
    }

    /// Opens the databases to which entries from `start` on write: they may already include them, whatever was saved as
    /// committed.
    fn open_written_from(&self, start: u64) -> Result<(), StorageError> {
        let log_end = self.databases.log().last_log_id().map_or(0, |id| id.index + 1);
        let mut next = start;
        let mut written = BTreeSet::new();
        while next < log_end {
            let entries = self.databases.log().read_entries(next, log_end, REPLAY_BUDGET)?;
            for entry in &entries {
                let EntryPayload::Normal(proposal) = &entry.payload else { continue };
                // Unreadable entries are reported when they are applied.
                written.extend(databases_of(&proposal.decode().unwrap_or_default()));
            }
            next += entries.len() as u64;
        }
        let open = |id: &DatabaseId| match self.databases.instance(*id) {
            Ok(_) | Err(StorageError::DatabaseNotFound(_) | StorageError::Locked(_)) => Ok(()),
            Err(error) => Err(error),
        };
        for_all(&Vec::from_iter(written), open).map(drop)
    }

    /// Compares the end of the log with the record.
    fn check_log(&self, through: Option<LogId>) -> Result<(), StorageError> {
        let Some(through) = through else { return Ok(()) };
        let last = self.databases.log().last_log_id();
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

    fn replay(&self, through: Option<LogId>) -> Result<(), StorageError> {
        let start = through.map_or(0, |id| id.index + 1);
        let start = start.max(self.databases.log().purged().map_or(0, |id| id.index + 1));
        let end =
            self.databases.log().committed().map_or(0, |id| id.index + 1).max(self.databases.keystore_end());
        // Applying opens those of the entries before the end one by one. For many, that takes longer than reading twice.
        let opens_many = self.databases.count() > FEW && !self.databases.backlogs().are_in_use();
        self.open_written_from(if opens_many { start } else { start.max(end) })?;
        let unlocked = self.databases.slots().into_iter().filter(|slot| !slot.is_locked());
        let ahead = unlocked.map(|slot| slot.writes_end()).max();
        let end = end.max(ahead.unwrap_or(0));
        self.databases.check_log_reaches(end, "a database")?;
        if start < end {
            tracing::info!(from = start, before = end, "replaying the log");
        }
        let mut next = start;
        while next < end {
            self.applier.wait_for_flushes();
            let entries = self.databases.log().read_entries(next, end, REPLAY_BUDGET)?;
            // Planted: entries committed before the start count as applied.
            match planted!(ApplySkippedAfterRestart) {
                true => self.databases.publish(entries.last().map(|entry| entry.log_id), None, &[]),
                false => self
                    .applier
                    .apply_all(entries.iter().map(|entry| (Committed::new(entry), ())), |(), _| ())?,
            }
            next += entries.len() as u64;
        }
        Ok(())
    }
}
