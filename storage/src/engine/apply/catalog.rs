//! Commands on the catalog of databases, which is in the admin database. They stay commands in the log, because each
//! member creates and destroys keys of its own.

use coffer_document::DocumentError;
use coffer_keyring::{DatabaseId, TenantId, TenantMark, planted};
use coffer_proto::internal::v1::{
    CheckpointDatabase, Command, CommandResult, CreateDatabase, DatabaseRecord, DropDatabase,
};
use prost::Message;

use super::{batch::Batch, numbered};
use crate::{
    Feature, Features,
    engine::{
        databases::{DatabaseSlot, Databases, Lock},
        evaluate::{drop_database, dropped_state, refused},
        records::{ADMIN, database_record, last_drop},
        state::{Changes, State},
    },
    error::StorageError,
    instance::Key,
    raft_types::{LogId, wire},
};

/// Limit on the databases of a replica set: each costs every member a key and a note. It must be the same on all members,
/// which would otherwise diverge.
pub const MAX_DATABASES: usize = 10_000;

/// The same while a member of an earlier release may apply the command.
const EARLIER_MAX_DATABASES: usize = 1024;

/// Creates a database. Its id is the log index, which is unique. Returns the id of an existing one.
pub fn create(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    command: &Command,
    action: &CreateDatabase,
) -> Result<CommandResult, StorageError> {
    let databases = batch.databases;
    let mut changes = Changes::default();
    // During replay, the admin database may be ahead. The keystore was replaced before it was written, so the
    // database has its key and is open, unless it was dropped later. The current catalog does not matter here: this
    // entry may have found another database of this name, or may have been refused.
    let Some(admin) = batch.state_before(ADMIN, log_id)? else { return Ok(CommandResult::default()) };
    if let Some(existing) = id_of(admin, &action.name)? {
        batch.add(changes, None, log_id)?;
        return Ok(CommandResult { database_id: existing.0, ..CommandResult::default() });
    }
    let tenants = databases.tenant_records(admin)?;
    let has_tenants = Features::of(command.feature).has(Feature::Tenants);
    let limit = if has_tenants { MAX_DATABASES } else { EARLIER_MAX_DATABASES };
    let owner = tenants.owner(&action.name);
    let refusal = match owner {
        _ if databases.count() >= limit => {
            Some(format!("the limit of {limit} databases has been reached: drop one, or use collections"))
        }
        Some(tenant) if tenant.removed_ms != 0 && tenant.kept_until_ms <= command.now_ms => Some(format!(
            "this name belongs to the tenant {0}, which was removed: `coffer tenant release {0}` frees its names",
            tenant.name
        )),
        Some(tenant) if tenant.is_removed => Some(format!(
            "this name belongs to the tenant {}, which is being removed: `coffer tenant show` says until when",
            tenant.name
        )),
        _ => None,
    };
    if let Some(why) = refusal {
        batch.add(changes, None, log_id)?;
        return Ok(refused(DocumentError::illegal_operation(why)));
    }
    let id = DatabaseId(log_id.index);
    // A replay can skip a database that was dropped later: its key no longer exists.
    if databases.keyring().tombstone(id).is_none() && databases.map().get(id).is_err() {
        let slot = match owner {
            Some(tenant) => create_of_tenant(databases, id, TenantId(tenant.id))?,
            None => {
                databases.keyring().create_database(id, log_id.index)?;
                DatabaseSlot::open(databases.open_instance(id, true)?)
            }
        };
        databases.map_mut().insert(slot);
        owner.iter().for_each(|tenant| databases.key_state(TenantId(tenant.id)).request_review());
    }
    let record = DatabaseRecord {
        format: wire::FORMAT,
        id: id.0,
        name: action.name.clone(),
        awaits_conversion: false,
    };
    changes.put(Key::database(&action.name), record.encode_to_vec());
    batch.add(changes, None, log_id)?;
    batch.write()?;
    databases.note_name_change(log_id.index);
    databases.map_mut().enter(action.name.clone(), id);
    Ok(CommandResult { database_id: id.0, ..CommandResult::default() })
}

/// Makes this member's half of the key. The files are created when it is first opened.
fn create_of_tenant(
    databases: &Databases,
    id: DatabaseId,
    tenant: TenantId,
) -> Result<DatabaseSlot, StorageError> {
    let key_state = databases.key_state(tenant);
    let key_version = key_state.key().map_or(0, |key| key.sealing_version());
    databases
        .keyring()
        .create_tenant_database(id, TenantMark { id: tenant, key_version, conversion: None })?;
    let slot =
        DatabaseSlot::locked(CheckpointDatabase { database_id: id.0, ..Default::default() }, key_state);
    slot.lock().into_iter().filter(|_| key_version > 0).for_each(Lock::unlock);
    Ok(slot)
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
    let databases = batch.databases;
    let id = DatabaseId(action.database_id);
    // There must be no flush in a directory that is being removed.
    let _structure = databases.structure();
    let Some(admin) = batch.state_before(ADMIN, log_id)? else {
        if last_drop(&databases.state(ADMIN)?)?.is_some_and(|last| last.log_index == log_id.index) {
            databases.end_database(id, log_id)?;
        }
        return Ok(CommandResult::default());
    };
    // Planted: what the leader has read is ignored.
    let given = action.state.clone().filter(|_| !planted!(TenantDropReadsLocally));
    let read = || given.map_or_else(|| dropped_state(&databases.state(id)?, command), Ok);
    let dropped = (id_of(admin, &action.name)? == Some(id)).then_some(read);
    let effect = drop_database(admin, command, action, log_id.index, dropped)?;
    let is_recorded = effect.events.is_some();
    batch.add(effect.changes, effect.events.map(|events| (command.now_ms, numbered(events))), log_id)?;
    if effect.result.deleted > 0 && !effect.result.replayed {
        let collections = match databases.state(id).and_then(|state| state.collections()) {
            Err(StorageError::Locked(_)) => None,
            collections => Some(collections?),
        };
        batch.touched.add_drop(&action.name, id, collections, is_recorded);
        batch.write()?;
        databases.admin()?.flush()?;
        databases.note_name_change(log_id.index);
        databases.map_mut().remove_name(&action.name);
        databases.end_database(id, log_id)?;
    }
    Ok(effect.result)
}

fn id_of(admin: &State, name: &str) -> Result<Option<DatabaseId>, StorageError> {
    Ok(database_record(admin, name)?.map(|record| DatabaseId(record.id)))
}
