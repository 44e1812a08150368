//! What stores hold of one replica set, as far as it is readable without keys.

use std::collections::BTreeSet;

use coffer_keyring::ClusterId;
use coffer_keyring::kms::{KeyName, KmsErrorClass};
use coffer_proto::v1::BackupInfo;

use crate::archived::ArchivedParts;
use crate::chain::{Chain, ChainHead, ChainPlace};
use crate::cmks::Cmks;
use crate::error::{ArchiveError, Result};
use crate::segment::{SegmentName, sorted_segments};
use crate::snapshot::ManifestHead;
use crate::store::{Listed, Retries, Store};

/// Most chains of a replica set, and most backups of a chain, that are read.
const MAX_HEADS: usize = 4096;

/// Most versions of a chain's head that are read besides the newest.
const MAX_OLDER_HEADS: usize = 16;

/// A chain in a store.
#[derive(Clone)]
pub struct ListedChain {
    /// Where it is.
    pub place: ChainPlace,
    /// The newest version of its head.
    pub head: ChainHead,
    /// The readable versions before it, oldest first. A rewrap deletes them unless they are locked.
    pub older_heads: Vec<ChainHead>,
    /// All versions of its head, ascending.
    pub versions: Vec<u32>,
    /// Oldest first.
    pub backups: Vec<ManifestHead>,
    /// The backups that passed a test.
    pub tested: BTreeSet<u64>,
    /// In the order of their first entries.
    pub segments: Vec<SegmentName>,
    /// False if a manifest or the newest head can't be read.
    pub is_whole: bool,
    /// The chain's objects that are known to be in an archive storage class.
    pub archived: ArchivedParts,
}

impl ListedChain {
    /// Opens it with a new call to KMS.
    ///
    /// # Errors
    /// As [`Chain::open`].
    pub fn open(&self, cmks: &Cmks) -> Result<Chain> {
        let open = |head: &ChainHead| Chain::open(self.place.clone(), head.clone(), cmks);
        open(&self.head).or_else(|error| {
            // Whoever can write can add a head that decrypts nothing. A denial by KMS stands.
            let may_be_forged = match &error {
                ArchiveError::Kms { source, .. } => {
                    source.class == KmsErrorClass::Misconfigured && !source.is_unexplained_refusal()
                }
                error => matches!(error, ArchiveError::Unaccepted(_)),
            };
            let older = self.older_heads.iter().filter(|head| may_be_forged && head.cmk().is_some());
            older.rev().find_map(|head| open(head).ok()).ok_or(error)
        })
    }

    /// The other customer keys and standby keys that decrypt it, through older versions of its head.
    pub fn former_cmks(&self) -> Vec<&KeyName> {
        let mut cmks = Vec::new();
        for cmk in self.older_heads.iter().flat_map(|head| head.cmk().into_iter().chain(head.standby())) {
            let own = self.head.cmk().into_iter().chain(self.head.standby());
            if !own.chain(cmks.iter().copied()).any(|known| known.is_same_key(cmk)) {
                cmks.push(cmk);
            }
        }
        cmks
    }
}

/// Something in a store that can't be read, and what it may hold.
#[derive(Clone)]
pub(crate) struct Unread {
    pub(crate) error: ArchiveError,
    /// Its chain; for a whole store, the newest that it may have.
    pub(crate) chain: u64,
    /// One more than the last index of that chain's log, as far as it is listed.
    pub(crate) log_end: u64,
}

/// The chains of a replica set.
#[derive(Clone, Default)]
pub struct Catalog {
    /// Oldest first.
    pub chains: Vec<ListedChain>,
    /// The stores and the heads that can't be read.
    pub problems: Vec<ArchiveError>,
    /// For each chain whose head or manifests are in an archive storage class, one such object. That is no damage.
    pub archived: Vec<ArchiveError>,
    /// Both, with their places.
    pub(crate) unread: Vec<Unread>,
}

impl Catalog {
    /// The replica sets in a store.
    ///
    /// # Errors
    /// It fails, or is no store.
    pub fn clusters(store: &Store) -> Result<Vec<ClusterId>> {
        store.check()?;
        Ok(store.list("")?.iter().filter_map(|one| ClusterId::parse(&one.name).ok()).collect())
    }

    /// Reads one store.
    ///
    /// # Errors
    /// It fails, or is no store.
    pub fn read(store: &Store, cluster: &ClusterId) -> Result<Self> {
        Self::read_except(store, cluster, &[])
    }

    /// Reads one store without some chains, whose objects may vanish meanwhile.
    ///
    /// # Errors
    /// It fails, or is no store.
    pub fn read_except(store: &Store, cluster: &ClusterId, skipped: &[u64]) -> Result<Self> {
        store.check()?;
        let mut catalog = Self::default();
        let folder = format!("{cluster}/");
        let ids: BTreeSet<u64> =
            store.list(&folder)?.iter().filter_map(|one| one.name.parse().ok()).collect();
        check_count(&folder, ids.len())?;
        for id in ids.into_iter().filter(|id| !skipped.contains(id)) {
            let place = ChainPlace { store: store.clone(), cluster: cluster.clone(), id };
            let Some(log) = catalog.unless_unread(store.list(&place.name("log/")), id, &[])? else {
                continue;
            };
            let segments = sorted_segments(&log);
            let read = catalog.read_chain(place, &segments, &log);
            if let Some(Some(chain)) = catalog.unless_unread(read, id, &segments)? {
                catalog.chains.push(chain);
            }
        }
        Ok(catalog)
    }

