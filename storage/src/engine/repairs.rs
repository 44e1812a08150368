//! Finds the damaged databases of tenants on this member, and tracks their repair. `crate::snapshot::ImageRepair` replaces
//! their files.

use std::{io::ErrorKind, path::PathBuf, sync::Arc};

use coffer_keyring::{DatabaseId, TenantId};

use super::databases::{DatabaseSlot, Databases};
use crate::{
    encrypted_fs::{EncryptedFsError, verify_checksums},
    error::StorageError,
    instance::{DamageReport, RepairStage, opener::list},
};

/// The damaged databases of this member.
pub struct Repairs {
    databases: Arc<Databases>,
}

/// A tenant's database that this member can't serve because of its files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedDatabase {
    /// The database.
    pub id: DatabaseId,
    /// Its tenant.
    pub tenant: TenantId,
    /// What is wrong.
    pub report: DamageReport,
}

/// A file of a tenant's database that a scrub is about to verify.
pub struct ScrubFile {
    slot: Arc<DatabaseSlot>,
    path: PathBuf,
}

impl Repairs {
    pub(super) fn new(databases: Arc<Databases>) -> Self {
        Self { databases }
    }

    /// The damaged databases, sorted by id.
    pub fn damaged(&self) -> Vec<DamagedDatabase> {
        let of_slot = |slot: &Arc<DatabaseSlot>| {
            let lock = slot.lock()?;
            Some(DamagedDatabase {
                id: slot.id(),
                tenant: lock.key_state.id(),
                report: lock.damage.report()?,
            })
        };
        self.databases.slots().iter().filter_map(of_slot).collect()
    }

    /// Waits until [`Self::damaged`] may have changed. For one task.
    pub async fn changed(&self) {
        self.databases.signals().damage.notified().await;
    }

    /// Closes the damaged databases, and keeps their further writes in their backlogs. A failure of the log stops the member.
    /// Blocks.
    pub fn isolate(&self) {
        if let Err(error) = self.databases.isolate_damaged()
            && !self.databases.is_closed()
        {
            self.databases.log().fail(&format!("isolate a damaged database: {error}"));
        }
    }

    /// Notes that no peer has supplied a healthy copy of an isolated database.
    pub fn give_up(&self, id: DatabaseId) {
        let Ok(slot) = self.databases.map().get(id) else { return };
        if let Some(lock) = slot.lock().filter(|lock| lock.damage.stage() == Some(RepairStage::Isolated)) {
            lock.damage.set_stage(RepairStage::Failed);
        }
    }

    /// Lets an isolated database be opened again with the files that it has now. Returns false while a reader still has its
    /// former instance. Blocks.
    pub fn reopen(&self, id: DatabaseId) -> bool {
        let Ok(slot) = self.databases.map().get(id) else { return true };
        let Some(lock) = slot.lock().filter(|lock| lock.damage.is_found()) else { return true };
        let _between_entries = self.databases.apply_turn();
        if lock.awaits_isolation() || slot.has_open_files() {
            return false;
        }
        lock.lock();
        lock.key_state.want();
        lock.damage.clear();
        true
    }

    /// The databases of all tenants.
    pub fn databases_to_scrub(&self) -> Vec<DatabaseId> {
        self.databases.slots().iter().filter(|slot| slot.lock().is_some()).map(|slot| slot.id()).collect()
    }

    /// The files that a tenant's database has now, whether it is open, idle or locked. Blocks.
    pub fn files_to_scrub(&self, id: DatabaseId) -> Vec<ScrubFile> {
        let Ok(slot) = self.databases.map().get(id) else { return Vec::new() };
        if self.databases.check_no_repair_marker(id).is_err_and(|error| slot.absorbs(&error)) {
            return Vec::new();
        }
        let dir = self.databases.dir(id);
        let names = list(&**self.databases.opener().disk(), &dir).unwrap_or_else(|error| {
            tracing::warn!(%error, "the scrub skips a database");
            Vec::new()
        });
        let own = names.into_iter().filter(|name| name != "LOCK");
        own.map(|name| ScrubFile { slot: slot.clone(), path: dir.join(name) }).collect()
    }

    /// Verifies a file without its key, and takes its database out of service if it is damaged. Returns its size. Blocks.
    pub fn scrub(&self, file: &ScrubFile) -> u64 {
        if file.slot.is_damaged() {
            return 0;
        }
        match verify_checksums(&**self.databases.opener().disk(), &file.path) {
            Ok(bytes) => return bytes,
            // A compaction has replaced it.
            Err(EncryptedFsError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {}
            Err(error) => {
                let error = StorageError::from(error);
                if !file.slot.absorbs(&error) {
                    tracing::warn!(%error, "the scrub skips a file");
                }
            }
        }
        0
    }
}
