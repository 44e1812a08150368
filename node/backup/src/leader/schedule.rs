//! The backup schedule, as pure functions on the backup record: which job is due, and what follows from a
//! job's outcome.

use coffer_archive::time_text;
use coffer_keys::rotation::plan::is_same_key;
use coffer_proto::internal::v1::{BackupRecord, ChainRecord, JobRecord, OpenChain};
use coffer_proto::v1::{BackupInfo, ObjectLock};
use coffer_replica::set_time::MAX_CORRECTION_MS;

use crate::policy::{DAY_MS, HOUR_MS, MAX_CHAIN_BACKUPS, WEEK_MS};
use crate::record::{next_id, open_chains, policy, short};

/// The inputs of a scheduling decision other than the backup record.
#[derive(Clone, Copy)]
pub(crate) struct Moment<'a> {
    pub(crate) now_ms: i64,
    /// The customer key of new backups; empty if encryption is off.
    pub(crate) cmk: &'a str,
}

/// Returns the newest open chain, if that chain can take another backup under the customer key `cmk`.
pub(crate) fn current<'a>(record: &'a BackupRecord, cmk: &str) -> Option<(&'a ChainRecord, &'a OpenChain)> {
    let newest = open_chains(record).next_back();
    newest.filter(|(chain, open)| is_same_key(&chain.cmk_arn, cmk) && !open.damaged && open.log_through == 0)
}

/// Returns the object lock mode of the current store, which applies to new objects.
pub(crate) fn store_lock(record: &BackupRecord) -> ObjectLock {
    record
        .stores
        .last()
        .and_then(|store| store.location.as_ref())
        .map_or(ObjectLock::None, |store| store.lock())
}

/// Makes the next backup start a new chain. `chain` keeps receiving the log until then, unless `chain` has no
/// backup and is closed at once.
pub(crate) fn end_increments(chain: &mut ChainRecord) {
    chain.open.take_if(|open| open.backups == 0);
    chain.open.iter_mut().for_each(|open| open.damaged = true);
}

/// Closes the chains that must receive no more log, and creates the backup job or restore test that is due.
pub(crate) fn advance(record: &mut BackupRecord, Moment { now_ms, cmk }: Moment<'_>) {
    let (Some(store), policy) = (record.stores.last().map(|store| store.id), policy(record)) else { return };
    bring_back_from_future(record, now_ms);
    let lock = store_lock(record);
    for chain in &mut record.chains {
        // A changed lock mode needs a new chain: incremental backups and the log are only as safe as the
        // head, the keys and the full backup that they depend on.
        if chain.lock() != lock {
            end_increments(chain);
        }
        let is_unused = chain.open.as_ref().is_some_and(|open| open.backups == 0);
        let is_outdated = !is_same_key(&chain.cmk_arn, cmk) && (is_unused || chain.cmk_arn.is_empty());
        if policy.paused || chain.store != store || is_outdated {
            chain.open = None;
        }
    }
    let current = current(record, cmk).map(|(chain, open)| (chain.id, open.backups));
    let lacks_backup = current.is_none_or(|(_, backups)| backups == 0);
    record.job.take_if(|job| policy.paused || (job.test && lacks_backup));
    if let Some(job) = &mut record.job {
        if job.chain != 0 && current.is_none_or(|(id, _)| id != job.chain) {
            (job.chain, job.member_id) = (0, 0);
        }
    } else if !policy.paused && (lacks_backup || now_ms >= next_backup_ms(record)) {
        let full = is_weekly_due(record, now_ms);
        record.scheduled_ms = now_ms;
        let id = next_id(record, now_ms);
        let kept_until_ms = now_ms + policy.keep_ms;
        record.job = Some(JobRecord { id, full, kept_until_ms, ..JobRecord::default() });
    } else if !policy.paused && now_ms >= record.next_test_ms {
        record.job = Some(JobRecord { id: next_id(record, now_ms), test: true, ..JobRecord::default() });
    }
    // Put an incremental backup into the current chain if there is room. Any other backup job waits for a new
    // chain.
    if let Some((job, (id, backups))) =
        record.job.as_mut().filter(|job| !job.test && job.chain == 0).zip(current)
        && !job.full
        && backups < MAX_CHAIN_BACKUPS
    {
        job.chain = id;
    }
}

