//! The steps of a cleanup in one chain of backups. All calls block.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use coffer_archive::{ArchiveError, Chain, Cmks, ListedChain, Manifest, RestorePlan, WrapName, time_text};
use coffer_keyring::secret::SecretArena;
use coffer_proto::internal::v1::{
    ChainRecord, ConversionSecret, DroppedDatabase, ErasedTenant, TenantRecord,
};
use coffer_proto::v1::ObjectLock;
use coffer_storage::TenantRecords;

use super::Obstacle;
use crate::error::{Result, refuse};
use crate::history::{HistoricId, History, Recovery};
use crate::leader::tenant_wraps::{Listing, is_outdated};
use crate::replay::replay;
use crate::scratch::Scratch;

/// A chain whose key is unwrapped, with the list of the tenants' wraps in that chain.
pub(super) struct OpenedChain {
    /// The chain's entry in the record of backups, or for an unrecorded chain what the chain's head and the store's settings say.
    record: ChainRecord,
    /// False for a chain in a forgotten store, and for a chain whose history this replica set has left.
    is_recorded: bool,
    /// Tells what the ids of this chain's databases mean to the running replica set.
    pub(super) history: History,
    listed: ListedChain,
    /// Why `listed` lacks a manifest or the newest head, if the listing is incomplete.
    why_unread: Option<ArchiveError>,
    chain: Chain,
    wraps: Listing,
    /// When the chain was opened, in milliseconds since 1970. Object locks are judged by this time.
    opened_ms: i64,
    /// The notes of dropped databases, which are read when an erasure needs them.
    dropped: OnceCell<Result<Vec<DroppedDatabase>, ArchiveError>>,
    /// The tenants at the end of an abandoned chain, which are read when an erasure needs them.
    last_tenants: OnceCell<Arc<TenantRecords>>,
}

/// Opens the chains of one place of the ledger, with the settings that all of these chains share.
pub(super) struct ChainOpener {
    /// The customer keys that may decrypt the chains.
    pub(super) cmks: Cmks,
    /// The store's object lock.
    pub(super) lock: ObjectLock,
    /// For the chains of a predecessor: the first log index that the predecessor doesn't share with this replica set.
    pub(super) left_at: Option<u64>,
    /// The recoveries of the replica set that has written the chains.
    pub(super) recoveries: Vec<Recovery>,
    pub(super) now_ms: i64,
}

impl ChainOpener {
    /// Opens the `listed` chain with a call to the key service. `recorded` is the chain's entry in the record of backups, if the
    /// record names the chain.
    pub(super) fn open(
        &self,
        listed: ListedChain,
        why_unread: Option<ArchiveError>,
        recorded: Option<&ChainRecord>,
    ) -> Result<OpenedChain> {
        if recorded.is_some_and(|recorded| recorded.cmk_arn.is_empty() != listed.head.cmk().is_none()) {
            return Err(refuse("its head in the store was replaced"));
        }
        let record = recorded.cloned().unwrap_or_else(|| ChainRecord {
            id: listed.head.id,
            cmk_arn: listed.head.cmk().map(ToString::to_string).unwrap_or_default(),
            lock: self.lock.into(),
            ..ChainRecord::default()
        });
        let chain = listed.open(&self.cmks)?;
        let history = self
            .left_at
            .into_iter()
            .fold(History::of_chain(&listed, &chain, &self.recoveries)?, History::left_at);
        Ok(OpenedChain {
            record,
            is_recorded: recorded.is_some() && history == History::default(),
            history,
            chain,
            wraps: listed.place.tenant_wraps()?,
            listed,
            why_unread,
            opened_ms: self.now_ms,
            dropped: OnceCell::new(),
            last_tenants: OnceCell::new(),
        })
    }
}

impl OpenedChain {
    /// The databases whose drops are in this chain's log.
    pub(super) fn dropped(&self) -> Result<&[DroppedDatabase]> {
        Ok(self.dropped.get_or_init(|| self.chain.dropped()).as_deref().map_err(Clone::clone)?)
    }

    /// The databases that `tenant` has converted, by their ids in this chain. Each id comes with the time from which a new chain has
    /// that database only under the tenant's key.
    pub(super) fn converted_by(&self, tenant: &TenantRecord) -> BTreeMap<u64, i64> {
        let shared = tenant.converted_databases.iter().filter(|id| self.shares(**id));
        let mut converted = BTreeMap::from_iter(shared.map(|id| (*id, tenant.converted_ms)));
        for conversions in &tenant.predecessor_conversions {
            if conversions.replica_set == self.listed.place.cluster.as_str() {
                let until_ms =
                    if conversions.converted_ms == 0 { i64::MAX } else { conversions.converted_ms };
                let ids = conversions.databases.iter().map(|id| HistoricId::Predecessor(*id));
                converted.extend(ids.filter_map(|id| self.history.id_of(id)).map(|id| (id, until_ms)));
            }
        }
        converted
    }

