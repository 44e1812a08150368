//! One database of a copy, on the receiver.
//!
//! The writes that follow the database's files wait in a backlog. A tenant's database keeps that backlog until the database
//! is unlocked, and a lost database until it is repaired. Any other database applies its backlog before the copy ends.

use std::{path::PathBuf, sync::Arc};

use coffer_keyring::{DatabaseId, StagedKey};
use coffer_proto::internal::v1::{BacklogPart, CheckpointDatabase, CopiedDatabase};
use prost::Message;

use super::invalid;
use crate::{
    encrypted_fs::KeySource,
    engine::{Databases, Engine, database_dir, note_of},
    error::StorageError,
    instance::{Backlog, BacklogFiles, DatabaseInstance, FixedKey, OpenKind, staged_keys},
    raft_types::wire,
};

/// One database of a copy. All methods that take the databases or the engine block.
pub(super) struct IncomingDatabase {
    /// The progress of the transfer. The note is taken out, and kept in `note`.
    pub state: CopiedDatabase,
    /// The log position and the statistics of the database's files.
    pub note: CheckpointDatabase,
    pub keys: StagedKey,
    pub dir: PathBuf,
    backlog: Backlog,
    /// So many of the backlog's applied files are known to be deleted.
    deleted_files: u32,
}

impl IncomingDatabase {
    pub fn new(databases: &Databases, mut state: CopiedDatabase, keys: StagedKey) -> Self {
        let mut note = state.note.take().unwrap_or_default();
        let backlog = Backlog::new(note.backlog.take().unwrap_or_default());
        let dir = databases.next_generation_dir().join(database_dir(keys.database()));
        Self { state, note, keys, dir, backlog, deleted_files: 0 }
    }

    pub fn id(&self) -> DatabaseId {
        self.keys.database()
    }

    pub fn is_of_tenant(&self) -> bool {
        self.state.tenant_id != 0
    }

    /// Whether the database comes without files, because no member that the sender could reach was able to read it.
    pub fn is_lost(&self) -> bool {
        !self.is_of_tenant() && !self.state.damage.is_empty()
    }

    /// Whether the receiver can't open the database, and so leaves the later writes in the backlog.
    pub fn stays_closed(&self) -> bool {
        self.is_of_tenant() || self.is_lost()
    }

    /// One more than the index of the database's last write.
    pub fn writes_end(&self) -> u64 {
        self.note.writes_end.max(self.backlog.end())
    }

    /// Adds the database's next write to the backlog.
    ///
    /// # Errors
    /// A write before this one is missing.
    pub fn append(&mut self, part: &BacklogPart) -> Result<(), StorageError> {
        match part {
            BacklogPart { log_id: Some(log_id), sealed: Some(sealed), follows, now_ms }
                if *follows == self.writes_end() && log_id.index >= *follows =>
            {
                self.backlog.append(self.note.writes_end, &wire::log_id_from_pb(log_id), *now_ms, sealed);
                Ok(())
            }
            _ => Err(invalid("a section does not follow the last write of its database")),
        }
    }

    /// Whether [`IncomingDatabase::store`] has a file to write.
    pub fn has_unstored_writes(&self) -> bool {
        self.backlog.unstored_bytes() > 0
    }

    /// Whether [`IncomingDatabase::delete_applied_files`] has files to delete.
    pub fn has_applied_files(&self) -> bool {
        self.deleted_files < self.state.applied_files
    }

    /// Writes the new part of the backlog to a file, and returns the database's entry for the record.
    ///
    /// # Errors
    /// The disk fails.
    pub fn store(&mut self, databases: &Databases) -> Result<(CopiedDatabase, StagedKey), StorageError> {
        if self.has_unstored_writes() {
            self.backlog.store(&self.backlog_files(databases))?;
        }
        let note = CheckpointDatabase { backlog: Some(self.backlog.note()), ..self.note };
        Ok((CopiedDatabase { note: Some(note), ..self.state.clone() }, self.keys.clone()))
    }

    /// Deletes the applied files of the backlog, after the record has stopped counting on them.
    ///
    /// # Errors
    /// The disk fails.
    pub fn delete_applied_files(&mut self, databases: &Databases) -> Result<(), StorageError> {
        if self.has_applied_files() {
            let files = self.backlog_files(databases);
            (self.deleted_files..self.state.applied_files).try_for_each(|number| files.remove(number))?;
            // A file that came back after a crash would keep its key from being retired.
            files.disk.sync_dir(&self.dir).map_err(|error| StorageError::io("delete a backlog", error))?;
            self.deleted_files = self.state.applied_files;
        }
        Ok(())
    }

    /// The size of the saved writes that [`IncomingDatabase::apply`] has left.
    pub fn unapplied_bytes(&self) -> u64 {
        if self.stays_closed() { 0 } else { self.backlog.note().bytes - self.state.applied_bytes }
    }

    /// Opens a complete database that is no tenant's.
    ///
    /// # Errors
    /// The disk fails.
    pub fn open(&self, databases: &Databases) -> Result<Arc<DatabaseInstance>, StorageError> {
        let db = databases.opener().open(OpenKind::Database, &self.dir, staged_keys(&self.keys), false)?;
        Ok(Arc::new(DatabaseInstance::new(self.id(), &self.dir, db, databases.opener())?))
    }

    /// Writes saved files of the backlog into the database's `instance`, until about `budget` bytes are done, and flushes them.
    ///
    /// # Errors
    /// The disk fails, or the backlog is damaged.
    pub fn apply(
        &mut self,
        engine: &Engine,
        instance: &Arc<DatabaseInstance>,
        budget: u64,
    ) -> Result<(), StorageError> {
        let files = self.backlog_files(engine.databases());
        let stored = self.backlog.note();
        let mut number = self.state.applied_files;
        let mut bytes = 0;
        engine.applier().apply_copied(instance, |take| {
            while number < stored.files && bytes <= budget {
                files.read(number, |part| {
                    bytes += part.encoded_len() as u64;
                    take(part)
                })?;
                number += 1;
            }
            Ok(())
        })?;
        if number == stored.files && self.state.applied_bytes + bytes != stored.bytes {
            return Err(invalid("a part of a backlog is missing"));
        }
        instance.flush()?;
        // The published version would keep compactions from removing anything.
        instance.publish();
        self.note = note_of(instance)?;
        self.state.applied_files = number;
        self.state.applied_bytes += bytes;
        Ok(())
    }

    /// The database's entry for the checkpoint record.
    pub fn final_note(&self) -> CheckpointDatabase {
        assert_eq!(
            self.backlog.unstored_bytes() + self.unapplied_bytes(),
            0,
            "its files have all its writes"
        );
        CheckpointDatabase { backlog: self.stays_closed().then(|| self.backlog.note()), ..self.note }
    }

    pub fn backlog_files(&self, databases: &Databases) -> BacklogFiles {
        let keys = self.keys.key().map(|key| Arc::new(FixedKey::new(key)) as Arc<dyn KeySource>);
        BacklogFiles { disk: databases.opener().disk().clone(), keys, dir: self.dir.clone() }
    }
}
