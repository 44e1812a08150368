//! Applies the commands that decide which databases belong to a tenant: changes of a tenant's record, and conversions.
//! A *conversion* puts an existing database under a tenant's key.
//!
//! Invariant: a database whose name matches a tenant's patterns is encrypted under that tenant's key, unless the
//! database's catalog record has `awaits_conversion` set.
//!
//! Terms:
//! - A tenant's *patterns* are names of databases, or prefixes that end in `*`.
//! - A tenant is *being removed* once `is_removed` is set, and *removed* once its databases are dropped and
//!   `removed_ms` is set. Its record stays, and keeps its patterns until they are *released*. An *erased* tenant has
//!   also lost its keys.
//! - A database's *slot* exists whether its RocksDB *instance* is open or not. `slot.lock()` takes no mutex: it returns
//!   the `Lock` that every tenant's database has, locked or not.
//! - A *section* is one database's part of a log entry, and a tenant's sections are encrypted with its key. The
//!   *backlog* of a slot has the sections that this member could not apply while the database was locked.
//! - The *keystore* is the file behind `keyring()`. It has a *mark* for each tenant's database, with the tenant and any
//!   conversion.
//! - An *image* is the form in which snapshots and backups carry a tenant's database. A *source snapshot* is the frozen
//!   state of one database from which a leader copies it to another member.

use std::sync::Arc;

use coffer_document::DocumentError;
use coffer_keyring::{DatabaseId, TenantId};
use coffer_proto::internal::v1::{
    Command, CommandResult, ConvertDatabase, DatabaseRecord, Events, PutSystemRecord, TenantChange,
    TenantRecord,
};
use prost::Message;

use super::{apply_to_database, batch::Batch, catalog::MAX_DATABASES};
use crate::{
    engine::{
        databases::{DatabaseSlot, Databases, Lock},
        evaluate::{Evaluator, Leading, evaluate, refused},
        records::{ADMIN, TenantRecords, database_record, decode_tenant, last_tenant_change, switches},
        state::{Changes, State},
    },
    error::StorageError,
    instance::{DatabaseInstance, Key},
    raft_types::{LogId, wire},
};

/// Limit on the tenants that are not removed: as many as there can be databases.
const MAX_TENANTS: usize = MAX_DATABASES;

/// Limit on all tenant records, including those of removed and erased tenants.
const MAX_RECORDS: usize = 5 * MAX_TENANTS;

/// Stores or removes a tenant's record, and updates which databases await a conversion. The result is a refusal if the
/// record conflicts with existing databases, other tenants or the limits.
///
/// Other system records are validated by their proposer. A tenant's record must be checked during apply, because an
/// entry just before this one may create a database with one of the tenant's names.
///
/// In a replay where the admin database already has the entry, nothing is done, and the result is empty.
///
/// # Errors
/// The disk fails, or a record of the admin database is unreadable.
pub fn put(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    command: &Command,
    action: &PutSystemRecord,
) -> Result<CommandResult, StorageError> {
    let databases = batch.databases;
    apply_to_database(batch, (log_id, command.now_ms), ADMIN, |admin| {
        // Every member evaluates this command itself, and so without the inputs that only a leader has (`Leading`). The
        // closure returns the changes, the events for change streams (none here), and the result.
        let mut effect = evaluate(admin, command, log_id.index, Evaluator::Members, Leading::default())?;
        if effect.result.error.is_none() {
            if let Some(why) = claim_names(databases, admin, action, &mut effect.changes)? {
                return Ok((Changes::default(), None, refused(DocumentError::illegal_operation(why))));
            }
            // Record which tenant has changed, so that a cache of the tenant records needs to read only that one again.
            let name = action.id.clone();
            let previous_index = last_tenant_change(admin)?.log_index;
            let change = TenantChange { format: wire::FORMAT, log_index: log_id.index, name, previous_index };
            effect.changes.put(Key::TENANT_CHANGE, change.encode_to_vec());
        }
        Ok((effect.changes, None, effect.result))
    })
}