    /// Adds another store, or why it can't be read. It has no chain after `newest_chain`.
    pub fn merge(&mut self, other: Result<Self>, newest_chain: u64) {
        match other {
            Ok(other) => {
                self.chains.extend(other.chains);
                self.problems.extend(other.problems);
                self.archived.extend(other.archived);
                self.unread.extend(other.unread);
            }
            Err(error) => self.note(Unread { error, chain: newest_chain, log_end: 0 }),
        }
        self.chains.sort_by_key(|chain| chain.head.id);
        // A store that was moved can be reachable under both its URLs.
        self.chains.dedup_by_key(|chain| chain.head.id);
    }

    /// All backups with their chains, oldest first.
    pub fn backups(&self) -> impl DoubleEndedIterator<Item = (&ListedChain, &ManifestHead)> {
        self.chains.iter().flat_map(|chain| chain.backups.iter().map(move |backup| (chain, backup)))
    }

    /// Why the chain `id`, or one of its manifests, can't be read; `None` if nothing like that is known.
    pub fn why_unread(&self, id: u64) -> Option<&ArchiveError> {
        self.unread.iter().find(|unread| unread.chain == id).map(|unread| &unread.error)
    }

    /// Why a chain can't be read whose log has the entry `index` or a later one; `None` if there is no such chain.
    pub fn why_log_is_unread(&self, index: u64) -> Option<&ArchiveError> {
        self.unread.iter().find(|unread| unread.log_end > index).map(|unread| &unread.error)
    }

    /// Gives the stores of all chains another policy for retries.
    pub fn set_retries(&mut self, retries: &Retries) {
        for chain in &mut self.chains {
            chain.place.store = chain.place.store.with_retries(retries.clone());
        }
    }

    /// The backups as clients see them, oldest first, without those that are known to be archived.
    pub fn infos(&self) -> Vec<BackupInfo> {
        self.backups()
            .filter(|(chain, backup)| !chain.archived.has_backup(backup.id))
            .map(|(chain, backup)| backup.info(&chain.head, chain.tested.contains(&backup.id)))
            .collect()
    }

    fn read_chain(
        &mut self,
        place: ChainPlace,
        segments: &[SegmentName],
        log: &[Listed],
    ) -> Result<Option<ListedChain>> {
        let version = |name: &str| name.strip_circumfix("chain.", ".json")?.parse().ok();
        let mut versions: Vec<u32> =
            place.store.list(&place.name(""))?.iter().filter_map(|one| version(&one.name)).collect();
        versions.sort_unstable();
        let ids = place.numbers("backups/", ".json")?;
        if versions.is_empty() && ids.is_empty() {
            // It is just being created or deleted.
            return Ok(None);
        }
        check_count(&place.name("backups/"), ids.len())?;
        let unread = self.unread.len();
        let mut older_heads = Vec::new();
        let (newest, older) = versions.split_last().unwrap_or((&1, &[]));
        for version in older.iter().take(MAX_OLDER_HEADS) {
            match place.head(*version) {
                // A rewrap may just have deleted it.
                Err(error) if error.is_of_object() => {}
                head => older_heads.push(head?),
            }
        }
        let head = self.unless_unread(place.head(*newest), place.id, segments)?;
        let Some(head) = head.or_else(|| older_heads.pop()) else { return Ok(None) };
        let mut backups = Vec::new();
        for id in ids {
            backups.extend(self.unless_unread(ManifestHead::read(&place, id), place.id, segments)?.flatten());
        }
        let tested = place.numbers("backups/", ".tested")?.into_iter().collect();
        let is_whole = self.unread.len() == unread;
        let segments = segments.to_vec();
        let archived_log = place.store.archived_among(&place.name("log/"), log)?;
        let archived = ArchivedParts {
            segments: archived_log.into_iter().filter_map(SegmentName::parse).collect(),
            first_backup: None,
        };
        Ok(Some(ListedChain {
            place,
            head,
            older_heads,
            versions,
            backups,
            tested,
            segments,
            is_whole,
            archived,
        }))
    }

    /// One object that can't be read must not hide the other backups.
    fn unless_unread<T>(
        &mut self,
        read: Result<T>,
        chain: u64,
        segments: &[SegmentName],
    ) -> Result<Option<T>> {
        match read {
            Err(error) if error.is_of_object() => {
                let log_end = segments.iter().map(|segment| segment.end).max().unwrap_or(0);
                self.note(Unread { error, chain, log_end });
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    fn note(&mut self, unread: Unread) {
        let is_archived = |one: &Unread| matches!(one.error, ArchiveError::Archived(_));
        if !is_archived(&unread) {
            self.problems.push(unread.error.clone());
        } else if !self.unread.iter().any(|known| known.chain == unread.chain && is_archived(known)) {
            self.archived.push(unread.error.clone());
        }
        self.unread.push(unread);
    }
}

fn check_count(folder: &str, count: usize) -> Result<()> {
    if count > MAX_HEADS {
        let why = format!("it has more than {MAX_HEADS} entries");
        return Err(ArchiveError::Store {
            action: "list",
            name: folder.to_owned(),
            why,
            transient: false,
            locked: false,
        });
    }
    Ok(())
}
