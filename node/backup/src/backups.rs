//! A member's state for backups: its limits, its connections to the stores, and the chains whose keys it has unwrapped.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use coffer_archive::store::{self, Store};
use coffer_archive::{ArchiveError, Catalog, Chain, ChainHead, ChainPlace, Cmks};
use coffer_aws::AwsKmsConfig;
use coffer_commands::Context;
use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_keyring::kms::KeyName;
use coffer_keys::Keys;
use coffer_proto::internal::v1::{BackupRecord, ChainRecord, ReportBackupResponse, StoreRecord};
use coffer_proto::v1::BackupStore;
use coffer_replica::Member;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::error::{Result, refuse};
use crate::leader::Leading;
use crate::record::{pending_deletions, standby_of};

/// The options for backups in this member's configuration. The policy, which all members share, is in the record of backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupLimits {
    /// The most bytes per second that a backup reads from the databases.
    pub bandwidth: u64,
    /// The most bytes of the log that are kept from being purged while they can't be shipped.
    pub hold_log: u64,
    /// How often the leader ships the log.
    pub ship_interval: Duration,
}

impl Default for BackupLimits {
    fn default() -> Self {
        Self { bandwidth: 256 << 20, hold_log: 8 << 30, ship_interval: Duration::from_secs(10) }
    }
}

/// A member's state for backups, shared by its background tasks and its gRPC services.
pub struct Backups {
    /// The member that this state belongs to.
    pub member: Arc<Member>,
    /// The member's access to the customer key, its alerts and its audit log.
    pub keys: Arc<Keys>,
    /// Runs the commands by which a restore writes documents.
    pub commands: Context,
    pub(crate) limits: BackupLimits,
    /// The backup that this member's data directory was restored from.
    pub origin: RestoreOrigin,
    /// The highest log index that any leader has reported as shipped. The log is kept from there on.
    pub(crate) shipped_index: watch::Sender<u64>,
    /// The progress of the backup or restore test that this member is running, or ran last.
    pub(crate) report: Mutex<ReportBackupResponse>,
    /// The state of the tasks that run only while this member leads.
    pub(crate) leading: Leading,
    /// The open chains by their ids, with their unwrapped keys, so that a new leader can ship the log without calling KMS.
    pub(crate) chains: Mutex<HashMap<u64, Chain>>,
    /// The stores that are set up, with their connections and credentials. Each has its location, and whether it was set up
    /// for a private network.
    stores: Mutex<Vec<(BackupStore, bool, Store)>>,
    runtime: Handle,
}

/// The restore that has filled a member's data directory. The default value stands for a directory that was not restored.
#[derive(Clone, Debug, Default)]
pub struct RestoreOrigin {
    /// Identifies the restored state, and is the same on all members.
    pub text: String,
    /// The store that the restore has read, if the directory has a record of that.
    pub store: Option<StoreRecord>,
    /// The stores from which the other first members were restored. The list is set before the member serves.
    pub stores_of_peers: OnceLock<Vec<StoreRecord>>,
}

impl Backups {
    /// Creates the state for the member that `commands` run on. Must be called within a tokio runtime.
    pub fn new(commands: Context, limits: BackupLimits, origin: RestoreOrigin) -> Arc<Self> {
        Arc::new(Self {
            member: commands.member.clone(),
            keys: commands.access.keys.clone(),
            commands,
            limits,
            origin,
            shipped_index: watch::Sender::new(0),
            report: Mutex::default(),
            leading: Leading::default(),
            chains: Mutex::default(),
            stores: Mutex::default(),
            runtime: Handle::current(),
        })
    }

    /// Sets up a client of the store at `location`, without caching it. Calls to the store fail once the member stops.
    pub(crate) fn new_store(&self, location: &BackupStore) -> Result<Store> {
        let access = &self.keys.access;
        let config = access.config().aws(self.member.identity().member_id);
        let config = AwsKmsConfig { require_private_network: access.private_network_active(), ..config };
        Ok(store::open(location, config, access.config().services(), &self.runtime)?
            .until(self.member.draining().clone()))
    }

    /// Returns the cached client of the store `id` in `record`, or sets one up. Evicts the clients of stores that have left the
    /// record, or that were set up for another kind of network.
    pub(crate) fn store(&self, record: &BackupRecord, id: u32) -> Result<Store> {
        let location =
            record.stores.iter().find(|store| store.id == id).and_then(|store| store.location.as_ref());
        let Some(location) = location else { return Err(refuse("the backup store was changed: retry")) };
        let mut stores = lock(&self.stores);
        let is_private = self.keys.access.private_network_active();
        let is_recorded = |known| record.stores.iter().any(|store| store.location.as_ref() == Some(known));
        let mut kept: Vec<_> =
            stores.iter().filter(|one| one.1 == is_private && is_recorded(&one.0)).cloned().collect();
        let store = match kept.iter().find(|(known, ..)| known == location) {
            Some((.., store)) => return Ok(store.clone()),
            None => self.new_store(location)?,
        };
        kept.push((location.clone(), is_private, store.clone()));
        *stores = kept;
        Ok(store)
    }

