//! Surveys the backup stores after each backup and once an hour: deletes expired backups, and checks the
//! remaining chains.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use coffer_archive::expiry::{self, Rules};
use coffer_archive::{Catalog, ListedChain, ManifestHead};
use coffer_proto::internal::v1::{BackupRecord, ChainRecord, RewrappedKey};
use coffer_proto::v1::{CheckOutcome, ObjectLock};
use coffer_replica::Serving;
use tokio::time::timeout;

use super::{Task, schedule};
use crate::backups::{Backups, lock};
use crate::checks::found;
use crate::error::{BackupError, Result, blocking};
use crate::ledger;
use crate::record::{self, drop_empty_stores, edit, open_chains, pending_deletions, policy};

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
    rewrapped_keys: Vec<RewrappedKey>,
    problems: Vec<BackupError>,
}

pub(super) async fn run(backups: &Arc<Backups>, serving: &Arc<Serving>) -> Infallible {
    loop {
        let is_set_up = record::read(&serving.engine).is_ok_and(|record| !record.stores.is_empty());
        let problem = if is_set_up { survey(backups, serving).await.err() } else { None };
        *lock(&backups.leading.surveyed) = is_set_up.then(|| match &problem {
            None => found(CheckOutcome::Good, "", serving.now_ms()),
            Some(error) if error.is_damage() => found(CheckOutcome::Bad, error, serving.now_ms()),
            Some(error) => found(CheckOutcome::Unknown, error, serving.now_ms()),
        });
        let pause = if problem.is_some() { RETRY } else { PERIOD };
        backups
            .leading
            .note(Task::Survey, problem.map(|error| format!("can't check and expire backups: {error}")));
        drop(timeout(pause, backups.leading.survey.notified()).await);
    }
}

async fn survey(backups: &Arc<Backups>, serving: &Serving) -> Result<()> {
    let turn = backups.leading.turn.clone().lock_owned().await;
    let record = record::latest(serving).await?;
    let stores = record.stores.clone();
    let shared = backups.clone();
    // The blocking thread owns the lock on the stores, because the thread outlives this future if the term
    // ends.
    let (findings, _turn) = blocking(move || Ok((look(&shared, &record)?, turn))).await?;
    let Findings { gone, stores_with_losses, lost, rewrapped_keys, problems } = findings;
    // The URL of such a store may lead to another disk by now, while the chains still exist. So the ledger must keep the store.
    for store in stores.iter().filter(|store| stores_with_losses.contains(&store.id)) {
        ledger::note_leaving_store(backups, serving, &store.location.clone().unwrap_or_default()).await?;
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
        Ok(())
    };
    edit(serving, change).await?;
    problems.into_iter().next().map_or(Ok(()), Err)
}

/// Lists the stores, deletes expired backups, and finds the chains and backups that have disappeared. Blocks.
fn look(backups: &Backups, record: &BackupRecord) -> Result<Findings> {
    let mut catalog = backups.catalog(record)?;
    let policy = policy(record);
    let mut findings = Findings::default();
    let unlisted =
        record.newest.as_ref().filter(|newest| catalog.backups().all(|(_, backup)| backup.id != newest.id));
    if let Some(newest) = unlisted
        && let Some(chain) = record.chains.iter().find(|chain| chain.id.to_string() == newest.chain)
    {
        let place = backups.place(record, chain)?;
        let is_lost =
            place.store.check().is_ok() && matches!(ManifestHead::read(&place, newest.id), Ok(None));
        findings.lost = is_lost.then_some(newest.id);
    }
    if let Some(now_ms) = backups.member.time().trusted_now_ms()
        && policy.expire
        && !policy.paused
        && unlisted.is_none()
    {
        let rules = Rules {
            now_ms,
            window_ms: policy.window_ms,
            open: open_chains(record).map(|(chain, _)| chain.id).collect(),
            locked: record
                .stores
                .iter()
                .flat_map(|store| &store.location)
                .any(|store| store.lock() != ObjectLock::None)
                || record.chains.iter().any(|chain| chain.lock() != ObjectLock::None),
        };
        // Expire nothing in a chain with a pending deletion. The store may still refuse that deletion, and
        // the surviving backups then need all their objects.
        let is_settled =
            |chain: &ListedChain| pending_deletions(record).all(|one| one.chain != chain.head.id);
        for expired in expiry::plan(&catalog, &rules).into_iter().filter(|expired| is_settled(expired.chain))
        {
            match expired.delete(rules.now_ms) {
                Ok(0) => {}
                Ok(objects) => {
                    tracing::info!(chain = expired.chain.head.id, objects, "deleted expired backups")
                }
                Err(error) => findings.problems.push(error.into()),
            }
        }
    }
    let is_deleting = |id| pending_deletions(record).any(|one| one.chain == id);
    for chain in record.chains.iter().filter(|chain| chain.open.is_none() && !is_deleting(chain.id)) {
        match is_gone(backups, record, chain) {
            Ok(true) => {
                findings.gone.push(chain.id);
                if catalog.chains.iter().all(|listed| listed.head.id != chain.id) {
                    findings.stores_with_losses.insert(chain.store);
                }
            }
            Ok(false) => {}
            Err(error) => findings.problems.push(error),
        }
    }
    catalog.chains.retain(|chain| !findings.gone.contains(&chain.head.id));
    findings.rewrapped_keys = rewrapped_keys(record, &catalog);
    findings.problems.extend(catalog.problems.into_iter().map(Into::into));
    Ok(findings)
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
