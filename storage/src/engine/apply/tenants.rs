//! Commands that decide which databases are a tenant's: changes of its record, and conversions.
//!
//! Invariant: a database with a tenant's name is under that tenant's key, unless its record says that it awaits its conversion.

use coffer_document::DocumentError;
use coffer_keyring::{DatabaseId, TenantId};
use coffer_proto::internal::v1::{
    BacklogNote, Command, CommandResult, ConvertDatabase, DatabaseRecord, Events, PutSystemRecord,
    TenantChange, TenantRecord,
};
use prost::Message;

use super::{batch::Batch, catalog::MAX_DATABASES, within};
use crate::{
    engine::{
        databases::{DatabaseSlot, Databases, Lock},
        evaluate::{Evaluator, Leading, evaluate, refused},
        records::{ADMIN, TenantRecords, database_record, decode_tenant, last_tenant_change},
        state::{Changes, State},
    },
    error::StorageError,
    instance::Key,
    raft_types::{LogId, wire},
};

/// As many as there can be databases.
const MAX_TENANTS: usize = MAX_DATABASES;

/// Limit on all records, with those of removed and erased tenants.
const MAX_RECORDS: usize = 5 * MAX_TENANTS;

/// Stores or removes a tenant's record. No proposer could check it, since a database may be created just before.
pub fn put(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    command: &Command,
    action: &PutSystemRecord,
) -> Result<CommandResult, StorageError> {
    let databases = batch.databases;
    within(batch, (log_id, command.now_ms), ADMIN, |admin| {
        let mut effect = evaluate(admin, command, log_id.index, Evaluator::Members, Leading::default())?;
        if effect.result.error.is_none() {
            if let Some(why) = claim_names(databases, admin, action, &mut effect.changes)? {
                return Ok((Changes::default(), None, refused(DocumentError::illegal_operation(why))));
            }
            let name = action.id.clone();
            let previous_index = last_tenant_change(admin)?.log_index;
            let change = TenantChange { format: wire::FORMAT, log_index: log_id.index, name, previous_index };
            effect.changes.put(Key::TENANT_CHANGE, change.encode_to_vec());
        }
        Ok((effect.changes, None, effect.result))
    })
}

/// Marks the databases whose names a tenant gains, and frees those that it gives up. Returns what forbids the change.
fn claim_names(
    databases: &Databases,
    admin: &State,
    action: &PutSystemRecord,
    changes: &mut Changes,
) -> Result<Option<String>, StorageError> {
    let tenants = databases.tenant_records(admin)?;
    let old = tenants.named(&action.id).map(|(old, _)| old);
    let is_fit = |new: &TenantRecord| new.name == action.id && old.is_none_or(|old| old.id == new.id);
    let new = match decode_tenant(&action.value).ok().filter(is_fit) {
        _ if action.remove => None,
        None => return Ok(Some("the record of a tenant is malformed, or changes its id".to_owned())),
        new => new,
    };
    if let Some(why) = new.as_ref().and_then(|new| obstacle(&tenants, old, new)) {
        return Ok(Some(why));
    }
    if claimed(old) == claimed(new.as_ref()) {
        return Ok(None);
    }
    let [before, after] = [old, new.as_ref()].map(|tenant| databases.map().matching(claimed(tenant)));
    let freed = before.keys().filter(|name| !after.contains_key(*name)).map(|name| (name, false));
    let gained = after.keys().filter(|name| !before.contains_key(*name)).map(|name| (name, true));
    for (name, is_gained) in freed.chain(gained) {
        let Some(record) = database_record(admin, name)? else { continue };
        if !is_gained && !record.awaits_conversion {
            return Ok(Some(format!("the database {name} exists: drop it first")));
        } else if is_gained && !new.as_ref().is_some_and(|new| new.is_converting) {
            return Ok(Some(format!("the database {name} was created just now: repeat the command")));
        }
        let record = DatabaseRecord { awaits_conversion: is_gained, ..record };
        changes.put(Key::database(name), record.encode_to_vec());
    }
    Ok(None)
}

/// The patterns whose databases are a tenant's, or are to be converted. Those of a removed tenant only keep new databases out.
fn claimed(tenant: Option<&TenantRecord>) -> &[String] {
    tenant.filter(|tenant| tenant.removed_ms == 0).map_or(&[], |tenant| &tenant.databases)
}

