//! The log in the stores of backups, for the recovery from a survivor: the leader may have shipped entries that never reached the survivor.
//!
//! Invariant: [`ShippedLog::read`] has decrypted every entry that [`ShippedLog::append_to`] will append. So a damaged object or a missing key
//! shows before the survivor's log is changed.

mod sources;

use std::collections::BTreeSet;

use coffer_archive::{ArchiveError, Catalog, Chain, Cmks, ListedChain, LogReader, Segment, SegmentName};
use coffer_proto::internal::v1::command::Action;
use coffer_proto::internal::v1::{BackupRecord, RecordLogId, TenantRecord};
use coffer_storage::raft::{Entry, LogId, Payload, wire};
use coffer_storage::{ADMIN, Engine, LogStore, SystemKind, reassemble_entry};
use prost::Message;

pub use self::sources::NamedBackups;
use self::sources::Sources;
use crate::backups::Backups;
use crate::error::Result;
use crate::record;

/// The part of a replica set's log that the backup stores have. All methods block.
pub struct ShippedLog {
    /// The entries that follow the survivor's last committed entry, in their order.
    stretches: Vec<Stretch>,
    /// Where the stores end; `None` if they have nothing of the survivor's history.
    pub end: Option<ShippedEnd>,
    /// Whether [`Self::append_to`] gives the survivor all that the stores have. If not, only a restore can bring back the later entries.
    pub reaches_survivor: bool,
    /// If the newest chain has a history that the survivor has left, the time up to which that history goes. That happens when members have
    /// served from older copies of their directories, or were recovered without the backups.
    pub other_history_until_ms: Option<i64>,
    /// The chains in all stores that the log has led to.
    pub catalog: Catalog,
    /// The customer keys that the log has led to.
    pub cmks: Cmks,
}

/// The last entry that the stores have, in their log or in a backup.
pub struct ShippedEnd {
    /// The entry's log index.
    pub index: u64,
    /// The time up to which the stores have all writes.
    pub time_ms: i64,
    /// The URL of the store with that entry.
    pub store_url: String,
}

/// Consecutive entries in the log of one chain.
struct Stretch {
    chain: Chain,
    segments: Vec<SegmentName>,
    /// The index of the first entry, which may be in the middle of the first segment.
    first: u64,
}

impl ShippedLog {
    /// Reads the shipped entries that follow the survivor's `log`, and follows the changes of the store and of the customer key that those
    /// entries announce. `with_tenant_keys` lets a chain decrypt the databases that were converted to a tenant's key. Returns `None` if
    /// neither `engine` nor the operator knows of a store.
    ///
    /// # Errors
    /// The stores may be further than `log`, but a store, a chain or an entry can't be read.
    pub fn read(
        backups: &Backups,
        engine: &Engine,
        log: &LogStore,
        named: &NamedBackups,
        with_tenant_keys: impl Fn(Chain) -> Chain,
    ) -> Result<Option<Self>> {
        let record = record::read(engine)?;
        if record.stores.is_empty() && named.store.is_none() {
            return Ok(None);
        }
        let mut sources = Sources::open(backups, record, named)?;
        let mut stretches = Vec::new();
        let mut shredded = BTreeSet::new();
        let mut next = first_uncommitted(log);
        while let Some((chain, segments)) = continuation(&sources, log, next)? {
            let stretch = Stretch { chain: with_tenant_keys(chain), segments, first: next };
            next = stretch.for_each_entry(&mut shredded, |entry| match backup_record_in(&entry) {
                Some(record) => sources.add_record(record),
                None => Ok(()),
            })?;
            stretches.push(stretch);
        }
        let recovered_end = next.max(log.last_log_id().map_or(0, |id| id.index + 1));
        sources.check_complete(recovered_end)?;

        let cmks = sources.cmks();
        let mut end: Option<ShippedEnd> = None;
        let mut other_history_until_ms = None;
        for (position, chain) in sources.chains().iter().enumerate() {
            let is_newest = position + 1 == sources.chains().len();
            if is_abandoned(chain, &cmks, log)? || (is_newest && contradicts(chain, &cmks, log)) {
                let until_ms = chain.segments.iter().map(|segment| segment.until_ms).max();
                other_history_until_ms = until_ms.filter(|_| is_newest);
            } else if let Some((index, time_ms)) = last_entry(chain)
                && end.as_ref().is_none_or(|end| (end.index, end.time_ms) < (index, time_ms))
            {
                end = Some(ShippedEnd { index, time_ms, store_url: sources.store_url(chain).to_owned() });
            }
        }
        let reaches_survivor = end.as_ref().is_none_or(|end| end.index < recovered_end);
        Ok(Some(Self {
            stretches,
            end,
            reaches_survivor,
            other_history_until_ms,
            catalog: sources.into_catalog(),
            cmks,
        }))
    }

