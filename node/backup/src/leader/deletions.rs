//! Carries out the deletions in the backup record, including deletions that an earlier leader began.
//!
//! Invariant: a chain stays in the backup record until the store lists none of the chain's objects, and until the ledger knows
//! whether the store keeps deleted objects.

use std::sync::Arc;

use coffer_archive::{ArchiveError, ChainPlace, Deletion};
use coffer_proto::internal::v1::{BackupRecord, DeletionRecord};
use coffer_proto::v1::BackupInfo;
use coffer_replica::Serving;
use coffer_replica::jobs::{Failures, Jobs, Next, Step};

use super::{delays, store_job};
use crate::backups::Backups;
use crate::error::{Result, blocking, refuse};
use crate::ledger::read_settings_of_recorded_store;
use crate::record::{self, drop_empty_stores, edit, pending_deletions, short};

/// The number of shipping intervals between two attempts at a deletion, and between two sweeps of a deleted
/// chain's folder: 30 seconds by default.
const PERIOD: u32 = 3;

/// How long a deletion stays in the backup record after its end. A deleted chain's folder is swept during
/// this time, because a write that was in flight, or its retry, can still create an object there.
const SWEEPING_MS: i64 = 15 * 60 * 1000;

pub(super) fn start(jobs: &Jobs, backups: &Arc<Backups>, serving: &Arc<Serving>) {
    let engine = serving.engine.clone();
    let pending = move || {
        Vec::from_iter(pending_deletions(&record::read(&engine).unwrap_or_default()).map(|one| one.id))
    };
    let mut known = pending();
    let is_any_new = move || {
        let earlier = std::mem::replace(&mut known, pending());
        known.iter().any(|id| !earlier.contains(id))
    };
    let job = store_job(delays::DELETIONS).wake_on_if(serving.engine.system().changes(), is_any_new);
    jobs.start(job, (backups.clone(), serving.clone()), |(backups, serving)| {
        Box::pin(step(backups, serving))
    });
}

async fn step(backups: &Arc<Backups>, serving: &Serving) -> Step {
    let record = Arc::new(record::read(&serving.engine)?);
    let mut failures = Failures::default();
    for deletion in &record.deletions {
        let advanced = advance(backups, serving, &record, deletion).await;
        failures.note(
            advanced.map_err(|error| delays::error(format!("can't delete {}", describe(deletion)), error)),
        );
    }
    failures.then(Next::After(backups.limits.ship_interval * PERIOD))
}

/// Describes what `deletion` deletes, for messages and the audit log. An example is `backup 5 of chain 4`.
pub(crate) fn describe(deletion: &DeletionRecord) -> String {
    let ids = deletion.backups.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    match (deletion.whole, deletion.chain) {
        (true, chain) if ids.is_empty() => format!("chain {chain}"),
        (true, chain) => format!("chain {chain} with its log and its backups ({ids})"),
        (false, chain) => format!("backup {ids} of chain {chain}"),
    }
}

/// Advances one deletion: deletes its objects, records its end, or removes it from the backup record after
/// [`SWEEPING_MS`].
async fn advance(
    backups: &Arc<Backups>,
    serving: &Serving,
    record: &Arc<BackupRecord>,
    deletion: &DeletionRecord,
) -> Result<()> {
    let store = record.stores.iter().find(|store| store.id == deletion.store);
    let has_store = store.is_some();
    let has_ended = deletion.ended_ms != 0;
    // The settings are read before and after the deletion, because its end can remove the store from the backup record.
    if let Some(store) = store.filter(|_| !has_ended) {
        read_settings_of_recorded_store(backups, serving, record, store).await?;
    }
    let mut refusal = None;
    if has_store && (!has_ended || (deletion.whole && deletion.refusal.is_empty())) {
        let backups = backups.clone();
        let record = record.clone();
        let deletion = deletion.clone();
        match blocking(move || carry_out(&backups, &record, deletion)).await {
            // Ignore a failed sweep after the deletion has ended, because an outage of the store has its own
            // alert.
            Err(_) if has_ended => return Ok(()),
            outcome => refusal = outcome?,
        }
    }
    if !has_store || (has_ended && serving.now_ms() - deletion.ended_ms > SWEEPING_MS) {
        let forget = |record: &mut BackupRecord| {
            record.deletions.retain(|one| one.id != deletion.id);
            Ok(())
        };
        edit(serving, forget).await?;
    } else if let Some(store) = store.filter(|_| !has_ended) {
        read_settings_of_recorded_store(backups, serving, record, store).await?;
        let change =
            |record: &mut BackupRecord| Ok(end(record, deletion.id, refusal.as_deref(), serving.now_ms()));
        if edit(serving, change).await?.1 {
            let outcome = if refusal.is_some() { "the store refused to delete" } else { "deleted" };
            backups.audit(format!("{outcome} {}", describe(deletion)));
            backups.leading.survey.notify_one();
            backups.leading.try_keys.notify_one();
            backups.leading.look_for_hidden.send_replace(());
        }
    }
    Ok(())
}

/// Deletes the objects of the `ordered` deletion. Returns the store's reason if the store refuses before any
/// backup is lost, in which case the deletion can still be undone. Blocks.
fn carry_out(backups: &Backups, record: &BackupRecord, ordered: DeletionRecord) -> Result<Option<String>> {
    let cluster = backups.member.identity().cluster_id.clone();
    let place = ChainPlace { store: backups.store(record, ordered.store)?, cluster, id: ordered.chain };
    let deletion = Deletion { backups: ordered.backups, whole: ordered.whole, unshared: ordered.unshared };
    match deletion.run(&place) {
        Err(error @ ArchiveError::Store { action: "delete", transient: false, .. })
            if deletion.is_untouched(&place)? =>
        {
            return Ok(Some(error.to_string()));
        }
        done => done?,
    }
    if deletion.whole && place.store.has_objects(&place.name(""))? {
        return Err(refuse("the store still lists objects of it"));
    }
    Ok(None)
}

/// Records that the deletion `id` is complete, or undoes the deletion if there is a `refusal` from the store.
/// Returns false if the record has no such pending deletion.
fn end(record: &mut BackupRecord, id: u64, refusal: Option<&str>, now_ms: i64) -> bool {
    let found = record.deletions.iter_mut().find(|one| one.id == id && one.ended_ms == 0);
    let Some(deletion) = found else { return false };
    deletion.ended_ms = now_ms;
    deletion.refusal = short(refusal.unwrap_or_default());
    let newest = deletion.newest.take();
    let id_of = |backup: &BackupInfo| backup.id;
    let DeletionRecord { chain: chain_id, whole, kept_until_ms, newest_left, .. } = *deletion;
    if refusal.is_some() {
        if newest.as_ref().map(id_of) > record.newest.as_ref().map(id_of) {
            record.newest = newest;
        }
    } else if whole {
        record.chains.retain(|chain| chain.id != chain_id);
        drop_empty_stores(record);
    } else if record.newest.as_ref().map(id_of) == Some(newest_left) {
        // Shorten the chain's retention only if no backup was stored since the deletion was requested. A
        // newer backup may have to be kept for longer.
        let own = record.chains.iter_mut().filter(|chain| chain.id == chain_id);
        own.for_each(|chain| chain.kept_until_ms = kept_until_ms);
    }
    true
}
