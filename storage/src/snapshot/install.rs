//! Switches to a received generation.

use std::sync::atomic::Ordering;

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CheckpointRecord;

use super::StagedGeneration;
use crate::{
    engine::{ADMIN, DatabaseSlot, Databases, Engine, read_catalog},
    error::StorageError,
    instance::Remains,
    raft_types::{SnapshotMeta, wire},
};

impl Engine {
    /// Activates a staged generation. Blocks.
    ///
    /// Each step is durable before the next: the log, including truncations; the new generation's checkpoint record;
    /// the keystore, whose replacement is the switch. After a crash before the switch, the next start deletes the new
    /// directory; after it, it adjusts the log.
    ///
    /// # Errors
    /// The disk fails, or it was already installed.
    pub(crate) fn install(&self, meta: &SnapshotMeta, staged: &StagedGeneration) -> Result<(), StorageError> {
        let _structure = self.structure();
        let last = meta.last_log_id.ok_or_else(|| StorageError::Snapshot("it has no log id".to_owned()))?;
        let mut guard = staged.keys.lock();
        let keys =
            guard.as_ref().ok_or_else(|| StorageError::Snapshot("it was installed before".to_owned()))?;
        keys.first().ok_or_else(|| StorageError::Snapshot("it has no databases".to_owned()))?;
        let old = self.keyring.generation().0;

        self.log.sync().map_err(|error| StorageError::io("sync the log", error))?;
        let record = CheckpointRecord {
            format: wire::FORMAT,
            through: Some(wire::log_id_to_pb(&last)),
            databases: staged.databases.clone(),
            installed: true,
        };
        self.log.write_checkpoint(staged.generation.0, &record)?;
        let generation_turn = self.generation_turn();
        let keys = guard.take().unwrap_or_default();
        self.keyring.switch_generation(staged.generation, keys, last.index)?;

        // Completed before it becomes visible: a reader sees the old or the new databases, never none.
        let mut databases = Databases::default();
        for database in &staged.databases {
            databases.insert(match database.closed_stats {
                Some(_) => DatabaseSlot::closed(*database),
                None => DatabaseSlot::open(self.open_instance(DatabaseId(database.database_id), false)?),
            });
        }
        let admin = databases.get(ADMIN)?.instance().ok_or(StorageError::DatabaseNotFound(ADMIN))?;
        databases.enter_all(read_catalog(&admin)?);
        self.names_index.store(last.index, Ordering::Release);
        let replaced = std::mem::replace(&mut *self.databases_mut(), databases);
        let remains = Remains::new(self.opener.disk().clone(), self.options.generation_dir(old));
        for slot in replaced.slots() {
            slot.end(&remains);
        }
        drop(replaced);
        self.snapshots().forget_closed();
        self.log.use_checkpoint(&record);
        self.set_checkpoint(last.index);
        self.log.save_membership(&meta.last_membership)?;
        self.log.forget_checkpoints_except(staged.generation.0)?;
        remains.remove()?;
        self.signals.announce_all(last.index);
        self.publish(Some(last), Some(meta.last_membership.clone()), &[]);
        self.note_system_change();
        drop(generation_turn);
        Ok(())
    }
}
