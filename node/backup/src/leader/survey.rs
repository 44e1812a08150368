//! Surveys the backup stores after each backup and once an hour: deletes expired backups, and checks the
//! remaining chains. The lock on the stores is released between the batches of an expiry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_archive::{ArchiveError, Catalog, ListedChain, ManifestHead};
use coffer_proto::internal::v1::{BackupRecord, ChainRecord, RewrappedKey};
use coffer_proto::v1::CheckOutcome;
use coffer_replica::Serving;
use coffer_replica::jobs::{Jobs, Next, Step};

use super::expire::{Expiry, Turn};
use super::{MAX_LOCK_TIME, delays, schedule, store_job};
use crate::backups::{Backups, lock};
use crate::checks::found;
use crate::error::{BackupError, Result, blocking};
use crate::ledger;
use crate::record::{self, drop_empty_stores, edit, pending_deletions, short};

pub(crate) const PERIOD: Duration = Duration::from_secs(3600);

/// The time until the next survey after a survey has failed.
const RETRY: Duration = Duration::from_secs(30);

/// The most entries in the backup record's `rewrapped_keys`. Each entry takes 100 bytes.
const MAX_REWRAPPED_KEYS: usize = 32;

/// The results of one survey of the stores.
#[derive(Default)]
struct Findings {
    /// The ids of the closed chains that no longer exist in their store.
    gone: Vec<u64>,
    /// The ids of the stores in which a chain has disappeared without this survey's doing.
    stores_with_losses: BTreeSet<u32>,
    /// The id of the newest backup, if the store lacks that backup.
    lost: Option<u64>,
    /// The error for an archived object of the newest backup's chain.
    archived: Option<ArchiveError>,
    rewrapped_keys: Vec<RewrappedKey>,
    problems: Vec<BackupError>,
}

pub(super) fn start(jobs: &Jobs, backups: &Arc<Backups>, serving: &Arc<Serving>) {
    let job = store_job(delays::SURVEY)
        .wake_when(backups.clone(), |backups| Box::pin(backups.leading.survey.notified()));
    jobs.start(job.retry_after(RETRY), (backups.clone(), serving.clone()), |(backups, serving)| {
        Box::pin(step(backups, serving))
    });
}

async fn step(backups: &Arc<Backups>, serving: &Serving) -> Step {
    let is_set_up = !record::read(&serving.engine)?.stores.is_empty();
    let surveyed = if is_set_up { survey(backups, serving).await } else { Ok(()) };
    *lock(&backups.leading.surveyed) = is_set_up.then(|| match &surveyed {
        Ok(()) => found(CheckOutcome::Good, "", serving.now_ms()),
        Err(error) if error.is_damage() => found(CheckOutcome::Bad, error, serving.now_ms()),
        Err(error) => found(CheckOutcome::Unknown, error, serving.now_ms()),
    });
    surveyed.map_err(|error| delays::error("can't check and expire backups", error))?;
    Ok(Next::After(PERIOD))
}

async fn survey(backups: &Arc<Backups>, serving: &Serving) -> Result<()> {
    // An expiry deletes keys too, so the ledger must know by then whether a store keeps deleted objects. One store's failure can be ignored,
    // because the listing below reports an outage, and a cleanup reads the settings again.
    drop(ledger::read_settings_of_stores_in_use(backups, serving).await?);
    let cancel = backups.member.draining().child_token();
    // The blocking thread owns the lock on the stores, and outlives this future if the term ends. The guard stops the thread's expiry then.
    let _cancel_on_return = cancel.clone().drop_guard();
    let mut turn = Turn::take(backups, serving, cancel).await?;
    let shared = backups.clone();
    let (findings, turn) = blocking(move || Ok((look(&shared, &mut turn)?, turn))).await?;
    let stores = &turn.record.stores;
    let Findings { gone, stores_with_losses, lost, archived, rewrapped_keys, problems } = findings;
    for store in stores {
        // A former store leaves the backup record with its last chain, so this is the last chance to read its settings.
        let is_emptied = stores.last() != Some(store)
            && turn.record.chains.iter().all(|chain| chain.store != store.id || gone.contains(&chain.id));
        let may_keep_copies = is_emptied
            && ledger::read_settings_of_recorded_store(backups, serving, &turn.record, store).await.is_err();
        // The URL of a store with losses may lead to another disk by now, while the chains still exist.
        if may_keep_copies || stores_with_losses.contains(&store.id) {
            ledger::note_leaving_store(backups, serving, store).await?;
        }
    }
    let change = |record: &mut BackupRecord| {
        record.chains.retain(|chain| chain.open.is_some() || !gone.contains(&chain.id));
        record.rewrapped_keys.clone_from(&rewrapped_keys);
        drop_empty_stores(record);
        if let Some(id) = lost.filter(|id| record.newest.as_ref().is_some_and(|newest| newest.id == *id)) {
            schedule::damaged(
                record,
                &format!("the store lacks backup {id}: it was deleted, or the store was put back"),
                serving.now_ms(),
            );
        }
        // The next increment starts a new chain. Starting one here would never end in a bucket that archives new objects at once.
        if let Some(error) = archived.as_ref().filter(|_| record.damage.is_empty()) {
            record.damage = short(&format!("the newest backup can't be restored at once: {error}"));
        }
        Ok(())
    };
    edit(serving, change).await?;
    problems.into_iter().next().map_or(Ok(()), Err)
}