fn obstacle(tenants: &TenantRecords, old: Option<&TenantRecord>, new: &TenantRecord) -> Option<String> {
    let is_added = new.removed_ms == 0 && old.is_none_or(|old| old.removed_ms != 0);
    if is_added && tenants.present() >= MAX_TENANTS {
        return Some(format!("the limit of {MAX_TENANTS} tenants is reached: use another replica set"));
    } else if old.is_none() && tenants.all().len() >= MAX_RECORDS {
        return Some(format!(
            "the limit of {MAX_RECORDS} present and removed tenants is reached: release removed ones, or use another replica set"
        ));
    } else if old.is_some_and(|old| old.databases == new.databases) {
        return None;
    }
    let others = tenants.without(&new.name);
    let (pattern, other) = new.databases.iter().find_map(|one| Some((one, others.overlapping(one)?)))?;
    Some(format!("{pattern} overlaps the databases of the tenant {}", other.name))
}

/// Puts a database under its tenant's key, without closing it. Its earlier files and entries are replaced in the background.
///
/// Each step is durable before the next: the database's files, the keystore, the admin database. So whoever replays the log
/// without the tenant's key can skip all that the database had before.
pub fn convert(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    command: &Command,
    action: &ConvertDatabase,
) -> Result<CommandResult, StorageError> {
    let databases = batch.databases;
    let id = DatabaseId(action.database_id);
    // No checkpoint, image or rotation sees it half done.
    let _structure = databases.structure();
    let mut changes = Changes::default();
    let mut result = CommandResult::default();
    let found =
        batch.state_before(ADMIN, log_id)?.map(|admin| awaiting(databases, admin, action)).transpose()?;
    // A restore may not have loaded it, and a replay may find it dropped.
    let slot = databases.map().get(id).ok();
    match &found {
        Some(Some(record)) => {
            let record = DatabaseRecord { awaits_conversion: false, ..record.clone() };
            changes.put(Key::database(&action.name), record.encode_to_vec());
            if let Some(slot) = slot.as_ref().filter(|slot| slot.lock().is_none()) {
                seal(batch, log_id, command, slot, TenantId(action.tenant_id))?;
            }
        }
        Some(None) => result = refused(DocumentError::illegal_operation("the database awaits no conversion")),
        None => {}
    }
    let conversion = databases.keyring().tenant_of(id).and_then(|mark| mark.conversion);
    if conversion.is_some_and(|conversion| conversion.log_index == log_id.index) {
        slot.iter().filter_map(|slot| slot.lock()).for_each(|lock| lock.backlog().note_time(action.time_ms));
    }
    if batch.state_before(ADMIN, log_id)?.is_some() {
        batch.add(changes, None, log_id)?;
    }
    Ok(result)
}

/// The record of the database, if it awaits this conversion.
fn awaiting(
    databases: &Databases,
    admin: &State,
    action: &ConvertDatabase,
) -> Result<Option<DatabaseRecord>, StorageError> {
    let tenants = databases.tenant_records(admin)?;
    let is_owned =
        tenants.owner(&action.name).is_some_and(|owner| owner.id == action.tenant_id && !owner.is_removed);
    let record = database_record(admin, &action.name)?;
    Ok(record.filter(|record| is_owned && record.awaits_conversion && record.id == action.database_id))
}

fn seal(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    command: &Command,
    slot: &DatabaseSlot,
    tenant: TenantId,
) -> Result<(), StorageError> {
    let databases = batch.databases;
    databases.check_takes_images()?;
    let instance = databases.instance(slot.id())?;
    // It counts as a write: the first sealed section follows it, and no backup takes the database for unchanged.
    if batch.state_before(slot.id(), log_id)?.is_some() {
        let events = (!command.skips_events).then(|| (command.now_ms, Events::default()));
        batch.add(Changes::default(), events, log_id)?;
    }
    batch.write()?;
    instance.flush()?;
    databases.source_snapshots().remove_with_lock_held(|name| name.database == slot.id())?;
    databases.keyring().convert_database(slot.id(), tenant, log_id.index)?;
    let lock = Lock::new(databases.key_state(tenant), BacklogNote::default());
    instance.report_damage_to(&lock.damage);
    lock.key_state.want();
    if let Some(key) = lock.key_state.key() {
        instance.take_tenant_key(&key, databases.opener());
        lock.unlock();
    }
    databases.map_mut().convert(slot, lock);
    databases.key_state(tenant).request_review();
    Ok(())
}