    /// Returns where the objects of `chain` are: its store and its folder.
    pub(crate) fn place(&self, record: &BackupRecord, chain: &ChainRecord) -> Result<ChainPlace> {
        let cluster = self.member.identity().cluster_id.clone();
        Ok(ChainPlace { store: self.store(record, chain.store)?, cluster, id: chain.id })
    }

    /// Returns the client of KMS, and the customer keys that a chain may name: first the current key in its active Region, then
    /// the keys of the chains in `record`. Any other key is refused, because anybody who can write to a store can add a chain.
    pub(crate) fn cmks(&self, record: &BackupRecord) -> Cmks {
        let access = &self.keys.access;
        let regions: Vec<_> = access.active_region().into_iter().chain(access.regions()).collect();
        let replicas = |cmk: &KeyName| {
            regions.iter().filter_map(|region| cmk.in_region(region).ok()).collect::<Vec<_>>()
        };
        let mut accepted = access.cmk().as_ref().map(replicas).unwrap_or_default();
        let named = record.chains.iter().flat_map(|chain| [&chain.cmk_arn, &chain.rewrap_cmk_arn]);
        for cmk in named.filter_map(|arn| KeyName::parse(arn).ok()) {
            accepted.push(cmk.clone());
            accepted.extend(replicas(&cmk));
        }
        let mut seen = std::collections::BTreeSet::new();
        accepted.retain(|cmk| seen.insert(cmk.clone()));
        let standbys = record.standbys.iter().filter_map(|standby| KeyName::parse(&standby.key).ok());
        Cmks {
            kms: access.kms(),
            runtime: self.runtime.clone(),
            role_arn: access.settings().role_arn.clone(),
            accepted,
            standbys: standbys.filter(|_| !access.denial_pending()).collect(),
            accepts_plain: record.chains.iter().any(|chain| chain.cmk_arn.is_empty()),
        }
    }

    /// Like [`Backups::cmks`], but without standby keys, which would hide that a customer key fails its test.
    pub(crate) fn cmks_without_standby(&self, record: &BackupRecord) -> Cmks {
        Cmks { standbys: Vec::new(), ..self.cmks(record) }
    }

    /// Returns the chain `id` with its key. The chain must be *open*, which means that backups and the log are still written to it.
    /// Blocks if KMS must unwrap the key.
    pub(crate) fn chain(&self, record: &BackupRecord, id: u64) -> Result<Chain> {
        let found = record.chains.iter().find(|chain| chain.id == id);
        let (chain, open) =
            found.and_then(|chain| Some((chain, chain.open.as_ref()?))).ok_or(ArchiveError::Cancelled)?;
        let place = self.place(record, chain)?;
        if let Some(known) = lock(&self.chains).get(&id) {
            return Ok(known.through(place.store));
        }
        let head = ChainHead::decode(&place.head_name(chain.version), &open.head)?;
        let cmks = self.cmks(record);
        let chain = Chain::open(place.clone(), head, &cmks).or_else(|error| {
            // The record has the chain's first head. A standby key that was added later is only in the head in the store.
            let later = standby_of(record, id).and_then(|_| place.head(chain.version).ok());
            Chain::open(place, later.filter(|head| head.cmk().is_some()).ok_or(error)?, &cmks)
        })?;
        Ok(lock(&self.chains).entry(id).or_insert(chain).clone())
    }

    /// Lists the chains and backups in all stores of `record`. Leaves out chains with backups that this replica set didn't
    /// create, and the chains and backups that are being deleted. Blocks.
    pub(crate) fn catalog(&self, record: &BackupRecord) -> Result<Catalog> {
        let mut catalog = Catalog::default();
        let cluster = &self.member.identity().cluster_id;
        let being_deleted: Vec<_> =
            pending_deletions(record).filter(|one| one.whole).map(|one| one.chain).collect();
        for store in record.stores.iter().rev() {
            let read = Catalog::read_except(&self.store(record, store.id)?, cluster, &being_deleted);
            let chains = record.chains.iter().filter(|chain| chain.store == store.id);
            catalog.merge(read, chains.map(|chain| chain.id).max().unwrap_or(0));
        }
        catalog.chains.retain(|listed| match record.chains.iter().find(|chain| chain.id == listed.head.id) {
            // Otherwise anybody who can write to the store could replace an encrypted chain by an unencrypted one.
            Some(chain) => chain.cmk_arn.is_empty() == listed.head.cmk().is_none(),
            None => listed.backups.is_empty(),
        });
        for listed in &mut catalog.chains {
            listed
                .backups
                .retain(|backup| pending_deletions(record).all(|one| !one.backups.contains(&backup.id)));
        }
        Ok(catalog)
    }

    /// Records a change of the backups in the audit log.
    pub(crate) fn audit(&self, detail: String) {
        tracing::info!(detail, "recording a backup event in the audit log");
        self.keys.audit.record(AuditEvent::new(AuditAction::BackupsChanged { detail }));
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
