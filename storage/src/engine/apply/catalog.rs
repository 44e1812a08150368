//! Applies the commands that create and drop databases. The catalog of databases is stored in the admin database.
//!
//! The log contains these as commands rather than as evaluated effects, because each member must create or destroy its
//! own key and files for the database.

use coffer_document::DocumentError;
use coffer_keyring::{DatabaseId, TenantId, TenantMark, planted};
use coffer_proto::internal::v1::{
    CheckpointDatabase, Command, CommandResult, CreateDatabase, DatabaseRecord, DropDatabase, DroppedState,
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

/// Limit on the databases of a replica set. Each database costs every member a key in the keystore and a note in the
/// checkpoint record. The limit is checked during apply, so members with different limits would diverge.
pub const MAX_DATABASES: usize = 10_000;

/// The limit on databases in releases without tenants. It holds for commands with an older feature version, which a
/// member of such a release may apply too.
const EARLIER_MAX_DATABASES: usize = 1024;

/// Creates a database with its key, and adds it to the catalog. The database's id is the index of this entry, which is
/// unique and the same on all members.
///
/// The result has the id of the new database, or of the existing one with that name. The result is a refusal if the
/// limit on databases is reached, or if the name belongs to a tenant that is or was being removed.
///
/// # Errors
/// The disk fails, the keystore cannot be replaced, or a record of the admin database is unreadable.
pub fn create(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    command: &Command,
    action: &CreateDatabase,
) -> Result<CommandResult, StorageError> {
    let databases = batch.databases;
    let mut changes = Changes::default();
    // During a replay, the admin database may already have this entry, and then nothing is left to do. The key is
    // stored before the admin database is written, so recovery has found the new database, unless it was dropped later.
    // The current catalog must not be consulted: originally, this entry may have found another database with this name,
    // or may have been refused.
    let Some(admin) = batch.state_before(ADMIN, log_id)? else { return Ok(CommandResult::default()) };
    if let Some(existing) = id_of(admin, &action.name)? {
        // The changes are empty, but adding them records the entry as applied in the admin database.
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
    // During a replay, the database may exist already, or a later entry may have dropped it and destroyed its key. In
    // both cases, only the catalog record is written again.
    if databases.keyring().tombstone(id).is_none() && databases.map().get(id).is_err() {
        let slot = match owner {
            Some(tenant) => create_of_tenant(databases, id, TenantId(tenant.id))?,
            None => {
                databases.keyring().create_database(id, log_id.index)?;
                DatabaseSlot::open(databases.open_instance(id, true)?, databases.damaged())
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
    // Requests see the new name before this entry is published, so first raise the index that they report as seen.
    databases.note_name_change(log_id.index);
    databases.map_mut().enter(action.name.clone(), id);
    Ok(CommandResult { database_id: id.0, ..CommandResult::default() })
}

/// Creates this member's key for a new database of `tenant`, and returns the database's slot. The slot is locked unless
/// this member holds the tenant's key.
///
/// The files need both keys, and apply must not wait for the tenant's. So they are created only when the database is
/// first opened.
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
    let note = CheckpointDatabase { database_id: id.0, ..Default::default() };
    let slot = DatabaseSlot::locked(note, key_state, databases.damaged());
    slot.lock().into_iter().filter(|_| key_version > 0).for_each(Lock::unlock);
    Ok(slot)
}

/// Drops a database: removes it from the catalog, closes its instance, replaces its key by a tombstone, and deletes its
/// files. The result's `deleted` is 0 if the name no longer belongs to the database with the given id.
///
/// Before anything is destroyed, the admin database durably records the drop and the last writes of the database's
/// sessions, which could not be read afterwards. If the member crashes after that, the replay of this entry completes
/// the drop.
///
/// # Errors
/// The disk fails, the keystore cannot be replaced, or a record is unreadable.
pub fn drop(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    command: &Command,
    action: &DropDatabase,
) -> Result<CommandResult, StorageError> {
    let databases = batch.databases;
    let id = DatabaseId(action.database_id);
    // Exclude whatever closes the database, links its files or stores its backlog, while its directory is being removed.
    let _structure = databases.structure();
    let Some(admin) = batch.state_before(ADMIN, log_id)? else {
        // This is a replay. If this entry is the last recorded drop, a crash may have interrupted it, so finish it. An
        // earlier drop had destroyed its key before the next one began.
        if last_drop(&databases.state(ADMIN)?)?.is_some_and(|last| last.log_index == log_id.index) {
            databases.end_database(id, log_id)?;
        }
        return Ok(CommandResult::default());
    };
    // This member may be unable to read the database, so the leader has put the needed state into the command.
    // Planted: the state from the leader is ignored.
    let given = action.state.clone().filter(|_| !planted!(TenantDropReadsLocally));
    let read = || given.map_or_else(|| read_dropped_state(databases, id, command), Ok);
    // `None` if the name no longer belongs to this database, in which case nothing is dropped.
    let dropped = (id_of(admin, &action.name)? == Some(id)).then_some(read);
    let effect = drop_database(admin, command, action, log_id.index, dropped)?;
    let is_recorded = effect.events.is_some();
    batch.add(effect.changes, effect.events.map(|events| (command.now_ms, numbered(events))), log_id)?;
    if effect.result.deleted > 0 && !effect.result.replayed {
        // Open change streams need the dropped collections, which are unknown if the database is locked.
        let collections = match databases.state(id).and_then(|state| state.collections()) {
            Err(StorageError::Locked(_)) => None,
            collections => Some(collections?),
        };
        batch.touched.add_drop(&action.name, id, collections, is_recorded);
        batch.write()?;
        let flushed_end = databases.admin()?.flush()?;
        assert!(
            flushed_end > log_id.index,
            "a drop is durable in the admin database before its key is destroyed"
        );
        databases.note_name_change(log_id.index);
        databases.map_mut().remove_name(&action.name);
        databases.end_database(id, log_id)?;
    }
    Ok(effect.result)
}

/// Reads what a drop needs of the database `id`, for an entry without that state. Leaders before release 0.5.0 wrote such entries for
/// databases without a tenant. A damaged database gives an empty state, because no start could get past the entry otherwise.
fn read_dropped_state(
    databases: &Databases,
    id: DatabaseId,
    command: &Command,
) -> Result<DroppedState, StorageError> {
    match databases.state(id).and_then(|state| dropped_state(&state, command)) {
        Err(StorageError::Locked(_)) if databases.tenant_of(id).is_none() => Ok(DroppedState::default()),
        state => state,
    }
}

/// Looks up the id of the database `name` in the catalog of `admin`; `None` if there is no such database.
fn id_of(admin: &State, name: &str) -> Result<Option<DatabaseId>, StorageError> {
    Ok(database_record(admin, name)?.map(|record| DatabaseId(record.id)))
}
