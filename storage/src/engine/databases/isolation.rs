//! Takes damaged databases out of service without losing a write, and returns them to service. All databases but the admin database are
//! treated alike, whether they belong to a tenant or not.
//!
//! Invariant: a checkpoint lets the log be purged only after the writes that a damaged database's files lack are in its backlog.

use std::sync::Arc;

use coffer_keyring::DatabaseId;

use super::{DatabaseSlot, Databases, read_parts};
use crate::{
    error::StorageError,
    instance::{RepairStage, opener::instance_name},
};

/// The name of an empty file in a database's directory, which exists while a repair replaces the database's files.
/// After a crash, the marker shows that the files, the keys and the checkpoint record may not belong together.
pub const REPAIR_MARKER: &str = "REPAIRING";

/// Takes the damaged databases of a member out of service, and returns the repaired databases to service.
#[derive(Clone, Copy)]
pub struct Isolation<'a>(pub(super) &'a Databases);

impl Isolation<'_> {
    /// Isolates each database that was newly found damaged: closes it without a flush, which could fail, and rebuilds
    /// its backlog from the log as a restart would. The database thus loses no write, even if the log is purged before
    /// the repair. Blocks.
    ///
    /// The repair task calls this when damage is reported. So do every checkpoint, before it lets the log be purged,
    /// and the locking of a tenant.
    ///
    /// # Errors
    /// The log can't be read: the member must stop.
    pub(crate) fn isolate_damaged(self) -> Result<(), StorageError> {
        let databases = self.0;
        for slot in databases.slots().into_iter().filter(|slot| slot.damage().awaits_isolation()) {
            // Exclude checkpoints, hold back the next log entry, and then exclude drops and closes.
            let _between_checkpoints = databases.checkpoint_turn();
            let _between_entries = databases.apply_turn();
            let _structure = databases.structure();
            // While this thread waited for the locks, the database may have been dropped, replaced or isolated.
            if !databases.map().holds(&slot) || !slot.damage().awaits_isolation() {
                continue;
            }
            slot.lock().iter().for_each(|lock| lock.lock());
            let note = databases.with_conversion(slot.note());
            // Keep only the part of the backlog that is in files. The log has everything after that part, the last
            // checkpoint and the position in the note. The database's files may reach further than the note says, in
            // which case the backlog repeats some of their writes.
            let mut backlog = slot.backlog().only_stored();
            let first = (databases.checkpoint_index() + 1).max(note.writes_end).max(backlog.end());
            read_parts(
                databases.log(),
                slot.id(),
                first..=databases.published_index(),
                |log_id, now_ms, part| {
                    backlog.append(note.writes_end, log_id, now_ms, part);
                    Ok(())
                },
            )?;
            *slot.backlog() = backlog;
            slot.set_note(note);
            slot.unload().iter().for_each(|instance| instance.close());
            // Make open read snapshots release the instance, which they would otherwise keep in memory.
            databases.forget_closed_versions();
            databases.work_queues().add([slot.id()]);
            slot.damage().set_stage(RepairStage::Isolated);
        }
        Ok(())
    }

    /// Ends the damage of an isolated database, so that the next opening uses the present files. A tenant's database is opened
    /// at its next unlock, and any other database at once. Returns false while a reader still has the former instance. Blocks.
    pub(crate) fn return_to_service(self, slot: &Arc<DatabaseSlot>) -> bool {
        let databases = self.0;
        {
            let _between_entries = databases.apply_turn();
            if slot.damage().awaits_isolation() || slot.has_open_files() {
                return false;
            }
            if let Some(lock) = slot.lock() {
                lock.lock();
                lock.key_state.want();
            }
            slot.damage().clear();
        }
        // A failure takes the database out of service again.
        if slot.lock().is_none() && databases.reopen(slot).is_ok() && slot.backlog().note().files > 0 {
            // Only a checkpoint deletes the files of the backlog that was just applied.
            databases.request_checkpoint();
        }
        true
    }

    /// Checks that no crash has interrupted a repair of a database. Any failure to look up the marker, not only "not
    /// found", counts as its absence.
    ///
    /// # Errors
    /// `DamagedImage` if the database's directory contains the `REPAIR_MARKER`.
    pub(crate) fn check_no_repair_marker(self, id: DatabaseId) -> Result<(), StorageError> {
        let dir = self.0.dir(id);
        match self.0.opener.disk().metadata(&dir.join(REPAIR_MARKER)) {
            Ok(_) => Err(StorageError::DamagedImage(format!(
                "the repair of {} was interrupted",
                instance_name(&dir)
            ))),
            Err(_) => Ok(()),
        }
    }
}