/// Lists the stores, deletes expired backups, and finds the chains and backups that have disappeared. Blocks.
fn look(backups: &Backups, turn: &mut Turn) -> Result<Findings> {
    let mut findings = Findings::default();
    // The ids of the chains that any listing of this survey has shown.
    let mut seen = BTreeSet::new();
    let mut catalog = loop {
        let catalog = backups.catalog(&turn.record)?;
        seen.extend(catalog.chains.iter().map(|chain| chain.head.id));
        // Which backups may expire depends on the newest backup.
        if unlisted_newest(&turn.record, &catalog).is_some() {
            break catalog;
        }
        match turn.expire(backups, &catalog)? {
            Expiry::Overtaken => {}
            Expiry::Ended(problems) => {
                findings.problems = problems;
                break catalog;
            }
        }
    };
    let record = &turn.record;
    if let Some(newest) = &record.newest
        && let Some(chain) = record.chains.iter().find(|chain| chain.id.to_string() == newest.chain)
    {
        let place = backups.place(record, chain)?;
        if unlisted_newest(record, &catalog).is_some() {
            let is_lost =
                place.store.check().is_ok() && matches!(ManifestHead::read(&place, newest.id), Ok(None));
            findings.lost = is_lost.then_some(newest.id);
            let unread = catalog.why_unread(chain.id);
            findings.archived = unread.filter(|error| matches!(error, ArchiveError::Archived(_))).cloned();
        } else {
            let found = place.first_archived_backup(Some(Instant::now() + MAX_LOCK_TIME)).ok().flatten();
            findings.archived = found.map(|(_, name)| ArchiveError::Archived(name));
        }
    }
    // After an outage in one store, its other chains are not asked for, so that the lock isn't held while each of them waits.
    let mut failing_stores = BTreeSet::new();
    let is_deleting = |id| pending_deletions(record).any(|one| one.chain == id);
    for chain in record.chains.iter().filter(|chain| chain.open.is_none() && !is_deleting(chain.id)) {
        if failing_stores.contains(&chain.store) {
            continue;
        }
        match is_gone(backups, record, chain) {
            Ok(true) => {
                findings.gone.push(chain.id);
                if !seen.contains(&chain.id) {
                    findings.stores_with_losses.insert(chain.store);
                }
            }
            Ok(false) => {}
            Err(error) => {
                failing_stores.extend(error.is_outage().then_some(chain.store));
                findings.problems.push(error);
            }
        }
    }
    catalog.chains.retain(|chain| !findings.gone.contains(&chain.head.id));
    findings.rewrapped_keys = rewrapped_keys(record, &catalog);
    findings.problems.extend(catalog.problems.into_iter().map(Into::into));
    Ok(findings)
}

/// The id of the newest recorded backup, if `catalog` lacks that backup.
fn unlisted_newest(record: &BackupRecord, catalog: &Catalog) -> Option<u64> {
    let newest = record.newest.as_ref()?.id;
    catalog.backups().all(|(_, backup)| backup.id != newest).then_some(newest)
}

/// Whether `chain` no longer exists in its store. Asks for the head by name, because a listing can be late.
/// Also asks for the next version of the head, which a rewrap may have written.
fn is_gone(backups: &Backups, record: &BackupRecord, chain: &ChainRecord) -> Result<bool> {
    let place = backups.place(record, chain)?;
    for version in [chain.version, chain.version + 1] {
        if place.store.size(&place.head_name(version))?.is_some() {
            return Ok(false);
        }
    }
    place.store.check()?;
    // An unencrypted chain is readable without its head, so such a chain is gone only when all its objects
    // are gone.
    Ok(!chain.cmk_arn.is_empty() || !place.store.has_objects(&place.name(""))?)
}

/// Returns the former customer keys that still decrypt chains, through old heads that a rewrap could not
/// delete.
fn rewrapped_keys(record: &BackupRecord, catalog: &Catalog) -> Vec<RewrappedKey> {
    let mut keys = BTreeMap::<_, RewrappedKey>::new();
    for chain in &record.chains {
        let listed = catalog.chains.iter().filter(|listed| listed.head.id == chain.id);
        for cmk_arn in listed.flat_map(ListedChain::former_cmks).map(ToString::to_string) {
            let new =
                RewrappedKey { cmk_arn: cmk_arn.clone(), store: chain.store, ..RewrappedKey::default() };
            let key = keys.entry((cmk_arn, chain.store)).or_insert(new);
            (key.chains, key.kept_until_ms) = (key.chains + 1, key.kept_until_ms.max(chain.kept_until_ms));
        }
    }
    // Keep the known keys while some chains can't be read, because these chains may still have their old
    // heads.
    if !catalog.problems.is_empty() || !catalog.archived.is_empty() {
        for known in &record.rewrapped_keys {
            keys.entry((known.cmk_arn.clone(), known.store)).or_insert_with(|| known.clone());
        }
    }
    keys.into_values().take(MAX_REWRAPPED_KEYS).collect()
}
