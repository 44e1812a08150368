//! The calls that show the settings and the progress of backups, list the backups in the stores, and ship the log on request.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_proto::internal::v1::{BackupRecord, JobRecord};
use coffer_proto::v1::{
    BackupInfo, BackupJob, BackupStatus, CheckOutcome, ListBackupsRequest, ListBackupsResponse,
};
use coffer_replica::{Deadline, ListPage, ServiceError, Serving};
use tokio::time::timeout_at;

use super::around::around;
use super::delete::locked_until_ms;
use super::{leading, take_turn};
use crate::backups::{Backups, lock};
use crate::checks;
use crate::error::{Result, blocking, refuse};
use crate::leader::schedule::next_backup_ms;
use crate::leader::{delays, deletions};
use crate::record::{self, open_chains, pending_deletions, plain_chains, policy, require_store};

/// How long a listing of the writes around a time waits for the latest writes to be shipped.
const SHIPPING_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a listing waits for the first check of a customer key.
const FIRST_CHECK_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the settings of backups, the running job, and the known problems.
///
/// # Errors
/// This member does not lead.
pub async fn show(backups: &Backups) -> Result<BackupStatus> {
    let serving = leading(backups)?;
    status(backups, &serving, record::latest(&serving).await?)
}

/// Ships the log now.
///
/// # Errors
/// This member does not lead, backups are off, or the store fails.
pub async fn ship_log(backups: &Backups, deadline: &Deadline) -> Result<BackupStatus> {
    require_running(&record::latest(&*leading(backups)?).await?)?;
    backups.ship_now(deadline).await?;
    show(backups).await
}

pub(super) fn require_running(record: &BackupRecord) -> Result<()> {
    require_store(record)?;
    if policy(record).paused { Err(refuse("backups are paused: use `coffer backup resume`")) } else { Ok(()) }
}

pub(super) fn status(backups: &Backups, serving: &Serving, mut record: BackupRecord) -> Result<BackupStatus> {
    let leading = &backups.leading;
    let policy = policy(&record);
    let shipped = *leading.shipped.borrow();
    let mut problems: Vec<_> = delays::all(backups).map(|delay| delay.text).collect();
    problems.extend(Some(record.damage.clone()).filter(|damage| !damage.is_empty()));
    let hidden = lock(&leading.hidden).clone();
    problems.extend(hidden.problem);
    let keys = checks::of_keys(backups, &record);
    let bad = keys.iter().filter(|key| checks::outcome(key) == CheckOutcome::Bad);
    problems.extend(bad.filter_map(checks::key_text));
    let store_check = (!record.stores.is_empty()).then(|| checks::of_stores(backups, &record));
    let store = record.stores.pop().and_then(|store| store.location);
    Ok(BackupStatus {
        next_backup_ms: if store.is_none() || policy.paused { 0 } else { next_backup_ms(&record) },
        store,
        policy: Some(policy.into()),
        job: record
            .job
            .as_ref()
            .map(|job| BackupJob { read_bytes: *lock(&leading.read_bytes), ..public_job(job) }),
        unencrypted_chains: plain_chains(&record).map(|chain| chain.id).collect(),
        deleting_chains: pending_deletions(&record).map(|deletion| deletion.chain).collect(),
        newest: record.newest.map(|newest| checks::with_key(&keys, newest)),
        keys,
        store_check,
        shipped_index: shipped.index,
        shipped_ms: shipped.until_ms,
        tested_job: record.tested_job,
        tested_ms: record.tested_ms,
        test_failure: record.test_failure,
        problems,
        warnings: hidden.warnings.into_iter().chain(untested_text(record.untested_databases)).collect(),
        restores: record.restores.into_iter().filter_map(|restore| restore.job).collect(),
        kept_until_ms: record.chains.iter().map(|chain| chain.kept_until_ms).max().unwrap_or(0),
        former_stores: record.stores.into_iter().filter_map(|store| Some(store.location?.url)).collect(),
        restored_from: serving.engine.system().unaccepted_restore()?.unwrap_or_default(),
    })
}

pub(super) fn public_job(job: &JobRecord) -> BackupJob {
    let JobRecord { id, test, member_id, kept_until_ms, on_demand, .. } = *job;
    BackupJob {
        id,
        test,
        member_id,
        read_bytes: 0,
        kept_until_ms,
        on_demand,
        description: job.description.clone(),
    }
}

