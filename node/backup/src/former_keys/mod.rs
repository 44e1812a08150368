//! Destroys what lets somebody read a tenant's backups without the tenant's present key: former wraps, the keys from before a conversion,
//! and after an erasure all keys.
//!
//! Invariants:
//! - A store counts as clean only if every chain in the store that has keys was opened, and no running work can store a former key again.
//! - A sweep that was denied a listing of versions verifies nothing, because delete markers can hide whole chains.
//! - A store's settings for deleted objects are in the ledger before a sweep deletes anything, and are read again afterwards. So a change of
//!   the settings around the deletion can't shorten the wait for a soft delete.
//! - A predecessor's backups are changed only after an operator has attested all of the predecessor's members. A replica set that was
//!   restored as a test must not destroy the backups of the original.

mod chain;
mod sweep;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_archive::ArchiveError;
use coffer_proto::internal::v1::{BackupRecord, ChainRecord, ObstacleKind, PlaceRecord, TenantRecord};
use coffer_replica::{Deadline, Serving};

use self::sweep::Sweep;
use crate::backups::Backups;
use crate::error::{BackupError, Result, blocking, refuse};
use crate::leader::MAX_LOCK_TIME;
use crate::leader::schedule::end_increments;
use crate::ledger::{Ledger, read_settings_of_stores_in_use, read_store_settings};
use crate::policy::DAY_MS;
use crate::record::{self, RAFT_LIMIT, edit, open_chains, short};

/// Conversions start no more full backups once this many have begun within a day.
const FULL_BACKUPS_PER_DAY: usize = 3;

/// How long [`try_shipping_log`] waits for the store.
const SHIPPING_LIMIT: Duration = Duration::from_secs(2);

/// Why a store still has former keys of a tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Obstacle {
    /// The reason, for the operator.
    pub problem: String,
    /// The time until which the former keys can't be deleted, in milliseconds since 1970; 0 if the next
    /// attempt may succeed.
    pub locked_until_ms: i64,
    /// What a receipt says about the obstacle.
    pub kind: ObstacleKind,
}

/// The result of a sweep of one store for one tenant.
#[derive(Clone, Debug, Default)]
pub struct SweptStore {
    /// The id of the store's place in the ledger.
    pub place_id: String,
    /// `None` if the cleanup's step is complete in the store.
    pub obstacle: Option<Obstacle>,
    /// Whether the sweep has deleted objects of the tenant, or tried to. A period of soft delete then begins again.
    pub has_deleted: bool,
    /// The store's settings for deleted objects that could not be read, for the operator; empty if all were read.
    pub unreadable_settings: String,
}

/// The results of a sweep, by the ids of the tenants.
pub type Outcomes = HashMap<u64, Vec<SweptStore>>;

impl SweptStore {
    /// Adds a reading of the store's settings for deleted objects. Without the settings, the store can't count as clean.
    fn add_settings(&mut self, reading: &Result<String>) {
        match reading {
            Ok(unreadable) if unreadable.is_empty() => {}
            Ok(unreadable) => self.unreadable_settings.clone_from(unreadable),
            Err(error) => _ = self.obstacle.get_or_insert_with(|| Obstacle::of(error)),
        }
    }
}

impl Obstacle {
    /// Creates an obstacle without a lock time, so the next attempt may succeed.
    pub fn of(problem: impl ToString) -> Self {
        Self { problem: short(&problem.to_string()), ..Self::default() }
    }

    /// Creates the obstacle for `error`. The problem's text begins with `subject`.
    fn of_error(subject: &str, error: &BackupError) -> Self {
        let is_archived = matches!(error, BackupError::Archive(ArchiveError::Archived(_)));
        let kind = if is_archived { ObstacleKind::Archived } else { ObstacleKind::Unspecified };
        Self { kind, ..Self::of(format!("{subject}{error}")) }
    }

    /// Merges `obstacles` into a single obstacle with the end of the longest lock. The reported problem is
    /// preferably not a lock, because an operator can act on other problems.
    pub fn worst(obstacles: impl IntoIterator<Item = Self>) -> Option<Self> {
        let obstacles = Vec::from_iter(obstacles);
        let locked_until_ms = obstacles.iter().map(|obstacle| obstacle.locked_until_ms).max()?;
        let named = obstacles
            .into_iter()
            .max_by_key(|obstacle| (obstacle.locked_until_ms == 0, obstacle.locked_until_ms))?;
        Some(Self { locked_until_ms, ..named })
    }
}

/// Returns the last id that was allocated in the backup record. No existing backup or chain has a higher id.
///
/// # Errors
/// The record of the backups is unreadable.
pub fn last_backup_id(serving: &Serving) -> Result<u64> {
    Ok(record::read(&serving.engine)?.last_id)
}

/// Returns when the oldest recorded chain of backups began; `None` if there is no chain.
///
/// # Errors
/// The record of the backups is unreadable.
pub fn oldest_chain_ms(serving: &Serving) -> Result<Option<i64>> {
    Ok(record::read(&serving.engine)?.chains.iter().map(|chain| chain.id.cast_signed()).min())
}

/// Ships the log now, so that a restore of the whole replica set learns of the last change. A store that fails is not reported here,
/// because the leader keeps shipping, and the shipping task raises an alert.
pub async fn try_shipping_log(backups: &Backups, serving: &Serving) {
    if record::read(&serving.engine).is_ok_and(|record| open_chains(&record).next().is_some()) {
        drop(backups.ship_now(&Deadline::after(SHIPPING_LIMIT)).await);
    }
}