/// Repairs a schedule that was written by a clock far ahead, which would otherwise order no backup and no test until that time has come.
/// The next backup is due at once, and starts a new chain, because the present chain can have entries that are dated in the future.
fn bring_back_from_future(record: &mut BackupRecord, now_ms: i64) {
    let is_future = |time_ms: i64| time_ms > now_ms.saturating_add(MAX_CORRECTION_MS);
    if is_future(record.scheduled_ms) {
        record.scheduled_ms = 0;
        record.chains.iter_mut().for_each(end_increments);
    }
    for time_ms in
        [&mut record.weekly_ms, &mut record.monthly_ms].into_iter().filter(|time_ms| is_future(**time_ms))
    {
        *time_ms = 0;
    }
    if is_future(record.next_test_ms.saturating_sub(WEEK_MS)) {
        record.next_test_ms = now_ms + HOUR_MS;
    }
}

pub(crate) fn next_backup_ms(record: &BackupRecord) -> i64 {
    record.scheduled_ms.saturating_add(policy(record).every_ms)
}

/// Whether the weekly full backup is due. The backup is due an hour early, because daily backups that each
/// start a little later would otherwise stretch the week to eight days.
fn is_weekly_due(record: &BackupRecord, now_ms: i64) -> bool {
    now_ms - record.weekly_ms >= WEEK_MS - HOUR_MS
}

/// Sets the retention for the job that starts a new chain. A scheduled job becomes the weekly or monthly
/// backup if that backup is due. Returns until when the chain's first backup is kept, and until when the
/// chain's other objects may be needed.
pub(super) fn date_chain(record: &mut BackupRecord, now_ms: i64) -> (i64, i64) {
    let policy = policy(record);
    let mut keep_ms = 0;
    let is_scheduled = record.job.as_ref().is_some_and(|job| !job.on_demand);
    if is_scheduled && is_weekly_due(record, now_ms) {
        (record.weekly_ms, keep_ms) = (now_ms, policy.weekly_ms);
    }
    // The first seven characters of an RFC 3339 time are the year and the month.
    if is_scheduled && time_text(record.monthly_ms).get(..7) != time_text(now_ms).get(..7) {
        (record.monthly_ms, keep_ms) = (now_ms, keep_ms.max(policy.monthly_ms));
    }
    let first_until_ms = record.job.as_mut().map_or(0, |job| {
        job.kept_until_ms = job.kept_until_ms.max(now_ms + keep_ms);
        job.kept_until_ms
    });
    // A chain receives backups for a week, and then the log until the next chain has its first backup.
    (first_until_ms, now_ms + WEEK_MS + policy.every_ms + policy.keep_ms.max(policy.window_ms))
}

/// Records that the current job has stored `backup`. Older open chains still receive the log up to the index
/// `log_through`, so that no moment between two chains is unrestorable.
pub(super) fn stored(record: &mut BackupRecord, backup: &BackupInfo, log_through: u64) {
    let Some(job) = record.job.take() else { return };
    for chain in &mut record.chains {
        let Some(open) = &mut chain.open else { continue };
        if chain.id == job.chain {
            (open.backups, open.last_backup) = (open.backups + 1, backup.id);
            chain.kept_until_ms = chain.kept_until_ms.max(backup.kept_until_ms);
        } else if open.log_through == 0 {
            open.log_through = log_through;
        }
    }
    if record.gap_from_ms != 0 && record.gap_until_ms == 0 {
        record.gap_until_ms = backup.time_ms;
    }
    record.newest = Some(backup.clone());
}

