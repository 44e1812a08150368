//! What a restore of the whole replica set, or a recovery that gives up entries, takes from later than its moment: the tenants' newest keys, their conversions, and their
//! erasures. Going back in time must undo none of these.
//!
//! Invariant: the result depends only on the chain and on which tenants' keys work, so all members get the same records.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use coffer_archive::{ArchiveError, Chain, SecretOpener};
use coffer_backup::Replayed;
use coffer_keyring::{DatabaseId, MemberId, TenantId, TenantKey};
use coffer_keys::cmk::EncryptionSection;
use coffer_keys::tenants::{store, unwrap_key};
use coffer_proto::internal::v1::{ErasedTenant, TenantRecord};
use coffer_storage::{Amendments, Engine, TenantRecords};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::RestoreError;
use super::source::warn;

/// The erasures that a chain has notes of.
#[derive(Default)]
pub(super) struct Erasures {
    notes: Vec<ErasedTenant>,
    databases: BTreeSet<DatabaseId>,
}

/// What was changed in the restored state.
#[derive(Default)]
pub(super) struct Changes {
    /// Text that differs where the changes do; empty without any.
    pub(super) stamp: String,
    /// The databases of erased tenants.
    pub(super) erased: BTreeSet<DatabaseId>,
    /// Converted databases whose tenant has no place among the restored ones.
    pub(super) homeless: BTreeSet<DatabaseId>,
}

/// The tenant that has converted a database by the end of the backups.
#[derive(Clone, Copy)]
pub(super) struct Conversion<'a> {
    pub(super) tenant_id: u64,
    /// The tenant's record with its key, if the last chain has one.
    pub(super) wrap: Option<&'a TenantRecord>,
}

impl Erasures {
    pub(super) fn read(chain: &Chain) -> Result<Self, ArchiveError> {
        let notes = chain.erased_tenants()?;
        let databases = notes.iter().flat_map(|note| &note.databases).map(|id| DatabaseId(*id)).collect();
        Ok(Self { notes, databases })
    }

    pub(super) fn covers(&self, database: DatabaseId) -> bool {
        self.databases.contains(&database)
    }
}

impl Changes {
    pub(super) fn why_left_out(&self, database: DatabaseId, state: &Replayed) -> &'static str {
        if self.erased.contains(&database) {
            "its tenant was erased"
        } else if self.homeless.contains(&database) {
            "it has become a tenant's, whose name or patterns were another tenant's at this moment"
        } else if state.needing_tenant_key.contains(&database) {
            "it has become a tenant's, whose key is not available: restore a backup from after the conversion, or repeat this when the key works"
        } else {
            "it was shredded, or dropped while the backup was taken"
        }
    }
}

/// Returns a function that decrypts the secrets of converted databases, with the keys that the chain has for their
/// tenants. One tenant's key service can't fail the restore.
pub(super) fn secret_opener(chain: &Chain, config: &EncryptionSection, member: MemberId) -> SecretOpener {
    let chain = chain.clone();
    let config = config.clone();
    let runtime = Handle::current();
    let fetched = Mutex::new(HashMap::<u64, Option<TenantKey>>::new());
    Arc::new(move |sealed| {
        let unwrap = |tenant: TenantRecord| {
            let key = runtime.block_on(unwrap_key(&config, member, &tenant));
            key.inspect_err(|error| {
                warn(format!("the key of the tenant {} doesn't work: {error}", tenant.name))
            })
            .ok()
        };
        let mut fetched = fetched.lock();
        let key = match fetched.entry(sealed.tenant_id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => place.insert(newest_wrap(&chain, sealed.tenant_id)?.and_then(unwrap)),
        };
        Ok(key.as_ref().and_then(|key| key.open_secret(sealed.key_version, &sealed.bytes)))
    })
}

/// The record with the newest key of the tenant with the id `tenant`, if `chain` has one.
pub(super) fn newest_wrap(chain: &Chain, tenant: u64) -> Result<Option<TenantRecord>, ArchiveError> {
    let listing = chain.place().tenant_wraps()?;
    Ok(listing
        .get(&tenant)
        .and_then(|names| names.last())
        .map(|name| chain.tenant_wrap(name))
        .transpose()?
        .flatten())
}