/// Validates the change of a tenant's record in `action`, and adds the resulting catalog updates to `changes`. Existing
/// databases that the tenant's patterns now match are marked as awaiting conversion. Those that no longer match lose
/// that mark.
///
/// Returns `Some(reason)` if the change must be refused. The caller must then discard `changes`.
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
    if let Some(why) = new.as_ref().and_then(|new| reason_to_refuse(&tenants, old, new)) {
        return Ok(Some(why));
    }
    if let (Some(old), None) = (old, &new) {
        changes.delete(switches::last_restore_key(TenantId(old.id)));
    }
    if claimed(old) == claimed(new.as_ref()) {
        return Ok(None);
    }
    let [before, after] = [old, new.as_ref()].map(|tenant| databases.map().matching(claimed(tenant)));
    let freed = before.keys().filter(|name| !after.contains_key(*name)).map(|name| (name, false));
    let gained = after.keys().filter(|name| !before.contains_key(*name)).map(|name| (name, true));
    for (name, is_gained) in freed.chain(gained) {
        // During a replay, the map can have a database that a later entry creates, and that the catalog lacks so far.
        let Some(record) = database_record(admin, name)? else { continue };
        // A database that is already under the tenant's key cannot leave the tenant. An existing database can join only
        // if the record announces a conversion; otherwise the proposer did not know of that database. The proposer sets
        // `is_converting` if it sees any such database, and the flag then admits all that match. The leader clears it
        // when no member can read them without the tenant's key any more.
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

/// The name patterns whose databases belong to `tenant` or await conversion to it. Empty for `None`, and for a removed
/// tenant, whose patterns only prevent the creation of new databases.
fn claimed(tenant: Option<&TenantRecord>) -> &[String] {
    tenant.filter(|tenant| tenant.removed_ms == 0).map_or(&[], |tenant| &tenant.databases)
}

/// Returns the reason why the tenant record `new` may not replace `old` (`None` for a new tenant): a limit on tenants
/// is reached, or a pattern overlaps those of another tenant. Returns `None` if the record is acceptable.
///
/// The patterns of removed tenants count too, until they are released. So unchanged patterns need no new check, even if
/// a removed tenant returns.
fn reason_to_refuse(
    tenants: &TenantRecords,
    old: Option<&TenantRecord>,
    new: &TenantRecord,
) -> Option<String> {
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

/// Puts an existing database under its tenant's key, without closing the database. The result is a refusal if the
/// database does not await this conversion, and otherwise empty.
///
/// The database's earlier files and log entries are replaced in the background, because the keystore records the
/// conversion: a rotation of the database's key rewrites the files, and the log is shredded as after a drop.
///
/// Three steps become durable in this order: the database is flushed, the keystore records its tenant, and the admin
/// database clears `awaits_conversion`. So whenever the keystore says that the tenant's key is needed, the files have
/// all earlier entries, and a replay without that key can skip them.
///
/// # Errors
/// Encryption is off on this member, the disk fails, or the keystore cannot be replaced.
pub fn convert(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    command: &Command,
    action: &ConvertDatabase,
) -> Result<CommandResult, StorageError> {
    let databases = batch.databases;
    let id = DatabaseId(action.database_id);
    // Exclude images and key rotations, which must not see a half-converted database.
    let _structure = databases.structure();
    let mut changes = Changes::default();
    let mut result = CommandResult::default();
    // `None`: the admin database already has this entry. `Some(None)`: the database does not await this conversion.
    let found = batch
        .state_before(ADMIN, log_id)?
        .map(|admin| record_to_convert(databases, admin, action))
        .transpose()?;
    // The database can be absent: a restore may not have loaded it, and a replay may find it dropped by a later entry.
    let slot = databases.map().get(id).ok();
    match &found {
        Some(Some(record)) => {
            let record = DatabaseRecord { awaits_conversion: false, ..record.clone() };
            changes.put(Key::database(&action.name), record.encode_to_vec());
            // During a replay, the keystore may already have the conversion, and then the slot has a lock.
            if let Some(slot) = slot.as_ref().filter(|slot| slot.lock().is_none()) {
                put_under_tenant_key(batch, log_id, command, slot, TenantId(action.tenant_id))?;
            }
        }
        Some(None) => result = refused(DocumentError::illegal_operation("the database awaits no conversion")),
        None => {}
    }
    // If this entry has converted the database, now or before a restart, remember the newest log time in the database's
    // retry records. Log time is the clock by which those records expire, and a new leader continues it from the newest
    // time in any database. The leader has supplied the time, because this member may be unable to read the database
    // from now on.
    let conversion = databases.keyring().tenant_of(id).and_then(|mark| mark.conversion);
    if conversion.is_some_and(|conversion| conversion.log_index == log_id.index) {
        slot.iter().for_each(|slot| slot.backlog().note_time(action.time_ms));
    }
    // `add` writes to the database of the last `state_before` call, so select the admin database again.
    if batch.state_before(ADMIN, log_id)?.is_some() {
        batch.add(changes, None, log_id)?;
    }
    Ok(result)
}

/// Returns the catalog record of the database that `action` names, if the conversion is valid: the database has the
/// expected id, awaits a conversion, and its name belongs to the expected tenant, whose removal has not begun.
/// Otherwise returns `None`.
fn record_to_convert(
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

/// Performs this member's part of a conversion: flushes the database in `slot`, records its `tenant` in the keystore,
/// and gives the slot a lock. If this member holds the tenant's key, the database stays available, and its new files
/// use that key. Otherwise the database is locked until the key arrives.
///
/// The caller holds the structure lock, which is the lock that `remove_with_lock_held` needs.
fn put_under_tenant_key(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    command: &Command,
    slot: &DatabaseSlot,
    tenant: TenantId,
) -> Result<(), StorageError> {
    let databases = batch.databases;
    // Fails if this member's encryption is off.
    databases.check_takes_images()?;
    let instance = match flush_conversion(batch, log_id, command, slot.id()) {
        Err(StorageError::Locked(_)) if slot.is_damaged() => None,
        instance => Some(instance?),
    };
    // Source snapshots for copies to other members still have the database in its unconverted form.
    databases.source_snapshots().remove_with_lock_held(|name| name.database == slot.id())?;
    databases.keyring().convert_database(slot.id(), tenant, log_id.index)?;
    if instance.is_none() {
        // The damaged files lack the conversion, and so count as outdated from now on. Only a peer's copy can replace them.
        slot.set_note(databases.with_conversion(slot.note()));
        slot.backlog().note_entry(log_id.index, command.now_ms);
    }
    let lock = Lock::new(databases.key_state(tenant), slot.damage().clone());
    // Have the tenant's key fetched if this member lacks it. This doesn't wait for the key.
    lock.key_state.want();
    if let Some((instance, key)) = instance.zip(lock.key_state.key()) {
        instance.take_tenant_key(&key, databases.opener());
        lock.unlock();
    }
    databases.map_mut().convert(slot, lock);
    // Have the background task that supervises tenants check this one, which has gained a database.
    databases.key_state(tenant).request_review();
    Ok(())
}

/// Records the conversion as an empty write to the database `id`, flushes the database, and returns its instance. The first encrypted
/// section then follows this entry on every member, and no backup mistakes the database for unchanged.
fn flush_conversion(
    batch: &mut Batch<'_>,
    log_id: &LogId,
    command: &Command,
    id: DatabaseId,
) -> Result<Arc<DatabaseInstance>, StorageError> {
    let instance = batch.databases.instance(id)?;
    if batch.state_before(id, log_id)?.is_some() {
        let events = (!command.skips_events).then(|| (command.now_ms, Events::default()));
        batch.add(Changes::default(), events, log_id)?;
    }
    batch.write()?;
    let flushed_end = instance.flush()?;
    assert!(
        flushed_end > log_id.index,
        "a conversion is in the database's files before the keystore records it"
    );
    Ok(instance)
}
