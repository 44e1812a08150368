//! Commands on the catalog of databases, which is in the admin database. They stay commands in the log, because each
//! member creates and destroys keys of its own.

use coffer_document::DocumentError;
use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{Command, CommandResult, CreateDatabase, DatabaseRecord, DropDatabase};
use prost::Message;

use super::{batch::Batch, numbered};
use crate::{
    engine::{
        databases::DatabaseSlot,
        evaluate::{drop_database, refused},
        records::{ADMIN, catalog_entry, last_drop},
        state::{Changes, State},
    },
    error::StorageError,
    instance::Key,
    raft_types::{LogId, wire},
};

/// Limit on the databases of a replica set: each costs every member some open files and memory. It must be the same on
/// all members, which would otherwise diverge.
const MAX_DATABASES: usize = 1024;

/// Creates a database. Its id is the log index, which is unique. Returns the id of an existing one.
pub fn create(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    action: &CreateDatabase,
) -> Result<CommandResult, StorageError> {
    let (databases, mut changes) = (batch.databases, Changes::default());
    // During replay, the admin database may be ahead. The keystore was replaced before it was written, so the
    // database has its key and is open, unless it was dropped later. The current catalog does not matter here: this
    // entry may have found another database of this name, or may have been refused.
    let Some(admin) = batch.state_before(ADMIN, log_id)? else { return Ok(CommandResult::default()) };
    if let Some(existing) = id_of(admin, &action.name)? {
        batch.add(changes, None, log_id)?;
        return Ok(CommandResult { database_id: existing.0, ..CommandResult::default() });
    }
    if databases.count() >= MAX_DATABASES {
        batch.add(changes, None, log_id)?;
        return Ok(refused(DocumentError::illegal_operation(format!(
            "the limit of {MAX_DATABASES} databases has been reached: drop one, or use collections"
        ))));
    }
    let id = DatabaseId(log_id.index);
    // A replay can skip a database that was dropped later: its key no longer exists.
    if databases.keyring().tombstone(id).is_none() && databases.map().get(id).is_err() {
        databases.keyring().create_database(id, log_id.index)?;
        let instance = databases.open_instance(id, true)?;
        databases.map_mut().insert(DatabaseSlot::open(instance));
    }
    let record = DatabaseRecord { format: wire::FORMAT, id: id.0, name: action.name.clone() };
    changes.put(Key::database(&action.name), record.encode_to_vec());
    batch.add(changes, None, log_id)?;
    batch.write()?;
    databases.note_name_change(log_id.index);
    databases.map_mut().enter(action.name.clone(), id);
    Ok(CommandResult { database_id: id.0, ..CommandResult::default() })
}

/// Drops a database: closes its instance, destroys its key, writes a tombstone and deletes its files.
///
/// First, the admin database durably records the drop and the last writes of the database's sessions. The entry
/// itself is durable, like all applied entries, so a restart finds it again and completes the drop.
pub fn drop(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    command: &Command,
    action: &DropDatabase,
) -> Result<CommandResult, StorageError> {
    let (databases, id) = (batch.databases, DatabaseId(action.database_id));
    // There must be no flush in a directory that is being removed.
    let _structure = databases.structure();
    let Some(admin) = batch.state_before(ADMIN, log_id)? else {
        if last_drop(&databases.state(ADMIN)?)?.is_some_and(|last| last.log_index == log_id.index) {
            databases.end_database(id, log_id)?;
        }
        return Ok(CommandResult::default());
    };
    let dropped = (id_of(admin, &action.name)? == Some(id)).then_some(|| databases.state(id));
    let effect = drop_database(admin, command, action, log_id.index, dropped)?;
    let is_recorded = effect.events.is_some();
    batch.add(effect.changes, effect.events.map(|events| (command.now_ms, numbered(events))), log_id)?;
    if effect.result.deleted > 0 && !effect.result.replayed {
        batch.touched.add_drop(&action.name, id, databases.state(id)?.collections()?, is_recorded);
        batch.write()?;
        databases.admin()?.flush()?;
        databases.note_name_change(log_id.index);
        databases.map_mut().remove_name(&action.name);
        databases.end_database(id, log_id)?;
    }
    Ok(effect.result)
}

fn id_of(admin: &State, name: &str) -> Result<Option<DatabaseId>, StorageError> {
    admin.get(&Key::database(name))?.map(|bytes| Ok(catalog_entry(&admin.instance, &bytes)?.1)).transpose()
}