    /// Appends the shipped entries that `log` lacks, and replaces the entries that `log` has from a deposed leader. Returns the number of
    /// new entries.
    ///
    /// # Errors
    /// The store or the disk fails. The entries up to the failure stay in `log`.
    pub fn append_to(&self, log: &LogStore) -> Result<u64> {
        let mut appended = 0;
        let mut shredded = BTreeSet::new();
        for stretch in &self.stretches {
            stretch.for_each_entry(&mut shredded, |entry| {
                if !log.make_way_for(entry.log_id)? {
                    log.append_committed(entry)?;
                    appended += 1;
                }
                Ok(())
            })?;
        }
        Ok(appended)
    }
}

impl Stretch {
    /// Passes each entry to `visit`, and returns the index after the last entry. [`whole_entry`] explains `shredded`.
    fn for_each_entry(
        &self,
        shredded: &mut BTreeSet<u64>,
        mut visit: impl FnMut(Entry) -> Result<()>,
    ) -> Result<u64> {
        let mut next = self.first;
        let mut reader = LogReader::new(&self.chain, self.segments.clone());
        while let Some(mut segment) = reader.next_segment()? {
            while let Some(described) = segment.described(next) {
                let id = wire::log_id_from_pb(&RecordLogId { term: described.term, index: next });
                visit(whole_entry(&self.chain, &mut segment, id, shredded)?)?;
                next += 1;
            }
        }
        Ok(next)
    }
}

/// Opens the newest chain that has the entry `first` of the survivor's history, and returns the chain with its segments from that entry on.
///
/// Skips the chains under a key that is not accepted yet, because an older chain may lead to the record that names the key.
fn continuation(
    sources: &Sources<'_>,
    log: &LogStore,
    first: u64,
) -> Result<Option<(Chain, Vec<SegmentName>)>> {
    let cmks = sources.cmks();
    for listed in sources.chains().iter().rev() {
        let segments = consecutive_segments(listed, first);
        if segments.is_empty() {
            continue;
        }
        let chain = match listed.open(&cmks) {
            Err(ArchiveError::Unaccepted(_)) => continue,
            chain => chain?,
        };
        if !is_abandoned(listed, &cmks, log)? {
            return Ok(Some((chain, segments)));
        }
    }
    Ok(None)
}

/// The segments of `chain` from the entry `first` on, as far as they continue each other.
fn consecutive_segments(chain: &ListedChain, first: u64) -> Vec<SegmentName> {
    let mut next = first;
    let continues = |segment: &&SegmentName| {
        let has_next = (segment.first..segment.end).contains(&next);
        next = if has_next { segment.end } else { next };
        has_next
    };
    chain.segments.iter().filter(continues).copied().collect()
}

/// The index of the last entry that `chain` has, in its log or in a backup, and the time up to which the chain has all writes.
fn last_entry(chain: &ListedChain) -> Option<(u64, i64)> {
    let of_log = chain.segments.iter().map(|segment| (segment.end.saturating_sub(1), segment.until_ms));
    of_log.chain(chain.backups.iter().map(|backup| (backup.log_index, backup.time_ms))).max()
}