/// Records the outcome of the current job, which is a restore test, and schedules the next test.
pub(super) fn tested(record: &mut BackupRecord, failure: Option<&str>, now_ms: i64) {
    let Some(job) = record.job.take() else { return };
    (record.tested_job, record.tested_ms, record.test_failure) =
        (job.id, now_ms, short(failure.unwrap_or_default()));
    record.next_test_ms = now_ms + if failure.is_some() { DAY_MS } else { WEEK_MS };
    if let (None, Some(newest)) = (failure, &mut record.newest) {
        newest.tested = true;
        record.damage.clear();
    }
}

/// Records that the chain of the newest backup is damaged. The next backup then starts a new chain, and a
/// restore test follows within a day.
pub(super) fn damaged(record: &mut BackupRecord, what: &str, now_ms: i64) {
    let newest = record.newest.as_ref().map(|backup| backup.chain.clone());
    for chain in record.chains.iter_mut().filter(|chain| Some(chain.id.to_string()) == newest) {
        chain.open.iter_mut().for_each(|open| open.damaged = true);
    }
    record.damage = short(what);
    record.next_test_ms = record.next_test_ms.min(now_ms + DAY_MS);
}

/// Closes the chain `id`, so that the chain receives no more log. `lost_after_ms` is set if no member has the
/// entries after that time, and the resulting gap is then recorded.
pub(super) fn close(record: &mut BackupRecord, id: u64, lost_after_ms: Option<i64>) {
    let open = record.chains.iter_mut().find(|chain| chain.id == id).and_then(|chain| chain.open.take());
    let Some((open, from_ms)) = open.zip(lost_after_ms).filter(|(open, _)| open.backups > 0) else { return };
    let newest_ms = record.newest.as_ref().map_or(0, |backup| backup.time_ms);
    (record.gap_from_ms, record.gap_until_ms) = match open.log_through {
        0 => (from_ms.max(newest_ms), 0),
        // A newer chain already has a backup, so the gap ends at the newest backup.
        _ if from_ms < newest_ms => (from_ms, newest_ms),
        _ => return,
    };
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::StoreRecord;
    use coffer_proto::v1::{BackupPolicy, BackupStore};

    use super::*;

    const KEY: &str = "arn:aws:kms:eu-central-1:111122223333:key/mrk-0123456789abcdef0123456789abcdef";
    const NEW_YEAR_MS: i64 = 1_798_761_600_000;

    fn set_up() -> BackupRecord {
        BackupRecord {
            stores: vec![StoreRecord::default()],
            next_test_ms: i64::MAX,
            ..BackupRecord::default()
        }
    }

    /// Runs the job that is due, like a leader whose workers succeed at once. Returns whether the backup is
    /// full, and for how many days the backup is kept.
    fn run(record: &mut BackupRecord, now_ms: i64, cmk: &str) -> Option<(bool, i64)> {
        // `set_up` turns restore tests off with a time in the far future, which `advance` resets as the trace
        // of a wrong clock.
        let has_no_tests = record.next_test_ms == i64::MAX;
        advance(record, Moment { now_ms, cmk });
        if has_no_tests {
            record.next_test_ms = i64::MAX;
        }
        let full = record.job.as_ref()?.chain == 0;
        if full {
            date_chain(record, now_ms);
            let id = next_id(record, now_ms);
            let open = Some(OpenChain::default());
            let lock = store_lock(record).into();
            record.chains.push(ChainRecord {
                id,
                cmk_arn: cmk.to_owned(),
                open,
                lock,
                ..ChainRecord::default()
            });
            record.job.as_mut()?.chain = id;
        }
        let JobRecord { id, kept_until_ms, chain, .. } = record.job.clone()?;
        let backup = BackupInfo {
            id,
            kept_until_ms,
            time_ms: now_ms,
            chain: chain.to_string(),
            ..BackupInfo::default()
        };
        stored(record, &backup, 7);
        Some((full, (kept_until_ms - now_ms) / DAY_MS))
    }

    #[test]
    fn a_year_has_daily_weekly_and_monthly_backups() {
        let mut record = set_up();
        let taken: Vec<_> =
            (0..364 * 24).filter_map(|hour| run(&mut record, NEW_YEAR_MS + hour * HOUR_MS, KEY)).collect();
        let count = |kind| taken.iter().filter(|taken| **taken == kind).count();
        assert_eq!(
            [count((false, 7)), count((true, 35)), count((true, 365)), taken.len()],
            [312, 40, 12, 364]
        );
    }

    #[test]
    fn another_key_starts_a_chain_at_once_and_a_replica_does_not() {
        let mut record = set_up();
        run(&mut record, NEW_YEAR_MS, KEY);
        assert_eq!(run(&mut record, NEW_YEAR_MS + 1, &KEY.replace("eu-central-1", "eu-west-1")), None);
        assert_eq!(run(&mut record, NEW_YEAR_MS + 2, &KEY.replace("mrk-0", "mrk-f")), Some((true, 7)));
        let through: Vec<_> = open_chains(&record).map(|(_, open)| open.log_through).collect();
        assert_eq!(through, [7, 0], "the old chain gets the log up to the new backup");
    }

    #[test]
    fn no_log_goes_to_a_plain_chain_once_encryption_is_ordered() {
        let mut record = set_up();
        run(&mut record, NEW_YEAR_MS, "");
        advance(&mut record, Moment { now_ms: NEW_YEAR_MS + 1, cmk: KEY });
        assert_eq!((open_chains(&record).count(), record.job.map(|job| job.chain)), (0, Some(0)));
    }

    #[test]
    fn damage_and_gaps_are_followed_by_a_full_backup() {
        let mut record = set_up();
        run(&mut record, NEW_YEAR_MS, KEY);
        damaged(&mut record, "a pack is missing", NEW_YEAR_MS);
        assert_eq!(run(&mut record, NEW_YEAR_MS + 1, KEY), Some((true, 7)));
        let id = record.chains[1].id;
        close(&mut record, id, Some(NEW_YEAR_MS + 5));
        assert_eq!(run(&mut record, NEW_YEAR_MS + 9, KEY), Some((true, 7)));
        assert_eq!((record.gap_from_ms - NEW_YEAR_MS, record.gap_until_ms - NEW_YEAR_MS), (5, 9));
    }

    #[test]
    fn each_change_of_the_lock_starts_a_chain_even_if_it_is_undone() {
        let mut record = set_up();
        let mut now_ms = NEW_YEAR_MS;
        run(&mut record, now_ms, KEY);
        use ObjectLock::{Compliance, Governance};
        for locks in [&[Governance][..], &[Compliance], &[ObjectLock::None, Compliance]] {
            now_ms += 1;
            for lock in locks {
                record.stores[0].location =
                    Some(BackupStore { lock: (*lock).into(), ..BackupStore::default() });
                advance(&mut record, Moment { now_ms, cmk: KEY });
            }
            assert_eq!(run(&mut record, now_ms, KEY), Some((true, 7)), "{locks:?}");
            assert_eq!(run(&mut record, now_ms, KEY), None);
        }
    }

    #[test]
    fn a_pause_closes_all_chains() {
        let mut record = set_up();
        run(&mut record, NEW_YEAR_MS, KEY);
        record.policy = Some(BackupPolicy { paused: Some(true), ..BackupPolicy::default() });
        assert_eq!((run(&mut record, NEW_YEAR_MS + WEEK_MS, KEY), open_chains(&record).count()), (None, 0));
    }

    #[test]
    fn a_schedule_from_a_clock_that_was_ahead_goes_on_with_a_new_chain() {
        let mut record = set_up();
        run(&mut record, NEW_YEAR_MS + 365 * DAY_MS, KEY);
        record.next_test_ms = NEW_YEAR_MS + 366 * DAY_MS;
        assert_eq!(run(&mut record, NEW_YEAR_MS, KEY).map(|(full, _)| full), Some(true));
        assert_eq!(record.next_test_ms, NEW_YEAR_MS + HOUR_MS);
        assert_eq!(run(&mut record, NEW_YEAR_MS + 1, KEY), None);
    }
}
