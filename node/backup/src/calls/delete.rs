//! Validates and records a request to delete backups. `leader::deletions` then deletes the objects.

use std::sync::Arc;
use std::time::Duration;

use coffer_archive::{Catalog, Deletion, ListedChain, time_text};
use coffer_proto::internal::v1::{BackupRecord, ChainRecord, DeletionRecord};
use coffer_proto::v1::delete_backups_request::Target;
use coffer_proto::v1::{
    BackupInfo, DeleteBackupsRequest, DeleteBackupsResponse, ObjectLock, RestorableRange,
};
use coffer_replica::{Deadline, Serving};
use tokio::time::timeout;

use super::settings::invalid;
use super::{leading, take_turn};
use crate::backups::Backups;
use crate::error::{Result, blocking, refuse};
use crate::leader::{deletions, is_encrypted};
use crate::record::{self, edit, next_id, pending_deletions, plain_chains, policy, require_store};

/// The longest time that [`delete`] waits for the recorded deletions to end, before answering that they are
/// pending.
const TIMEOUT: Duration = Duration::from_secs(20);

/// The most deletions in the backup record. Each deletion takes up to 500 bytes there.
const MAX_DELETIONS: usize = 32;

/// The planned effect of a delete request, based on one listing of the stores.
struct Order {
    deletions: Vec<DeletionRecord>,
    /// The catalog of the stores without the backups that are to be deleted.
    remaining: Catalog,
    /// Whether the latest state can no longer be restored after the deletions.
    loses_latest: bool,
    warnings: Vec<String>,
}

/// Deletes a backup, a chain, or all chains without a key.
///
/// # Errors
/// This member does not lead; the target doesn't exist, is locked or is in use; or the store refuses.
pub async fn delete(
    backups: &Arc<Backups>,
    request: DeleteBackupsRequest,
    deadline: &Deadline,
) -> Result<DeleteBackupsResponse> {
    let serving = leading(backups)?;
    let target = request.target.filter(|target| *target != Target::Unencrypted(false));
    let target = target.ok_or_else(|| invalid("name a backup, a chain, or all that are not encrypted"))?;
    let (order, ids) = loop {
        if let Some(entered) = plan_and_enter(backups, &serving, target, deadline).await? {
            break entered;
        }
    };
    for deletion in &order.deletions {
        backups.audit(format!("ordered the deletion of {}", deletions::describe(deletion)));
    }
    // Wait for at most half of the remaining time, so that the client gets the answer before its deadline.
    drop(timeout(TIMEOUT.min(deadline.left() / 2), wait_ended(&serving, &ids)).await);
    answer(&record::read(&serving.engine)?, &ids, order.warnings)
}

/// Plans the deletion of `target`, and adds the plan to the backup record. Returns the plan and the ids of
/// its deletions, or `None` if a backup was completed meanwhile and the caller must plan again.
async fn plan_and_enter(
    backups: &Arc<Backups>,
    serving: &Arc<Serving>,
    target: Target,
    deadline: &Deadline,
) -> Result<Option<(Order, Vec<u64>)>> {
    let turn = take_turn(backups, deadline).await?;
    let before = record::latest(serving).await?;
    require_store(&before)?;
    if target == Target::Unencrypted(true) {
        check_replaced(&before, is_encrypted(serving)?)?;
    }
    let shared = backups.clone();
    let read = before.clone();
    let (order, _turn) =
        blocking(move || Ok((plan(&read, shared.catalog(&read)?, target, shared.member.now_ms())?, turn)))
            .await?;
    match edit(serving, |record| enter(record, &before, &order, serving.now_ms())).await {
        Err(_) if !deadline.is_over() && has_newer_backup(&record::read(&serving.engine)?, &before) => {
            Ok(None)
        }
        entered => Ok(Some((order, entered?.1))),
    }
}

fn has_newer_backup(record: &BackupRecord, before: &BackupRecord) -> bool {
    record.newest.as_ref().map(|one| one.id) > before.newest.as_ref().map(|one| one.id)
}

