//! Replaces the damaged files of one database by a peer's [copy](super::copy) of that database. Both members go on applying entries
//! during the transfer, and neither needs a tenant's key.
//!
//! Invariants:
//! - A copy is installed only after this member has applied every entry that the copy includes. The sections of later
//!   entries come from this member's own log, so the database is never ahead of the member, and misses nothing.
//! - The directory has a [marker](REPAIR_MARKER) from the first change until a checkpoint has recorded the new files. After a
//!   crash in between, the database counts as damaged and is repaired again.

use std::{path::Path, sync::Arc};

use coffer_keyring::StagedKey;
use coffer_proto::internal::v1::SnapshotHeader;

use super::{
    CopyReceiver,
    copy::SingleCopy,
    images::{BUDGET, link},
};
use crate::{
    engine::{DatabaseSlot, Databases, Engine, REPAIR_MARKER, SendingGuard, read_parts},
    error::StorageError,
    instance::{
        Backlog, RepairStage,
        opener::{create_dirs, list},
    },
};

/// A complete copy of a damaged database, which waits to be installed. Dropping the repair deletes what is left of the copy. All
/// methods block.
pub struct Repair {
    engine: Arc<Engine>,
    slot: Arc<DatabaseSlot>,
    /// The sections after the copy's files.
    backlog: Backlog,
    /// The files and the backlog have every section up to this entry.
    through: u64,
    _kept_log: SendingGuard,
    copy: SingleCopy,
}

impl Repair {
    /// Completes the copy of a `receiver` from [`CopyReceiver::open_for_repair`], as the state after the entry that the `header` names.
    ///
    /// # Errors
    /// `DamagedImage` if the peer's files are damaged too; the copy is not that state; the database was dropped; the disk fails.
    pub fn complete(receiver: CopyReceiver, header: &SnapshotHeader) -> Result<Self, StorageError> {
        let engine = receiver.engine().clone();
        let copy = receiver.finish_single(header)?;
        let slot = engine.databases().map().get(copy.keys.database())?;
        let backlog = Backlog::new(copy.note.backlog.unwrap_or_default());
        let _kept_log = engine.sending().keep_log(copy.through);
        Ok(Self { engine, slot, backlog, through: copy.through, _kept_log, copy })
    }

    /// Replaces the database's files, and returns the database to service. Returns false if this must be called again later:
    /// this member has not applied all entries of the copy, or a reader still has the damaged instance.
    ///
    /// # Errors
    /// The database was dropped or converted; the log was purged; the disk fails. The database stays damaged.
    pub fn install(&mut self) -> Result<bool, StorageError> {
        let engine = self.engine.clone();
        let databases = engine.databases();
        let id = self.slot.id();
        databases.isolation().isolate_damaged()?;
        // Most of the log is read while entries are still applied.
        self.catch_up()?;
        {
            let _between_checkpoints = databases.checkpoint_turn();
            let _between_entries = databases.published_turn()?;
            let _structure = databases.structure();
            if !databases.map().holds(&self.slot) {
                return Err(StorageError::DatabaseNotFound(id));
            }
            if !self.slot.is_damaged() {
                return Err(StorageError::Busy("the database is not damaged"));
            }
            if databases.published_index() < self.through || self.slot.has_open_files() {
                return Ok(false);
            }
            if databases.tenant_of(id) != self.copy.keys.tenant().map(|mark| mark.id) {
                return Err(StorageError::Busy("the database has become a tenant's"));
            }
            self.catch_up()?;
            // No snapshot or backup takes the files while they have the marker.
            self.slot.damage().set_stage(RepairStage::Isolated);
            replace_files(databases, &self.copy.keys, &self.copy.backlog_files.dir)?;
            self.slot.take_repaired_files(self.copy.note, std::mem::take(&mut self.backlog));
            databases.work_queues().add([id]);
        }
        if !databases.checkpoint()? {
            return Err(StorageError::Closed);
        }
        remove_marker(databases, &self.slot)?;
        assert!(databases.isolation().return_to_service(&self.slot), "nobody opens a damaged database");
        Ok(true)
    }

    /// Adds the sections that this member has applied since the copy was made.
    fn catch_up(&mut self) -> Result<(), StorageError> {
        let databases = self.engine.databases();
        let last = databases.published_index();
        read_parts(databases.log(), self.slot.id(), self.through + 1..=last, |log_id, now_ms, part| {
            self.backlog.append(self.copy.note.writes_end, log_id, now_ms, part);
            if self.backlog.unstored_bytes() > BUDGET {
                self.backlog.store(&self.copy.backlog_files)?;
            }
            Ok(())
        })?;
        self.through = self.through.max(last);
        Ok(())
    }
}

impl Drop for Repair {
    fn drop(&mut self) {
        // What stays behind is deleted like any interrupted copy.
        drop(self.engine.databases().remove_next_generation());
    }
}

/// Gives a database the files in `from` and their `keys`, and leaves the marker.
fn replace_files(databases: &Databases, keys: &StagedKey, from: &Path) -> Result<(), StorageError> {
    let disk = &**databases.opener().disk();
    let dir = databases.dir(keys.database());
    create_dirs(disk, &dir)?;
    disk.write_synced(&dir.join(REPAIR_MARKER), &[])
        .and_then(|()| disk.sync_dir(&dir))
        .map_err(unreplaced)?;
    for name in list(disk, &dir)?.into_iter().filter(|name| name != REPAIR_MARKER) {
        disk.remove(&dir.join(name)).map_err(unreplaced)?;
    }
    // The source snapshots of the damaged files lose their keys now.
    databases.source_snapshots().remove_with_lock_held(|name| name.database == keys.database())?;
    databases.keyring().replace_database_keys(keys)?;
    let names = list(disk, from)?.into_iter().filter(|name| name != "LOCK");
    if let Some(name) = link(databases, from, &dir, names)? {
        return Err(StorageError::DamagedImage(format!("{name} has disappeared")));
    }
    disk.sync_dir(&dir).map_err(unreplaced)
}

fn remove_marker(databases: &Databases, slot: &Arc<DatabaseSlot>) -> Result<(), StorageError> {
    let _structure = databases.structure();
    if !databases.map().holds(slot) {
        return Err(StorageError::DatabaseNotFound(slot.id()));
    }
    let disk = databases.opener().disk();
    let dir = databases.dir(slot.id());
    disk.remove(&dir.join(REPAIR_MARKER)).and_then(|()| disk.sync_dir(&dir)).map_err(unreplaced)
}

fn unreplaced(error: std::io::Error) -> StorageError {
    StorageError::io("replace the files of a damaged database", error)
}
