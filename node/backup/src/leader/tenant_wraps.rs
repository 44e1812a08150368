//! Copies the newest wrap of each tenant's key into the chains, so that no backup needs a key or a version that the tenant
//! has left behind, and deletes the earlier wraps. The store's listing shows what is missing, so any leader can continue.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use coffer_archive::{ArchiveError, Chain, Cmks, WrapName};
use coffer_keys::tenants::store::{is_erased, is_gone};
use coffer_proto::internal::v1::{BackupRecord, ChainRecord, TenantRecord};
use coffer_proto::v1::ObjectLock;
use coffer_replica::Serving;
use coffer_replica::jobs::{JobError, Jobs, Next, Step};
use coffer_storage::TenantRecords;

use super::{MAX_LOCK_TIME, delays, needed_keys, store_job, survey};
use crate::backups::Backups;
use crate::error::{BackupError, Result, blocking};
use crate::record::{self, pending_deletions};

/// The names of the tenant key wraps in one chain, by tenant id.
pub(crate) type Listing = BTreeMap<u64, Vec<WrapName>>;

/// The log index of the tenants' last change and the ids of the chains at the last complete copy, and the time of that copy.
type LastCopy = Option<((u64, Vec<u64>), Instant)>;

pub(super) fn start(jobs: &Jobs, backups: &Arc<Backups>, serving: &Arc<Serving>) {
    let interval = backups.limits.ship_interval;
    let job = store_job(delays::TENANT_WRAPS)
        .first_after(interval)
        .retry_after(interval * (needed_keys::PERIOD + 1));
    jobs.start(job, (backups.clone(), serving.clone(), None), |(backups, serving, done)| {
        Box::pin(step(backups, serving, done))
    });
}

async fn step(backups: &Arc<Backups>, serving: &Serving, done: &mut LastCopy) -> Step {
    let interval = backups.limits.ship_interval;
    let chain_ids = chains(&record::read(&serving.engine)?).map(|chain| chain.id).collect();
    let state = (serving.engine.system().tenants()?.changed_at(), chain_ids);
    if done.as_ref().is_some_and(|(known, at)| *known == state && at.elapsed() < survey::PERIOD) {
        return Ok(Next::After(interval));
    }
    let failures = copy_all(backups, serving).await;
    if failures.is_empty() {
        *done = Some((state, Instant::now()));
        return Ok(Next::After(interval));
    }
    // Only failures of the store delay backups. An unusable customer key has its own alert, and an archived chain is no fault.
    let of_store =
        failures.into_iter().find(|error| matches!(error, BackupError::Archive(ArchiveError::Store { .. })));
    Err(match of_store {
        Some(error) => delays::error("can't store the tenants' keys", error),
        None => JobError::interruption("a chain can't be opened"),
    })
}

/// Copies every missing wrap, and returns the failures. One chain's failure doesn't hold up the other chains.
pub(crate) async fn copy_all(backups: &Arc<Backups>, serving: &Serving) -> Vec<BackupError> {
    let ids: Vec<u64> = match record::read(&serving.engine) {
        Ok(record) => chains(&record).map(|chain| chain.id).collect(),
        Err(error) => return vec![error],
    };
    let mut failures = Vec::new();
    for id in ids.into_iter().rev() {
        failures.extend(copy_into(backups, serving, id).await.err());
    }
    failures
}

async fn copy_into(backups: &Arc<Backups>, serving: &Serving, id: u64) -> Result<()> {
    while serving.engine.system().tenants()?.all().len() > 0 {
        // The lock on the stores keeps the chain from being deleted during the copy. The blocking thread owns
        // the guard, because that thread keeps running if the term ends.
        let turn = backups.leading.turn.clone().lock_owned().await;
        let record = record::latest(serving).await?;
        let tenants = serving.engine.system().tenants()?;
        let backups = backups.clone();
        let is_complete = blocking(move || {
            let _turn = turn;
            let chain = chains(&record).find(|chain| chain.id == id);
            chain.map_or(Ok(true), |chain| copy_some(&backups, &record, chain, &tenants))
        });
        if is_complete.await? {
            break;
        }
    }
    Ok(())
}