/// Does the next step for `tenants` in all stores that the replica set uses. Each tenant comes with the revision of the tenant's record.
///
/// For a tenant with a conversion secret, the step stores the keys of the converted databases under that secret. Otherwise the step
/// destroys the former keys.
///
/// # Errors
/// This member doesn't lead, or the log can't be shipped.
pub async fn sweep_stores_in_use(
    backups: &Arc<Backups>,
    serving: &Serving,
    ledger: &Ledger,
    tenants: Vec<(TenantRecord, u64)>,
) -> Result<Outcomes> {
    // Entries that are not shipped yet may have former keys.
    if open_chains(&record::latest(serving).await?).next().is_some() {
        backups.ship_now(&Deadline::after(RAFT_LIMIT)).await?;
    }
    let last_chain =
        tenants.iter().filter_map(|(tenant, _)| tenant.conversion_secret.as_ref()?.last_chain).max();
    if let Some(last_chain) = last_chain {
        edit(serving, |record| {
            begin_new_chain(record, last_chain, serving.now_ms());
            Ok(())
        })
        .await?;
    }
    let settings_before = read_settings_of_stores_in_use(backups, serving).await?;
    let mut outcomes = Outcomes::new();
    let mut waiting = VecDeque::from(tenants);
    while !waiting.is_empty() {
        // The lock on the stores keeps chains from being deleted or rewrapped during the sweep, and is released after some tenants. The
        // blocking thread owns the guard, because that thread keeps running if the term ends.
        let turn = backups.leading.turn.clone().lock_owned().await;
        let record = record::latest(serving).await?;
        let backups = backups.clone();
        let live = serving.engine.clone();
        let ledger = ledger.clone();
        (outcomes, waiting) = blocking(move || {
            let _turn = turn;
            let sweep = Sweep::of_stores_in_use(&backups, &live, &record, &ledger);
            let began = Instant::now();
            while let Some(tenant) = waiting.pop_front() {
                outcomes.insert(tenant.0.id, sweep.run(&tenant));
                if began.elapsed() > MAX_LOCK_TIME {
                    break;
                }
            }
            Ok((outcomes, waiting))
        })
        .await?;
    }
    let settings_after = read_settings_of_stores_in_use(backups, serving).await?;
    let store_was_changed = || Err(refuse("the backup store was changed during the sweep"));
    for swept in outcomes.values_mut().flatten() {
        for settings in [&settings_before, &settings_after] {
            swept.add_settings(settings.get(&swept.place_id).unwrap_or(&store_was_changed()));
        }
    }
    Ok(outcomes)
}

/// Does the next cleanup step for `tenants` in one store that the replica set has forgotten, or that has the
/// backups of a predecessor. [`sweep_stores_in_use`] describes the step.
///
/// # Errors
/// This member doesn't lead.
pub async fn sweep_former_store(
    backups: &Arc<Backups>,
    serving: &Serving,
    ledger: &Ledger,
    place: &PlaceRecord,
    tenants: Vec<(TenantRecord, u64)>,
) -> Result<Outcomes> {
    let record = record::latest(serving).await?;
    let store = backups.new_store(&place.store.clone().unwrap_or_default())?.for_one_pass();
    let settings_before = read_store_settings(backups, serving, &place.id, store.clone()).await;
    let mut outcomes: Outcomes = blocking({
        let backups = backups.clone();
        let live = serving.engine.clone();
        let ledger = ledger.clone();
        let place = place.clone();
        let store = store.clone();
        move || {
            let sweep = Sweep::of_former_store(&backups, &live, &record, &ledger, &place, store);
            Ok(tenants.iter().map(|tenant| (tenant.0.id, sweep.run(tenant))).collect())
        }
    })
    .await?;
    let settings_after = read_store_settings(backups, serving, &place.id, store).await;
    for swept in outcomes.values_mut().flatten() {
        swept.add_settings(&settings_before);
        swept.add_settings(&settings_after);
        if let Some(obstacle) = swept.obstacle.as_mut().filter(|_| !swept.unreadable_settings.is_empty()) {
            obstacle.problem = short(&format!(
                "{}. Before you attest, check that the storage service keeps no deleted objects, because members can't read {}",
                obstacle.problem, swept.unreadable_settings
            ));
        }
    }
    Ok(outcomes)
}

/// Ends the open chains up to `last_chain`, because a chain's keys can be put under a tenant's key only when nothing more is written there.
fn begin_new_chain(record: &mut BackupRecord, last_chain: u64, now_ms: i64) {
    let recent = record.chains.iter().filter(|chain| chain.id.cast_signed() > now_ms - DAY_MS).count();
    // A chain without a backup is about to get its first backup, and ending the chain would abort that backup.
    let has_backup = |chain: &ChainRecord| chain.open.as_ref().is_some_and(|open| open.backups > 0);
    if recent < FULL_BACKUPS_PER_DAY && record.job.is_none() {
        record
            .chains
            .iter_mut()
            .filter(|chain| chain.id <= last_chain && has_backup(chain))
            .for_each(end_increments);
    }
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::OpenChain;

    use super::*;

    #[test]
    fn conversions_start_only_a_few_full_backups_a_day() {
        let ends_chain = |now_ms| {
            let chain = |id| ChainRecord {
                id,
                open: (id == 3).then(|| OpenChain { backups: 1, ..OpenChain::default() }),
                ..ChainRecord::default()
            };
            let mut record =
                BackupRecord { chains: vec![chain(1), chain(2), chain(3)], ..BackupRecord::default() };
            begin_new_chain(&mut record, 3, now_ms);
            record.chains[2].open.as_ref().unwrap().damaged
        };
        assert_eq!([ends_chain(DAY_MS), ends_chain(DAY_MS + 1)], [false, true]);
    }
}