/// Refuses to delete the unencrypted backups while encryption is off, or while the first encrypted backup is
/// still to come and backups are not paused. Otherwise the operator could unexpectedly be left without any
/// backup.
fn check_replaced(record: &BackupRecord, is_encrypted: bool) -> Result<()> {
    if !is_encrypted {
        return Err(refuse(
            "encryption is off, so new backups would need no key either: run `coffer encryption enable` first",
        ));
    }
    let has_encrypted = record.newest.as_ref().is_some_and(|newest| !newest.cmk_arn.is_empty());
    if !has_encrypted && !policy(record).paused && plain_chains(record).next().is_some() {
        return Err(refuse(
            "the first encrypted backup is not complete: retry when `coffer backup progress` shows it",
        ));
    }
    Ok(())
}

/// Plans the deletions for `target`, with warnings about their effects. Refuses a chain that is locked or has
/// an unfinished deletion. Blocks.
fn plan(record: &BackupRecord, mut catalog: Catalog, target: Target, now_ms: i64) -> Result<Order> {
    let mut deletions = Vec::new();
    let mut warnings = Vec::new();
    let ranges = catalog.ranges();
    let mut selected = select(record, &catalog, target)?;
    if selected.len() > MAX_DELETIONS {
        warnings
            .push(format!("these are the oldest {MAX_DELETIONS} of {} chains: repeat this", selected.len()));
        selected.truncate(MAX_DELETIONS);
    }
    for (chain, deletion) in selected {
        let Deletion { backups, whole, unshared } = deletion;
        let listed = catalog.chains.iter().find(|listed| listed.head.id == chain.id);
        if pending_deletions(record).any(|pending| pending.chain == chain.id) {
            return Err(refuse(format!(
                "a deletion in chain {} is not finished: `coffer backup progress` shows what it waits for",
                chain.id
            )));
        }
        check_unlocked(chain, listed, &backups, whole, now_ms)?;
        let all = listed.iter().flat_map(|listed| &listed.backups);
        let kept: Vec<_> = all.filter(|backup| !backups.contains(&backup.id)).collect();
        if kept.iter().any(|later| backups.iter().any(|id| later.id > *id)) {
            warnings.push(format!(
                "its data stays in the store while later backups of chain {0} can share it: `coffer backup delete \
                 --chain {0}` deletes them all",
                chain.id
            ));
        }
        let is_among = |newest: &BackupInfo| {
            backups.contains(&newest.id) || (whole && newest.chain == chain.id.to_string())
        };
        deletions.push(DeletionRecord {
            chain: chain.id,
            store: chain.store,
            kept_until_ms: kept.iter().map(|backup| backup.kept_until_ms).max().unwrap_or(0),
            newest: record.newest.clone().filter(is_among),
            backups,
            whole,
            unshared,
            ..DeletionRecord::default()
        });
    }
    for listed in &mut catalog.chains {
        listed.backups.retain(|backup| deletions.iter().all(|one| !one.backups.contains(&backup.id)));
    }
    let left = catalog.ranges();
    let is_left =
        |old: &RestorableRange| left.iter().any(|new| new.from_ms <= old.from_ms && new.to_ms >= old.to_ms);
    if !ranges.iter().all(is_left) {
        warnings.push(
            "some moments can no longer be restored: `coffer backup list` shows those that can".to_owned(),
        );
    }
    let loses_latest = left.last().map(|range| range.to_index) < ranges.last().map(|range| range.to_index);
    Ok(Order { deletions, remaining: catalog, loses_latest, warnings })
}

/// Resolves `target` to the affected chains, each with the part of the chain that is to be deleted.
fn select<'a>(
    record: &'a BackupRecord,
    catalog: &Catalog,
    target: Target,
) -> Result<Vec<(&'a ChainRecord, Deletion)>> {
    let whole = |chain: &'a ChainRecord| {
        let own = catalog.backups().filter(|(listed, _)| listed.head.id == chain.id);
        let backups = own.map(|(_, backup)| backup.id).collect();
        (chain, Deletion { backups, whole: true, unshared: Vec::new() })
    };
    let recorded = |id: u64| {
        let found = record.chains.iter().find(|chain| chain.id == id);
        found.ok_or_else(|| {
            invalid(format!("there is no chain {id}: `coffer backup list --output json` shows them"))
        })
    };
    match target {
        Target::Unencrypted(_) => Ok(plain_chains(record).map(whole).collect()),
        Target::Chain(id) => Ok(vec![whole(recorded(id)?)]),
        Target::BackupId(id) => match catalog.backups().find(|(_, backup)| backup.id == id) {
            Some((listed, _)) => Ok(vec![(recorded(listed.head.id)?, listed.deletion_of(id)?)]),
            None if record.job.as_ref().is_some_and(|job| job.id == id && !job.test) => {
                Err(refuse(format!("backup {id} is running: retry when it is done")))
            }
            None => Err(match catalog.problems.iter().chain(&catalog.archived).next() {
                Some(problem) => {
                    refuse(format!("backup {id} is not among those that can be listed: {problem}"))
                }
                None => invalid(format!("there is no backup {id}: `coffer backup list` shows them")),
            }),
        },
    }
}

