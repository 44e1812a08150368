//! The stores and the customer keys in which a recovery looks for the log.
//!
//! The survivor's backup record may be old. So each later version of that record in the shipped log adds its store and its keys.
//!
//! Invariant: a key is accepted only if the operator names it, or a record that an accepted key has authenticated. Anybody who can write to a
//! store can add a chain under another key.

use std::collections::BTreeMap;

use coffer_archive::{ArchiveError, Catalog, Cmks, ListedChain};
use coffer_keyring::kms::KeyName;
use coffer_proto::internal::v1::{BackupRecord, ChainRecord};
use coffer_proto::v1::BackupStore;

use crate::backups::Backups;
use crate::error::{BackupError, Result};
use crate::outages::restore_retries;
use crate::record::open_chains;

/// What the operator tells a recovery about backups that the survivor doesn't know.
pub struct NamedBackups {
    /// The store with the latest backups. With this store, the recovery needs none of those that the survivor knows.
    pub store: Option<BackupStore>,
    /// Further customer keys whose chains are accepted.
    pub cmks: Vec<KeyName>,
    /// Whether chains without encryption are accepted.
    pub accepts_plain: bool,
}

/// The chains in all stores that a recovery has learnt of so far. All methods block.
pub(super) struct Sources<'a> {
    backups: &'a Backups,
    named: &'a NamedBackups,
    /// The stores that are listed in `catalog`.
    stores: Vec<BackupStore>,
    catalog: Catalog,
    /// The URL of each chain's store, by the chain's id.
    store_urls: BTreeMap<u64, String>,
    /// A record with one chain for each customer key that any version of the backup record has named, and with all standby keys.
    keys: BackupRecord,
    /// The id of the newest chain that is known to have had a backup, and to have got the log; 0 if there is none.
    newest_chain: u64,
}

impl<'a> Sources<'a> {
    /// Lists the stores of the survivor's `record`, and the store that the operator has named.
    ///
    /// # Errors
    /// The store that should have the latest backups can't be read.
    pub(super) fn open(backups: &'a Backups, record: BackupRecord, named: &'a NamedBackups) -> Result<Self> {
        let mut sources = Self {
            backups,
            named,
            stores: Vec::new(),
            catalog: Catalog::default(),
            store_urls: BTreeMap::new(),
            keys: BackupRecord::default(),
            newest_chain: 0,
        };
        named.store.iter().try_for_each(|store| sources.add_store(store))?;
        let mut newest_first = record.stores.iter().rev().filter_map(|store| store.location.as_ref());
        newest_first.next().map_or(Ok(()), |current| sources.add_latest_store(current))?;
        // A former store has no entry that the survivor lacks, unless the backups have moved back there, which the log would announce.
        newest_first.for_each(|former| drop(sources.add_store(former)));
        sources.add_record(record)?;
        Ok(sources)
    }

    /// Accepts the keys of a version of the backup record, and lists the store to which that version announces a move.
    ///
    /// # Errors
    /// The announced store can't be read.
    pub(super) fn add_record(&mut self, record: BackupRecord) -> Result<()> {
        let with_backup = open_chains(&record).filter(|(_, open)| open.backups > 0);
        self.newest_chain = with_backup.map(|(chain, _)| chain.id).fold(self.newest_chain, u64::max);
        for ChainRecord { cmk_arn, rewrap_cmk_arn, .. } in record.chains {
            let keys = ChainRecord { cmk_arn, rewrap_cmk_arn, ..ChainRecord::default() };
            if !self.keys.chains.contains(&keys) {
                self.keys.chains.push(keys);
            }
        }
        for standby in record.standbys {
            if self.keys.standbys.iter().all(|known| known.key != standby.key) {
                self.keys.standbys.push(standby);
            }
        }
        record.next_store.map_or(Ok(()), |store| self.add_latest_store(&store))
    }

    /// Lists a store that may have the latest backups. A failure counts only if the operator has not named the latest store.
    fn add_latest_store(&mut self, location: &BackupStore) -> Result<()> {
        let added = self.add_store(location);
        if self.named.store.is_some() { Ok(()) } else { added }
    }

    fn add_store(&mut self, location: &BackupStore) -> Result<()> {
        if self.stores.contains(location) {
            return Ok(());
        }
        let member = &self.backups.member;
        let listed = self.backups.new_store(location).and_then(|store| {
            Catalog::read(&store, &member.identity().cluster_id).map_err(BackupError::from)
        });
        let listed = listed.map_err(|error| ArchiveError::Refused(format!("{}: {error}", location.url)))?;
        for chain in &listed.chains {
            self.store_urls.entry(chain.head.id).or_insert_with(|| location.url.clone());
        }
        self.stores.push(location.clone());
        self.catalog.merge(Ok(listed), 0);
        self.catalog.set_retries(&restore_retries(member.draining().clone()));
        Ok(())
    }

    /// The chains, oldest first. Chains that no record names count too, because they may have begun after the last entry that was read.
    pub(super) fn chains(&self) -> &[ListedChain] {
        &self.catalog.chains
    }

    /// The chains of [`Self::chains`], with the errors of the chains that could not be read.
    pub(super) fn into_catalog(self) -> Catalog {
        self.catalog
    }

    /// The URL of the store that has `chain`, which must be one of [`Self::chains`].
    pub(super) fn store_url(&self, chain: &ListedChain) -> &str {
        &self.store_urls[&chain.head.id]
    }

    /// The client of the key service, with all keys that are accepted so far.
    pub(super) fn cmks(&self) -> Cmks {
        let mut cmks = self.backups.cmks(&self.keys);
        cmks.accepted.splice(..0, self.named.cmks.iter().cloned());
        cmks.standbys.extend(self.named.cmks.iter().cloned());
        cmks.accepts_plain |= self.named.accepts_plain;
        cmks
    }

    /// Checks that no chain is missing from [`Self::chains`] that may have the entry `index` or a later one.
    ///
    /// # Errors
    /// Such a chain can't be read, or is gone.
    pub(super) fn check_complete(&self, index: u64) -> Result<()> {
        if let Some(error) = self.catalog.why_log_is_unread(index) {
            return Err(error.clone().into());
        }
        // The current store always keeps its newest backup. So the backups have moved, and the old chains have expired since.
        if self.chains().last().map_or(0, |chain| chain.head.id) < self.newest_chain {
            let why = format!("the stores have neither the chain {} nor a later one", self.newest_chain);
            return Err(ArchiveError::Refused(why).into());
        }
        Ok(())
    }
}