    /// The databases that `tenant` had converted by the end of this chain, if a recovery has abandoned the chain. The running replica set
    /// has never heard of those conversions. Restores the admin database into a temporary directory below `parent`.
    pub(super) fn lost_conversions(&self, tenant: &TenantRecord, parent: &Path) -> Result<Vec<u64>> {
        let Some(backup) = self.listed.backups.last().filter(|_| self.history.is_abandoned()) else {
            return Ok(Vec::new());
        };
        let tenants = match self.last_tenants.get() {
            Some(tenants) => tenants,
            None => {
                let scratch = Scratch::new(parent)?;
                let plan = RestorePlan::longest(&self.listed, backup);
                replay(&plan, &self.chain, &scratch.restoration, |_, _, _| false, |_| Ok(()))?;
                let tenants = scratch.restoration.engine().system().tenants()?;
                self.last_tenants.get_or_init(|| tenants)
            }
        };
        Ok(tenants.with_id(tenant.id).map(|(last, _)| last.converted_databases.clone()).unwrap_or_default())
    }

    /// The databases that an unrecorded chain's own notes give to `tenant`. The tenant's record may not know those databases.
    pub(super) fn noted_databases_of(&self, tenant: &TenantRecord) -> Result<Vec<u64>> {
        let mut databases = Vec::new();
        if self.is_recorded {
            return Ok(databases);
        }
        for id in self.chain.converted_databases()? {
            databases.extend((self.chain.converter_of(id)? == Some(tenant.id)).then_some(id));
        }
        let notes = self.chain.erased_tenants()?.into_iter();
        let own_notes =
            notes.filter(|note| note.record.as_ref().is_some_and(|erased| erased.id == tenant.id));
        databases.extend(own_notes.flat_map(|note| note.databases));
        Ok(databases)
    }

    /// Whether backups or segments of this chain may have a wrap of `tenant` inside, where the wrap can't be deleted.
    pub(super) fn may_have_attached_wrap(&self, tenant: &TenantRecord) -> bool {
        tenant.had_attached_wrap && !self.record.has_detached_wraps
    }

    /// The names of this chain's databases, by id. Release 0.2.0 has not noted which tenant a database belonged to.
    pub(super) fn database_names(&self) -> Result<BTreeMap<u64, String>> {
        // A manifest that can't be read, such as an archived manifest, may be the only object that names a database of the tenant.
        if let Some(error) = &self.why_unread {
            return Err(error.clone().into());
        }
        let mut names =
            BTreeMap::from_iter(self.dropped()?.iter().map(|dropped| (dropped.id, dropped.name.clone())));
        for backup in &self.listed.backups {
            let databases = Manifest::read(&self.chain, backup.id)?.databases;
            names.extend(databases.into_iter().map(|database| (database.id, database.name)));
        }
        Ok(names)
    }

    /// Stores the keys of the databases that `tenant` has converted under the secret of the `conversion`. The plain keys stay for now.
    pub(super) fn seal_converted_keys(
        &self,
        (tenant, revision): &(TenantRecord, u64),
        conversion: &ConversionSecret,
    ) -> Result<Option<Obstacle>> {
        if self.is_recorded && conversion.last_chain.is_some_and(|last| self.record.id > last) {
            return Ok(None);
        } else if self.record.open.is_some() {
            return Err(refuse(
                "it is written to until the next full backup is complete: `coffer backup now --full` starts one",
            ));
        }
        let mut bytes = conversion.secret.to_vec();
        let sealed = conversion.sealed.clone().unwrap_or_default();
        let bytes = bytes
            .as_mut_slice()
            .try_into()
            .map_err(|_| ArchiveError::System("the secret of the conversion is malformed".to_owned()))?;
        let secret =
            SecretArena::default().adopt(bytes).map_err(|error| ArchiveError::System(error.to_string()))?;
        let mut has_databases = false;
        for id in self.converted_by(tenant).into_keys() {
            self.chain.convert_keys(id, &secret, &sealed)?;
            has_databases |= self.chain.converter_of(id)?.is_some();
        }
        // A restore of the whole replica set has no other source for the tenant's key.
        if has_databases && self.is_encrypted() && !self.wraps.contains_key(&tenant.id) {
            self.chain.put_tenant_wrap(&self.with_own_ids(tenant), *revision)?;
        }
        Ok(None)
    }

