//! Switches to a received generation.

use std::sync::Arc;

use coffer_disk::BatchingDisk;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CheckpointRecord;

use super::StagedGeneration;
use crate::{
    engine::{ADMIN, COPY_DIR, DatabaseMap, DatabaseSlot, Engine, read_catalog},
    error::StorageError,
    instance::{Remains, opener::remove_tree},
    raft_types::{SnapshotMeta, wire},
};

/// Activates a staged generation. Blocks.
///
/// Each step is durable before the next: the log, including truncations; the new generation's checkpoint record;
/// the keystore, whose replacement is the switch. After a crash before the switch, the next start deletes the new
/// directory; after it, it adjusts the log.
///
/// # Errors
/// The disk fails, or it was already installed.
pub fn install(engine: &Engine, meta: &SnapshotMeta, staged: &StagedGeneration) -> Result<(), StorageError> {
    let live = engine.databases();
    let mut shared_files = live.checkpoint_turn();
    let _between_entries = live.apply_turn();
    let _structure = live.structure();
    let last = meta.last_log_id.ok_or_else(|| StorageError::Snapshot("it has no log id".to_owned()))?;
    let mut guard = staged.keys.lock();
    let keys = guard.as_ref().ok_or_else(|| StorageError::Snapshot("it was installed before".to_owned()))?;
    keys.first().ok_or_else(|| StorageError::Snapshot("it has no databases".to_owned()))?;
    let old = live.keyring().generation().0;

    live.log().sync().map_err(|error| StorageError::io("sync the log", error))?;
    let record = CheckpointRecord {
        format: wire::FORMAT,
        through: Some(wire::log_id_to_pb(&last)),
        databases: staged.databases.clone(),
        installed: true,
        shared_backlogs: Vec::new(),
    };
    live.log().write_checkpoint(staged.generation.0, &record)?;
    let generation_turn = live.generation_turn();
    let keys = guard.take().unwrap_or_default();
    live.keyring().switch_generation(staged.generation, keys, last.index)?;

    // The record of a copy has keys that only the keystore may have from now on.
    remove_tree(&*staged.disk, &staged.dir.join(COPY_DIR))?;

    // Completed before it becomes visible: a reader sees the old or the new databases, never none.
    let mut databases = DatabaseMap::default();
    for database in &staged.databases {
        let id = DatabaseId(database.database_id);
        let slot = match live.tenant_slot(*database) {
            Some(locked) => locked,
            None if id == ADMIN => DatabaseSlot::open(live.open_instance(id, false)?, live.damaged()),
            None => DatabaseSlot::closed(*database, live.damaged()),
        };
        if let Some((_, error)) = staged.damaged.iter().find(|(damaged, _)| *damaged == id) {
            slot.damage().record_on_arrival(error);
        }
        databases.insert(slot);
    }
    let admin = databases.get(ADMIN)?.instance().ok_or(StorageError::DatabaseNotFound(ADMIN))?;
    databases.enter_all(read_catalog(&admin)?);
    live.clock().load(&admin)?;
    live.note_name_change(last.index);
    let replaced = std::mem::replace(&mut *live.map_mut(), databases);
    // Deleting the old generation needs no sync for each database, because a start deletes whatever a crash brings back.
    let unsynced_disk = Arc::new(BatchingDisk::for_scratch_files(live.opener().disk().clone()));
    let remains = Remains::new(unsynced_disk, live.options().generation_dir(old));
    for slot in replaced.slots() {
        slot.end(&remains);
    }
    drop(replaced);
    shared_files.forget_all();
    live.work_queues().add_all();
    live.forget_closed_versions();
    live.log().use_checkpoint(&record);
    live.set_checkpoint(last.index);
    live.log().save_membership(&meta.last_membership)?;
    live.log().forget_checkpoints_except(staged.generation.0)?;
    remains.remove()?;
    staged
        .disk
        .sync_dir(&live.options().generations_dir())
        .map_err(|error| StorageError::io("delete the old generation", error))?;
    engine.streams().announce_all(last.index);
    live.publish(Some(last), Some(meta.last_membership.clone()), &[]);
    live.wake_system_watchers(true);
    drop(generation_turn);
    live.slots().iter().filter_map(|slot| slot.lock()).for_each(|lock| lock.key_state.request_review());
    live.open_those_with_work()
}