/// Changes the restored records of tenants, and adds the databases that must not come back to those that `state` lacks.
///
/// `conversions` has those of the latest state, which `chain` knows of only once their cleanup has reached it.
pub(super) fn bring_up_to_date(
    chain: &Chain,
    erasures: &Erasures,
    mut conversions: BTreeMap<DatabaseId, Conversion<'_>>,
    (engine, amendments): (&Engine, &mut Amendments),
    state: &mut Replayed,
) -> Result<Changes, RestoreError> {
    let last_index = state.index;
    let lacking = &mut state.lacking;
    let mut changes = Changes::default();
    let wraps = chain.newer_wraps(amendments.tenants().all())?;
    for problem in &wraps.problems {
        warn(format!("a tenant may need a former key, or an older version of its key: {problem}"));
    }
    changes.stamp.extend(wraps.fingerprint().map(|wraps| format!(", with the tenants' keys {wraps:016x}")));
    wraps.records.into_iter().for_each(|tenant| amendments.put_tenant(tenant));

    let existing = BTreeSet::from_iter(engine.databases().ids());
    changes.erased.extend(erasures.databases.intersection(&existing));
    for erased in erasures.notes.iter().filter_map(|note| note.record.as_ref()) {
        changes.erased.extend(engine.tenants().databases(TenantId(erased.id)).into_iter().map(|(_, id)| id));
        if let Some(tombstone) = tombstone(&amendments.tenants(), erased) {
            changes.stamp.push_str(&format!(", without the tenant {}", TenantId(erased.id)));
            amendments.put_tenant(without_later_ids(tombstone, last_index));
        }
    }
    lacking.extend(&changes.erased);

    for id in chain.converted_databases()? {
        let tenant_id = chain.converter_of(id)?.unwrap_or_default();
        conversions.entry(DatabaseId(id)).or_insert(Conversion { tenant_id, wrap: None });
    }
    for (id, Conversion { tenant_id, wrap }) in conversions {
        let databases = engine.databases();
        let Some(name) =
            databases.name(id).filter(|_| !lacking.contains(&id) && databases.tenant_of(id).is_none())
        else {
            continue;
        };
        let tenants = amendments.tenants();
        let owner = match (tenants.with_id(tenant_id), wrap) {
            (Some((known, _)), _) => Some(known.clone()),
            (None, Some(wrap)) => Some(without_later_ids(wrap.clone(), last_index)),
            (None, None) => newest_wrap(chain, tenant_id)?.map(|wrap| without_later_ids(wrap, last_index)),
        };
        match owner.and_then(|owner| with_database(&tenants, owner, name)) {
            Some(owner) => amendments.put_tenant(owner),
            None => drop(changes.homeless.insert(id)),
        }
    }
    lacking.extend(&changes.homeless);

    for (tenant, _) in amendments.tenants().all() {
        if wraps.lacking.contains(&tenant.id) && !tenant.is_removed {
            warn(format!("the store has no key of the tenant {}, which stays locked", tenant.name));
        }
    }
    Ok(changes)
}

/// The record that keeps the names of an erased tenant refused, and has the leader drop its users again. `None` if the restored state
/// is from after that.
pub(super) fn tombstone(restored: &TenantRecords, erased: &TenantRecord) -> Option<TenantRecord> {
    let mut tombstone =
        TenantRecord { released_ms: 0, released_databases: Vec::new(), cleanup: None, ..erased.clone() };
    tombstone.erasure.iter_mut().for_each(|erasure| erasure.users_ms = 0);
    match restored.with_id(erased.id) {
        Some((known, _)) if store::is_erased(known) => return None,
        Some((known, _)) => {
            tombstone.name.clone_from(&known.name);
            tombstone.databases.clone_from(&known.databases);
            tombstone.released_ms = known.released_ms;
            tombstone.released_databases.clone_from(&known.released_databases);
        }
        None => {
            let name = TenantRecords::original_name(&erased.name);
            tombstone.name = if restored.named(name).is_some() {
                TenantRecords::former_name(erased)
            } else {
                name.to_owned()
            };
            tombstone.databases = [&erased.databases[..], &erased.released_databases].concat();
            tombstone.databases.retain(|pattern| restored.overlapping(pattern).is_none());
        }
    }
    Some(tombstone)
}

/// Takes the ids out of a later record of a tenant that were given after the log index `last_index`. The replica set will give those
/// ids to other databases.
fn without_later_ids(mut tenant: TenantRecord, last_index: u64) -> TenantRecord {
    tenant.converted_databases.retain(|id| *id <= last_index);
    tenant.copy_databases.retain(|id| *id <= last_index);
    tenant
}

/// A tenant as it must be to convert the database `name` again. `None` if another tenant is in its way.
fn with_database(restored: &TenantRecords, mut tenant: TenantRecord, name: String) -> Option<TenantRecord> {
    if tenant.is_removed || restored.named(&tenant.name).is_some_and(|(known, _)| known.id != tenant.id) {
        return None;
    }
    let others = restored.without(&tenant.name);
    others.owner(&name).is_none().then_some(())?;
    tenant.databases.retain(|pattern| others.overlapping(pattern).is_none());
    if !TenantRecords::covers(&tenant, &name) {
        tenant.databases.push(name);
        tenant.databases.sort();
    }
    Some(TenantRecord { is_converting: true, converted_ms: 0, ..tenant })
}

/// Ends the restore of a removed tenant, which had not brought the tenant's databases back at the restored moment.
pub(super) fn without_unfinished_return(mut tenant: TenantRecord) -> TenantRecord {
    if std::mem::take(&mut tenant.is_returning) {
        warn(format!(
            "the tenant {} was being restored after its removal, and is suspended without its data",
            tenant.name
        ));
        tenant.is_suspended = true;
    }
    tenant
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_before_an_erased_tenant_existed_refuses_its_names_although_they_were_released() {
        let erased = TenantRecord {
            id: 7,
            name: "acme~7".into(),
            released_ms: 1,
            released_databases: vec!["acme_*".into()],
            ..TenantRecord::default()
        };
        let tombstone = tombstone(&TenantRecords::default(), &erased).unwrap();
        assert_eq!(
            (tombstone.name.as_str(), tombstone.databases, tombstone.released_ms),
            ("acme", vec!["acme_*".to_owned()], 0)
        );
    }
}