    /// Deletes the former wraps of `tenant` and the plain keys of the tenant's converted databases, so that only the tenant's present key
    /// decrypts the tenant's data in the chain.
    pub(super) fn keep_present_key(
        &self,
        (tenant, revision): &(TenantRecord, u64),
    ) -> Result<Option<Obstacle>> {
        let has_tenant = self.wraps.contains_key(&tenant.id) || self.may_have_attached_wrap(tenant);
        if has_tenant && self.is_encrypted() && is_outdated(&self.record, &self.wraps, tenant) {
            // Restores take the wrap with the highest revision, and a predecessor's revisions can be higher than this replica set's
            // revisions.
            let after_others = self.wraps_of(tenant).iter().map(|name| name.revision() + 1);
            let revision = after_others.filter(|_| !self.is_recorded).fold(*revision, u64::max);
            self.chain.put_tenant_wrap(&self.with_own_ids(tenant), revision)?;
        }
        // A recorded chain can already have a later wrap than the wrap in `tenant`, from a rewrap during this sweep.
        let is_former = |name: &&WrapName| match self.is_recorded {
            true => !name.is_as_new_as(tenant, *revision),
            false => !name.has_wrap_of(tenant),
        };
        let has_present_wrap = !tenant.wrapped_key.is_empty();
        let former =
            Vec::from_iter(self.wraps_of(tenant).iter().filter(is_former).filter(|_| has_present_wrap));
        let mut sealed = Vec::new();
        let mut has_unsealed = false;
        for (id, converted_ms) in self.converted_by(tenant) {
            if self.chain.converter_of(id)?.is_some() {
                sealed.push(id);
            } else if !self.is_recorded && self.record.id.cast_signed() <= converted_ms {
                has_unsealed |= self.chain.has_keys(id)?;
            }
        }
        if let Some(lock) = self.lock().filter(|_| !former.is_empty() || !sealed.is_empty()) {
            return Ok(Some(lock));
        }
        self.listed.place.delete_tenant_wraps(former)?;
        sealed.iter().try_for_each(|id| self.chain.delete_plain_keys(*id))?;
        if has_unsealed {
            return Err(refuse(
                "it has a database from before its conversion, which needs no key of the tenant: delete these backups, and attest that",
            ));
        }
        let has_former_wrap_inside =
            self.may_have_attached_wrap(tenant) && !tenant.former_keys.is_empty() && self.is_encrypted();
        Ok(has_former_wrap_inside.then(|| Obstacle {
            problem: format!(
                "release 0.2.0 has begun chain {}, which opens with a former key until it expires or is deleted",
                self.record.id
            ),
            locked_until_ms: self.record.kept_until_ms,
            ..Obstacle::default()
        }))
    }

    /// Deletes all wraps of `tenant`, the detached parts of the tenant's users and roles, and the keys of the databases in `note`. Stores the note
    /// first, so that restores leave the tenant out.
    pub(super) fn erase(&self, tenant: &TenantRecord, note: &ErasedTenant) -> Result<Option<Obstacle>> {
        if !self.is_recorded
            || tenant.cleanup.as_ref().is_some_and(|cleanup| self.record.id <= cleanup.last_job)
        {
            let record = note.record.as_ref().map(|record| self.with_own_ids(record));
            self.chain.note_erasure(&ErasedTenant { record, ..note.clone() })?;
        }
        let wraps = self.wraps_of(tenant);
        let mut readable = Vec::new();
        for id in &note.databases {
            readable.extend(self.chain.has_keys(*id)?.then_some(*id));
        }
        let users = tenant.dropped_users.iter().map(|tag| (*tag, u64::MAX));
        // The revisions of another history can't be compared with those of the running replica set.
        let is_forked = self.history != History::default();
        let roles = tenant
            .revoked_roles
            .iter()
            .map(|role| (role.tag, if is_forked { u64::MAX } else { role.last_revision }));
        let custom_data = self.listed.place.custom_data_of(&users.chain(roles).collect())?;
        let has_objects = !wraps.is_empty() || !readable.is_empty() || !custom_data.is_empty();
        if let Some(lock) = self.lock().filter(|_| has_objects) {
            return Ok(Some(lock));
        }
        self.listed.place.delete_custom_data(&custom_data)?;
        self.listed.place.delete_tenant_wraps(wraps)?;
        readable.iter().try_for_each(|id| self.chain.shred(*id).map(drop))?;
        Ok(None)
    }

    /// Returns the form of `tenant` that may be stored in this chain. A restore from a predecessor's chain would take the ids of the running replica set's
    /// later databases for ids of the predecessor's databases, and an erasure would then destroy the wrong databases.
    fn with_own_ids(&self, tenant: &TenantRecord) -> TenantRecord {
        let mut tenant = TenantRecord {
            converted_databases: self.converted_by(tenant).into_keys().collect(),
            ..tenant.clone()
        };
        tenant.copy_databases.retain(|id| self.shares(*id));
        tenant
    }

    /// Whether `database` means the same database in this chain as in the running replica set.
    fn shares(&self, database: u64) -> bool {
        self.history.identify(database).live().is_some()
    }

    fn is_encrypted(&self) -> bool {
        !self.record.cmk_arn.is_empty()
    }

    fn wraps_of(&self, tenant: &TenantRecord) -> &[WrapName] {
        self.wraps.get(&tenant.id).map_or(&[], Vec::as_slice)
    }

    /// Returns an obstacle while the store's object lock keeps this chain's keys from being deleted.
    fn lock(&self) -> Option<Obstacle> {
        let locked_until_ms = self.chain.head().first_until_ms;
        (self.record.lock() != ObjectLock::None && locked_until_ms > self.opened_ms).then(|| Obstacle {
            problem: format!(
                "chain {} is locked in the store until {}",
                self.record.id,
                time_text(locked_until_ms)
            ),
            locked_until_ms,
            ..Obstacle::default()
        })
    }
}