/// Returns until when the object lock that `chain` was created with protects the backup `id`; 0 if the chain
/// has no lock. Locks that were set in any other way are known only to the store.
pub(super) fn locked_until_ms(chain: &ChainRecord, listed: &ListedChain, id: u64) -> i64 {
    // Deleting the only backup of a chain also deletes the chain's head and keys, so their lock applies.
    let is_increment = listed.backups.len() > 1 && listed.backups.iter().any(|one| one.id == id && !one.full);
    match chain.lock() {
        ObjectLock::None => 0,
        _ if is_increment => listed.head.rest_until_ms,
        _ => listed.head.first_until_ms,
    }
}

fn check_unlocked(
    chain: &ChainRecord,
    listed: Option<&ListedChain>,
    backups: &[u64],
    whole: bool,
    now_ms: i64,
) -> Result<()> {
    let until_ms = match (listed, backups) {
        _ if chain.lock() == ObjectLock::None => 0,
        (Some(listed), [id]) if !whole => locked_until_ms(chain, listed, *id),
        (Some(listed), _) => listed.head.first_until_ms,
        (None, _) => {
            return Err(refuse(format!(
                "chain {} is locked, and the store doesn't show until when",
                chain.id
            )));
        }
    };
    if until_ms > now_ms {
        let id = chain.id;
        let until = time_text(until_ms);
        return Err(refuse(format!("chain {id} is locked in the store until {until}: retry after that")));
    }
    Ok(())
}

/// Adds the deletions of `order` to `record`, and returns their ids. `before` is the record that the plan was
/// based on. Refuses if the newest backup has changed since, or if a running restore or backup may need the
/// objects.
fn enter(record: &mut BackupRecord, before: &BackupRecord, order: &Order, now_ms: i64) -> Result<Vec<u64>> {
    if order.deletions.is_empty() {
        return Ok(Vec::new());
    }
    if record.newest.as_ref().map(|one| one.id) != before.newest.as_ref().map(|one| one.id) {
        return Err(refuse("a backup was completed meanwhile: retry"));
    }
    let mut restores = record.restores.iter().flat_map(|restore| &restore.job);
    if let Some(running) = restores.find(|job| job.finished_ms == 0) {
        return Err(refuse(format!("restore {} is running: retry when it is done", running.id)));
    }
    let mut ids = Vec::new();
    for deletion in &order.deletions {
        // A running incremental backup refers to the previous backup of its chain, which must not disappear.
        if let Some(job) = record.job.as_ref().filter(|job| !job.test && job.chain == deletion.chain) {
            return Err(refuse(format!("backup {} is running: retry when it is done", job.id)));
        }
        let last_kept = order.remaining.backups().rfind(|(listed, _)| listed.head.id == deletion.chain);
        let last_kept = last_kept.map(|(_, backup)| backup.id);
        let found = record.chains.iter_mut().find(|chain| chain.id == deletion.chain);
        if let Some(chain) = found.filter(|chain| chain.open.is_some()) {
            let is_known = |id| Some(id) <= last_kept || deletion.backups.contains(&id);
            let last = chain.open.as_ref().map_or(0, |open| open.last_backup);
            if !deletion.whole && !is_known(last) {
                return Err(refuse(format!("the store doesn't list backup {last} yet: retry")));
            }
            chain.open.take_if(|_| deletion.whole);
            chain.open.iter_mut().zip(last_kept).for_each(|(open, id)| open.last_backup = id);
        }
        ids.push(next_id(record, now_ms));
    }
    if order.deletions.iter().any(|deletion| deletion.newest.is_some()) {
        record.newest = order.remaining.infos().pop();
        // Cancel a running restore test, which would report the deleted backup as damaged.
        record.job.take_if(|job| job.test);
    }
    if order.loses_latest {
        record.scheduled_ms = 0;
    }
    let newest_left = record.newest.as_ref().map_or(0, |newest| newest.id);
    for (deletion, id) in order.deletions.iter().zip(&ids) {
        record.deletions.push(DeletionRecord { id: *id, newest_left, ..deletion.clone() });
    }
    while record.deletions.len() > MAX_DELETIONS {
        let Some(oldest) = record.deletions.iter().position(|one| one.ended_ms != 0) else {
            return Err(refuse("too many deletions are not finished: see `coffer backup progress`"));
        };
        record.deletions.remove(oldest);
    }
    Ok(ids)
}