/// Lists the backups in the stores, and the ranges of time that can be restored. With `around_ms`, also lists the writes around
/// that time.
///
/// # Errors
/// This member does not lead, or the stores are not listed by `deadline`.
pub async fn list(
    backups: &Arc<Backups>,
    request: ListBackupsRequest,
    deadline: &Deadline,
) -> Result<ListBackupsResponse> {
    let serving = leading(backups)?;
    let mut warnings = Vec::new();
    if request.around_ms != 0 && open_chains(&record::latest(&serving).await?).next().is_some() {
        let shipped = backups.ship_now(&deadline.within(SHIPPING_TIMEOUT)).await;
        warnings.extend(shipped.err().map(|error| format!("the latest writes may be missing: {error}")));
    }
    await_first_key_checks(backups, &serving, &deadline.within(FIRST_CHECK_TIMEOUT)).await?;
    let turn = take_turn(backups, deadline).await?;
    let backups = backups.clone();
    let record = record::latest(&serving).await?;
    let time_left = deadline.left();
    let listing = blocking(move || {
        // The search for archived backups lists every pack, and must leave time for the answer.
        let search_deadline = Instant::now().checked_add(time_left / 2);
        let mut catalog = backups.catalog(&record)?;
        let (around, unlisted) = match request.around_ms {
            0 => Default::default(),
            time_ms => around(&catalog, &backups.cmks(&record), &serving.engine, time_ms),
        };
        drop(turn);
        let hidden = lock(&backups.leading.hidden).clone();
        warnings.extend(unlisted.into_iter().chain(hidden.problem).chain(hidden.warnings));
        warnings.extend(catalog.find_archived_backups(search_deadline));
        let keys = checks::of_keys(&backups, &record);
        warnings.extend(keys.iter().filter_map(checks::key_text));
        let pending = pending_deletions(&record).map(deletions::describe);
        warnings
            .extend(pending.map(|what| format!("the store still has parts of {what}: the deletion goes on")));
        let mut infos: Vec<_> =
            catalog.infos().into_iter().map(|info| checks::with_key(&keys, info)).collect();
        let restorable = catalog.backups().filter(|(listed, backup)| !listed.archived.has_backup(backup.id));
        for ((listed, _), info) in restorable.zip(&mut infos) {
            let chain = record.chains.iter().find(|chain| chain.id == listed.head.id);
            info.locked_until_ms = chain.map_or(0, |chain| locked_until_ms(chain, listed, info.id));
        }
        catalog.chains.retain(|listed| {
            let check = listed.head.cmk().and_then(|cmk| checks::of_key(&keys, &cmk.to_string()));
            check.is_none_or(|check| check.outcome() != CheckOutcome::Bad)
        });
        Ok(ListBackupsResponse {
            backups: page(infos, &request),
            keys,
            ranges: catalog.ranges(),
            problems: catalog.problems.iter().map(ToString::to_string).collect(),
            around,
            warnings,
        })
    });
    // A store that accepts connections and never answers holds each request for longer than a caller waits.
    timeout_at(deadline.at(), listing)
        .await
        .map_err(|_| ServiceError::Deadline("the backup store was listed"))?
}

/// The page of `backups` that `request` asks for; all backups if the request doesn't ask for pages.
fn page(mut backups: Vec<BackupInfo>, request: &ListBackupsRequest) -> Vec<BackupInfo> {
    backups.retain(|backup| backup.id > request.after_id);
    // The catalog is sorted by chain, and `after_id` would skip backups unless the ids ascend.
    backups.sort_by_key(|backup| backup.id);
    let mut page = ListPage::new(request.page_size);
    for backup in backups {
        if !page.push(backup) {
            break;
        }
    }
    page.into_entries()
}

/// Waits until each customer key that backups need has been checked once, or until `deadline`. A key is unchecked just after an
/// election, and after the first backup under that key.
async fn await_first_key_checks(backups: &Backups, serving: &Serving, deadline: &Deadline) -> Result<()> {
    loop {
        let tried = backups.leading.keys_tried.notified();
        let keys = checks::of_keys(backups, &record::read(&serving.engine)?);
        if keys.iter().flat_map(|key| &key.check).all(|check| check.checked_ms != 0) {
            return Ok(());
        }
        backups.leading.try_keys.notify_one();
        if timeout_at(deadline.at(), tried).await.is_err() {
            return Ok(());
        }
    }
}

fn untested_text(databases: u64) -> Option<String> {
    (databases > 0).then(|| {
        format!("the last passed test could not decrypt the databases of locked tenants ({databases}), so their documents are not verified")
    })
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn pages_of_ten_thousand_backups_fit_into_four_mebibytes_and_have_each_backup_once() {
        let backup = |id| BackupInfo {
            id,
            cmk_arn: "k".repeat(512),
            description: "d".repeat(256),
            ..BackupInfo::default()
        };
        let all = Vec::from_iter((1..=10_000).map(backup));
        let size = |backups: &[BackupInfo]| {
            ListBackupsResponse { backups: backups.to_vec(), ..ListBackupsResponse::default() }.encoded_len()
        };
        assert!(size(&all) > 4 << 20);
        assert!(page(all.clone(), &ListBackupsRequest::default()) == all, "without paging the list is whole");

        for (page_size, pages) in [(u32::MAX, 3), (2000, 5)] {
            let mut request = ListBackupsRequest { page_size, ..ListBackupsRequest::default() };
            let mut listed = Vec::new();
            for _ in 0..pages {
                let backups = page(all.iter().rev().cloned().collect(), &request);
                assert!(size(&backups) < 4 << 20);
                request.after_id = backups.last().unwrap().id;
                listed.extend(backups);
            }
            assert!(listed == all);
            assert!(page(all.clone(), &request).is_empty());
        }
    }
}
