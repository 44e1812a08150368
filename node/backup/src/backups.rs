//! What a member has for backups.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_archive::store::{self, Store};
use coffer_archive::{ArchiveError, Catalog, Chain, ChainHead, ChainPlace, Cmks};
use coffer_aws::AwsKmsConfig;
use coffer_commands::Context;
use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_keyring::kms::KeyName;
use coffer_keys::Keys;
use coffer_proto::internal::v1::{BackupRecord, ChainRecord, ReportBackupResponse};
use coffer_proto::v1::BackupStore;
use coffer_replica::Member;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::error::{Result, refuse};
use crate::leader::Leading;
use crate::record::{pending_deletions, standby_of};

/// This member's own settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupLimits {
    /// Bytes per second that a backup reads.
    pub bandwidth: u64,
    /// Bytes of log that are kept while they can't be shipped.
    pub hold_log: u64,
    /// How often the leader ships the log.
    pub ship_interval: Duration,
}

impl Default for BackupLimits {
    fn default() -> Self {
        Self { bandwidth: 256 << 20, hold_log: 8 << 30, ship_interval: Duration::from_secs(10) }
    }
}

/// What a member has for backups: shared by its tasks and its services.
pub struct Backups {
    /// The member.
    pub member: Arc<Member>,
    /// Its keys.
    pub keys: Arc<Keys>,
    /// The way in for the writes of a restore.
    pub commands: Context,
    pub(crate) limits: BackupLimits,
    /// What its directory was restored from; empty if it was not.
    pub(crate) origin: String,
    /// How far a leader has said that the log is shipped.
    pub(crate) shipped_index: watch::Sender<u64>,
    /// The job that it runs, or ran last.
    pub(crate) report: Mutex<ReportBackupResponse>,
    /// What it knows while it leads.
    pub(crate) leading: Leading,
    /// The open chains, so that a new leader needs no KMS.
    pub(crate) chains: Mutex<HashMap<u64, Chain>>,
    /// With their connections and credentials, and whether they were set up for a private network.
    stores: Mutex<Vec<(BackupStore, bool, Store)>>,
    runtime: Handle,
}

impl Backups {
    /// For the member of `commands`. Needs a runtime.
    pub fn new(commands: Context, limits: BackupLimits, origin: String) -> Arc<Self> {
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

    /// Sets up a store. Its calls fail once the member stops.
    pub(crate) fn new_store(&self, location: &BackupStore) -> Result<Store> {
        let access = &self.keys.access;
        let config = access.config().aws(self.member.identity().member_id);
        let config = AwsKmsConfig { require_private_network: access.private_network_active(), ..config };
        Ok(store::open(location, config, &self.runtime)?.until(self.member.draining().clone()))
    }

    /// A store of the record.
    pub(crate) fn store(&self, record: &BackupRecord, id: u32) -> Result<Store> {
        let location =
            record.stores.iter().find(|store| store.id == id).and_then(|store| store.location.as_ref());
        let Some(location) = location else { return Err(refuse("the backup store was changed: retry")) };
        let mut stores = lock(&self.stores);
        let private = self.keys.access.private_network_active();
        let is_recorded = |known| record.stores.iter().any(|store| store.location.as_ref() == Some(known));
        let mut kept: Vec<_> =
            stores.iter().filter(|one| one.1 == private && is_recorded(&one.0)).cloned().collect();
        let store = match kept.iter().find(|(known, ..)| known == location) {
            Some((.., store)) => return Ok(store.clone()),
            None => self.new_store(location)?,
        };
        kept.push((location.clone(), private, store.clone()));
        *stores = kept;
        Ok(store)
    }

    pub(crate) fn place(&self, record: &BackupRecord, chain: &ChainRecord) -> Result<ChainPlace> {
        let cluster = self.member.identity().cluster_id.clone();
        Ok(ChainPlace { store: self.store(record, chain.store)?, cluster, id: chain.id })
    }

    /// KMS, with the current key in its active Region first, and the keys of the record's chains.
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

    /// As [`Backups::cmks`], to test the customer keys themselves.
    pub(crate) fn cmks_without_standby(&self, record: &BackupRecord) -> Cmks {
        Cmks { standbys: Vec::new(), ..self.cmks(record) }
    }

    /// An open chain. Blocks if KMS must unwrap its key.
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
            // The record has the first head, and only a later one has the standby key.
            let later = standby_of(record, id).and_then(|_| place.head(chain.version).ok());
            Chain::open(place, later.filter(|head| head.cmk().is_some()).ok_or(error)?, &cmks)
        })?;
        Ok(lock(&self.chains).entry(id).or_insert(chain).clone())
    }

    /// What all stores hold. A chain that has backups, but that this replica set didn't create, is left out, and so is
    /// what is being deleted. Blocks.
    pub(crate) fn catalog(&self, record: &BackupRecord) -> Result<Catalog> {
        let mut catalog = Catalog::default();
        let cluster = &self.member.identity().cluster_id;
        let going: Vec<_> = pending_deletions(record).filter(|one| one.whole).map(|one| one.chain).collect();
        for store in record.stores.iter().rev() {
            let read = Catalog::read_except(&self.store(record, store.id)?, cluster, &going);
            let chains = record.chains.iter().filter(|chain| chain.store == store.id);
            catalog.merge(read, chains.map(|chain| chain.id).max().unwrap_or(0));
        }
        catalog.chains.retain(|listed| match record.chains.iter().find(|chain| chain.id == listed.head.id) {
            // Else a plain head could replace an encrypted one.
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

    pub(crate) fn audit(&self, detail: String) {
        tracing::info!(detail, "recording a backup event in the audit log");
        self.keys.audit.record(AuditEvent::new(AuditAction::BackupsChanged { detail }));
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