/// Copies missing wraps into `chain`, and deletes obsolete wraps. Returns false if [`MAX_LOCK_TIME`] ran out
/// first, so that the caller must call again. Blocks.
fn copy_some(
    backups: &Backups,
    record: &BackupRecord,
    chain: &ChainRecord,
    tenants: &TenantRecords,
) -> Result<bool> {
    let place = backups.place(record, chain)?;
    let mut listing = place.tenant_wraps()?;
    let began = Instant::now();
    // An open chain also gets the first wrap of each new tenant. That wrap shows which customer key the chain
    // needs if the tenant is removed later.
    let is_new = |tenant: &TenantRecord| {
        chain.open.is_some()
            && tenant.key_version > 0
            && !is_gone(tenant)
            && !listing.contains_key(&tenant.id)
    };
    let missing: Vec<_> =
        tenants.all().filter(|(tenant, _)| is_new(tenant) || is_outdated(chain, &listing, tenant)).collect();
    if !missing.is_empty() {
        let opened = open(backups, record, chain)?;
        for (tenant, revision) in missing {
            opened.put_tenant_wrap(tenant, *revision)?;
            if began.elapsed() > MAX_LOCK_TIME {
                return Ok(false);
            }
        }
        listing = place.tenant_wraps()?;
    }
    // Locked wraps stay until their chain expires, and readers prefer the newest.
    for (tenant, _) in tenants.all().filter(|_| chain.lock() == ObjectLock::None) {
        let names = obsolete(&listing, tenant);
        match place.delete_tenant_wraps(names) {
            Err(error) if error.is_outage() => return Err(error.into()),
            // A store that refuses deletions would refuse those of the next call too.
            deleted if !names.is_empty() && began.elapsed() > MAX_LOCK_TIME => return Ok(deleted.is_err()),
            _ => {}
        }
    }
    Ok(true)
}

/// Returns the wraps of `tenant` that no restore needs: the wraps before the current wrap, or all wraps if
/// the tenant is erased.
fn obsolete<'a>(listing: &'a Listing, tenant: &TenantRecord) -> &'a [WrapName] {
    let names = listing.get(&tenant.id).map_or(&[][..], Vec::as_slice);
    match names.iter().position(|name| name.has_wrap_of(tenant)) {
        _ if is_erased(tenant) => names,
        Some(present) => &names[..present],
        None => &[],
    }
}

/// Returns the encrypted chains from which a tenant can be restored, now or once the chain's first backup is
/// complete.
pub(crate) fn chains(record: &BackupRecord) -> impl Iterator<Item = &ChainRecord> {
    record.chains.iter().filter(|chain| {
        let is_deleted = pending_deletions(record).any(|one| one.whole && one.chain == chain.id);
        !is_deleted && !chain.cmk_arn.is_empty() && (chain.open.is_some() || chain.kept_until_ms != 0)
    })
}

/// Whether a restore from `chain` could end up with an older wrap than the current wrap of `tenant`.
pub(crate) fn is_outdated(chain: &ChainRecord, listing: &Listing, tenant: &TenantRecord) -> bool {
    match listing.get(&tenant.id) {
        _ if tenant.wrapped_key.is_empty() => false,
        Some(names) => !names.iter().any(|name| name.has_wrap_of(tenant)),
        None => !chain.has_detached_wraps && (tenant.key_version > 1 || tenant.rewrapped_ms != 0),
    }
}

/// Returns `chain` with its key unwrapped. Unlike [`Backups::chain`], this function also works for a closed
/// chain. Blocks.
pub(crate) fn open(backups: &Backups, record: &BackupRecord, chain: &ChainRecord) -> Result<Chain> {
    if chain.open.is_some() {
        return backups.chain(record, chain.id);
    }
    let place = backups.place(record, chain)?;
    let head = place.head(chain.version)?;
    Ok(Chain::open(place, head, &Cmks { accepts_plain: chain.cmk_arn.is_empty(), ..backups.cmks(record) })?)
}
