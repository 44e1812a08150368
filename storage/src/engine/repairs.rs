//! Finds the damaged databases on this member, and tracks their repair. `crate::snapshot::Repair` replaces a database's files while the
//! member serves. Damage in the admin database goes into the `DamageRecord`, and `crate::snapshot::Replacement` repairs it at the next start.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
};

use coffer_keyring::{DatabaseId, KeyOwner};

use super::{
    databases::{DatabaseSlot, Databases},
    records::ADMIN,
};
use crate::{
    encrypted_fs::{EncryptedFsError, authenticate_table, verify_checksums},
    error::StorageError,
    instance::{
        DamagedDatabase, RepairStage, RingKeys,
        opener::list,
        tables::{check_table_count, check_tables},
    },
};

/// The damaged databases of this member.
pub struct Repairs {
    databases: Arc<Databases>,
}

/// A file that a scrub is about to verify.
pub struct ScrubFile {
    slot: Arc<DatabaseSlot>,
    /// `None` stands for the database's ranges in shared backlog files.
    path: Option<PathBuf>,
}

impl Repairs {
    pub(super) fn new(databases: Arc<Databases>) -> Self {
        Self { databases }
    }

    /// The damaged databases, sorted by id and without the admin database. Waits for no disk.
    pub fn damaged(&self) -> Vec<DamagedDatabase> {
        self.databases.damaged().all()
    }

    /// Waits until [`Self::damaged`] may have changed. For one task.
    pub async fn changed(&self) {
        self.databases.damaged().changed().await;
    }

    /// Closes the damaged databases, and keeps their further writes in their backlogs. A failure of the log stops the member.
    /// Blocks.
    pub fn isolate(&self) {
        if let Err(error) = self.databases.isolation().isolate_damaged()
            && !self.databases.is_closed()
        {
            self.databases.log().fail(&format!("isolate a damaged database: {error}"));
        }
    }

    /// Notes that no peer has supplied a healthy copy of an isolated database.
    pub fn give_up(&self, id: DatabaseId) {
        let Ok(slot) = self.databases.map().get(id) else { return };
        if slot.damage().stage() == Some(RepairStage::Isolated) {
            slot.damage().set_stage(RepairStage::Failed);
        }
    }

    /// Lets an isolated database be opened again with the files that it has now. Returns false if that must wait, as while a reader
    /// still has the former instance. Blocks.
    pub fn reopen(&self, id: DatabaseId) -> bool {
        let slot = self.databases.map().get(id);
        let Some(slot) = slot.ok().filter(|slot| slot.is_damaged()) else { return true };
        // After a crash, the files may have writes that are not published yet. A tenant's database waits for that while it is locked.
        let may_be_ahead = slot.lock().is_none() && self.databases.ahead_until().is_some();
        !may_be_ahead && self.databases.isolation().return_to_service(&slot)
    }

    /// All databases, including the admin database.
    pub fn databases_to_scrub(&self) -> Vec<DatabaseId> {
        self.databases.slots().iter().map(|slot| slot.id()).collect()
    }

    /// The files of a database that [`Self::scrub`] can verify, whether the database is open, idle or locked. A database that is open or a tenant's is first
    /// checked for missing tables. With encryption off, only shared backlog files have checksums. Blocks.
    pub fn files_to_scrub(&self, id: DatabaseId) -> Vec<ScrubFile> {
        let Ok(slot) = self.databases.map().get(id) else { return Vec::new() };
        let opener = self.databases.opener();
        let dir = self.databases.dir(id);
        // The slot stays locked during the check, so that a drop or a snapshot can't delete the tables meanwhile.
        let counted = slot.note().tables;
        let checked = slot.without_opening(|instance| match instance {
            Some(instance) if !instance.is_closed() => {
                check_tables(opener, instance.db(), instance.db().path())
            }
            None if !slot.is_damaged() => check_table_count(&**opener.disk(), &dir, counted),
            _ => Ok(()),
        });
        if checked.is_err_and(|error| self.absorbs(&slot, &error))
            || self.databases.isolation().check_no_repair_marker(id).is_err_and(|error| slot.absorbs(&error))
        {
            return Vec::new();
        }
        let has_ranges = !slot.backlog().shared().is_empty();
        let ranges = has_ranges.then(|| ScrubFile { slot: slot.clone(), path: None });
        if !opener.encrypts() {
            return Vec::from_iter(ranges);
        }
        let names = list(&**opener.disk(), &dir).unwrap_or_else(|error| {
            tracing::warn!(%error, "the scrub skips a database");
            Vec::new()
        });
        let is_verifiable =
            |name: &String| if slot.lock().is_some() { name != "LOCK" } else { name.ends_with(".sst") };
        names
            .into_iter()
            .filter(is_verifiable)
            .map(|name| ScrubFile { slot: slot.clone(), path: Some(dir.join(name)) })
            .chain(ranges)
            .collect()
    }