async fn wait_ended(serving: &Serving, ids: &[u64]) -> Result<()> {
    let mut changes = serving.engine.system().changes();
    loop {
        changes.mark_unchanged();
        let is_pending = pending_deletions(&record::read(&serving.engine)?).any(|one| ids.contains(&one.id));
        if !is_pending || changes.changed().await.is_err() {
            return Ok(());
        }
    }
}

fn answer(record: &BackupRecord, ids: &[u64], warnings: Vec<String>) -> Result<DeleteBackupsResponse> {
    let own = record.deletions.iter().filter(|one| ids.contains(&one.id));
    let (accepted, refused): (Vec<_>, Vec<_>) = own.partition(|one| one.refusal.is_empty());
    if let Some(first) = refused.first() {
        let others = match accepted.len() {
            0 => String::new(),
            count => format!("; it has not refused {count} of the {} chains", ids.len()),
        };
        return Err(refuse(format!(
            "the store refuses to delete {}: {}{others}. Wait until its lock ends, or allow the members to delete",
            deletions::describe(first),
            first.refusal
        )));
    }
    Ok(DeleteBackupsResponse {
        backups: accepted.iter().flat_map(|one| one.backups.clone()).collect(),
        chains: accepted.iter().filter(|one| one.whole).map(|one| one.chain).collect(),
        pending: accepted.iter().any(|one| one.ended_ms == 0),
        warnings,
    })
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::{JobRecord, OpenChain, RestoreRecord};
    use coffer_proto::v1::RestoreJob;

    use super::*;

    /// Returns a record whose only chain is open and has the newest backup, and a plan that deletes that
    /// chain.
    fn newest_goes() -> (BackupRecord, Order) {
        let newest = Some(BackupInfo { id: 8, chain: "7".to_owned(), ..BackupInfo::default() });
        let open = Some(OpenChain { backups: 1, last_backup: 8, ..OpenChain::default() });
        let chains = vec![ChainRecord { id: 7, open, ..ChainRecord::default() }];
        let record = BackupRecord { chains, newest: newest.clone(), ..BackupRecord::default() };
        let deletion =
            DeletionRecord { chain: 7, backups: vec![8], whole: true, newest, ..Default::default() };
        let remaining = Catalog::default();
        (record, Order { deletions: vec![deletion], remaining, loses_latest: true, warnings: Vec::new() })
    }

    #[test]
    fn what_is_in_use_or_was_overtaken_is_not_deleted() {
        let (before, order) = newest_goes();
        let restores = vec![RestoreRecord { job: Some(RestoreJob::default()), term: 1 }];
        let job = Some(JobRecord { id: 9, chain: 7, ..JobRecord::default() });
        let newest = Some(BackupInfo { id: 9, ..BackupInfo::default() });
        for (mut record, why) in [
            (BackupRecord { restores, ..before.clone() }, "restore 0 is running"),
            (BackupRecord { job, ..before.clone() }, "backup 9 is running"),
            (BackupRecord { newest, ..before.clone() }, "completed meanwhile"),
        ] {
            assert!(enter(&mut record, &before, &order, 1).unwrap_err().to_string().contains(why), "{why}");
        }
    }

    #[test]
    fn a_test_gives_way_and_a_backup_in_another_chain_goes_on() {
        let (before, order) = newest_goes();
        for (test, chain) in [(true, 0), (false, 9)] {
            let job = Some(JobRecord { test, chain, ..JobRecord::default() });
            let mut record = BackupRecord { job, ..before.clone() };
            enter(&mut record, &before, &order, 1).unwrap();
            assert_eq!(record.job.is_none(), test);
            assert!(record.newest.is_none() && record.chains[0].open.is_none());
        }
    }
}