/// The version of the backup record that `entry` writes, if any.
fn backup_record_in(entry: &Entry) -> Option<BackupRecord> {
    let Payload::Normal(proposal) = &entry.payload else { return None };
    let Action::PutSystemRecord(put) = proposal.decode().ok()?.action? else { return None };
    let is_backup_record = put.kind == SystemKind::Backup.number() && put.id.is_empty();
    is_backup_record.then(|| BackupRecord::decode(put.value).ok())?
}

/// Whether `chain` has entries beyond the last committed entry of `log`, but from an earlier term than that entry. An earlier recovery has
/// then abandoned those entries of the chain.
fn is_abandoned(chain: &ListedChain, cmks: &Cmks, log: &LogStore) -> Result<bool> {
    let Some(committed) = log.committed().max(log.purged()) else { return Ok(false) };
    let last_term = last_term_from(chain, committed.index + 1, || Ok(chain.open(cmks)?))?;
    Ok(last_term.is_some_and(|term| term < *committed.leader_id))
}

/// The term of the last entry that `chain` has, in its log or in a backup; `None` if that entry is before the log index `first`. `open`
/// gives the chain with its key, and is called only if a segment must be read.
pub(crate) fn last_term_from(
    chain: &ListedChain,
    first: u64,
    open: impl FnOnce() -> Result<Chain>,
) -> Result<Option<u64>> {
    let beyond = chain.segments.iter().filter(|name| name.first < name.end && name.end > first);
    Ok(match beyond.max_by_key(|name| name.end) {
        Some(name) => open()?.segment(*name)?.described(name.end - 1).map(|entry| entry.term),
        None => chain.backups.last().filter(|backup| backup.log_index >= first).map(|backup| backup.term),
    })
}

/// Whether the last entry of `chain` differs from the entry that `log` has committed at that index. False if either entry can't be read.
fn contradicts(chain: &ListedChain, cmks: &Cmks, log: &LogStore) -> bool {
    let differs = || {
        let last = chain.segments.iter().filter(|name| name.first < name.end).max_by_key(|name| name.end)?;
        let own = log.id_at(last.end - 1).ok()?.filter(|id| id.index < first_uncommitted(log))?;
        let segment = chain.open(cmks).ok()?.segment(*last).ok()?;
        Some(segment.described(own.index)?.term != *own.leader_id)
    };
    differs().unwrap_or(false)
}

fn first_uncommitted(log: &LogStore) -> u64 {
    log.committed().max(log.purged()).map_or(0, |id| id.index + 1)
}

/// Reads the entry `id` without its parts for shredded databases, and adds newly found shredded databases to
/// `shredded`. The missing parts are not needed, because a later entry drops each shredded database.
fn whole_entry(
    chain: &Chain,
    segment: &mut Segment,
    id: LogId,
    shredded: &mut BTreeSet<u64>,
) -> Result<Entry> {
    let mut parts = Vec::new();
    for (database, _) in segment.parts(id.index) {
        match (!shredded.contains(&database)).then(|| segment.entry(id.index, database)) {
            Some(Err(ArchiveError::Shredded(_))) if database != ADMIN.0 => drop(shredded.insert(database)),
            Some(part) => parts.push(part?),
            None => {}
        }
    }
    let complete_tenant = |tenant: TenantRecord| -> Result<TenantRecord> {
        // Backups never have the secret of a running conversion. The newest wrap has all earlier versions of the tenant's key.
        let detached = (TenantRecord { conversion_secret: None, ..tenant }, id.index);
        let mut wraps = chain.newer_wraps([&detached].into_iter())?;
        match (wraps.records.pop(), wraps.problems.pop()) {
            (Some(tenant), _) => Ok(tenant),
            (None, Some(problem)) => Err(problem.into()),
            // The tenant was erased later.
            (None, None) => Ok(detached.0),
        }
    };
    reassemble_entry(id, parts, complete_tenant, |wanted| {
        Ok(chain.read_custom_data(vec![wanted])?.pop().unwrap_or_default().data)
    })
}