    /// Verifies a file, and records its database as damaged if the file is. Returns the file's size. Blocks.
    ///
    /// A tenant's file has checksums, because its key may be missing. Any other table is decrypted, which also covers the files of earlier
    /// releases.
    pub fn scrub(&self, file: &ScrubFile) -> u64 {
        if file.slot.is_damaged() {
            return 0;
        }
        let Some(path) = &file.path else { return self.scrub_ranges(&file.slot) };
        let verified = match file.slot.lock() {
            Some(_) => verify_checksums(&**self.databases.opener().disk(), path),
            None => self.authenticate_live_table(&file.slot, path),
        };
        match verified {
            Ok(bytes) => return bytes,
            // A compaction has replaced it.
            Err(EncryptedFsError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {}
            Err(error) => {
                let error = StorageError::from(error);
                if !self.absorbs(&file.slot, &error) {
                    tracing::warn!(%error, "the scrub skips a file");
                }
            }
        }
        0
    }

    /// Verifies a database's ranges in shared backlog files, and returns their size.
    fn scrub_ranges(&self, slot: &Arc<DatabaseSlot>) -> u64 {
        let backlogs = self.databases.backlogs();
        backlogs.verify(slot).unwrap_or_else(|error| {
            if backlogs.heal(slot) || !self.absorbs(slot, &error) {
                tracing::warn!(%error, "the scrub could not verify a backlog");
            }
            0
        })
    }

    /// Decrypts a table of a database that belongs to no tenant. A table that is still being written, or that a crash has left behind, fails
    /// like a damaged one. So a failure counts only if it repeats while the table is part of the database.
    fn authenticate_live_table(
        &self,
        slot: &Arc<DatabaseSlot>,
        path: &Path,
    ) -> Result<u64, EncryptedFsError> {
        let keys = RingKeys::new(self.databases.keyring().clone(), KeyOwner::Database(slot.id()));
        let keys = Arc::new(keys);
        let authenticate = || authenticate_table(self.databases.opener().disk().clone(), keys.clone(), path);
        let is_live = || {
            let instance = self.databases.reopen(slot).ok().flatten().filter(|_| slot.lock().is_none());
            let tables = instance.and_then(|instance| instance.db().live_files().ok()).unwrap_or_default();
            tables.iter().any(|table| path.ends_with(table.name.trim_start_matches('/')))
        };
        authenticate().or_else(|error| match error {
            EncryptedFsError::Io { ref source, .. } if source.kind() == ErrorKind::NotFound => Err(error),
            _ if is_live() => authenticate(),
            _ => Ok(0),
        })
    }

    /// Records the database of `slot` as damaged if `error` shows that a file is corrupted or unreadable. Returns whether it did.
    fn absorbs(&self, slot: &Arc<DatabaseSlot>, error: &StorageError) -> bool {
        if slot.id() != ADMIN {
            return slot.absorbs(error);
        }
        // A snapshot that is being installed has switched the generation before it replaces the slots.
        let _between_entries = self.databases.apply_turn();
        let is_damage = (error.is_corruption() || error.is_bad_sector()) && self.databases.map().holds(slot);
        if is_damage {
            self.databases.damage_record().note(error);
        }
        is_damage
    }
}
