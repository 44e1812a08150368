//! Destroys what lets somebody read a tenant's backups without the tenant's present key: former wraps, the keys from before a conversion,
//! and after an erasure all keys.
//!
//! Invariants:
//! - A store counts as clean only if every chain in the store that has keys was opened, and no running work can store a former key again.
//! - A predecessor's backups are changed only after an operator has attested all of the predecessor's members. A replica set that was
//!   restored as a test must not destroy the backups of the original.

mod chain;
mod sweep;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1::{BackupRecord, ChainRecord, PlaceRecord, TenantRecord};
use coffer_replica::{Deadline, Serving};

use self::sweep::Sweep;
use crate::backups::Backups;
use crate::error::{Result, blocking};
use crate::leader::schedule::end_increments;
use crate::ledger::Ledger;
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
}

/// The results of a sweep: for each tenant's id, the ids of the swept places, each with its obstacle unless the step is complete there.
pub type Outcomes = HashMap<u64, Vec<(String, Option<Obstacle>)>>;

impl Obstacle {
    /// Creates an obstacle without a lock time, so the next attempt may succeed.
    pub fn of(problem: impl ToString) -> Self {
        Self { problem: short(&problem.to_string()), locked_until_ms: 0 }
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
/// because the leader keeps shipping, and raises its own alert.
pub async fn try_shipping_log(backups: &Backups, serving: &Serving) {
    if record::read(&serving.engine).is_ok_and(|record| open_chains(&record).next().is_some()) {
        drop(backups.leading.ship_now(&Deadline::after(SHIPPING_LIMIT)).await);
    }
}

/// Does the next step for `tenants` in all stores that the replica set uses. Each tenant comes with the revision of its record.
///
/// For a tenant with a conversion secret, the step stores its databases' keys under that secret. Otherwise it destroys the former keys.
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
        backups.leading.ship_now(&Deadline::after(RAFT_LIMIT)).await?;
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
    // The lock on the stores keeps chains from being deleted or rewrapped during the sweep. The blocking
    // thread owns the guard, because that thread keeps running if the term ends.
    let turn = backups.leading.turn.clone().lock_owned().await;
    let record = record::latest(serving).await?;
    let backups = backups.clone();
    let live = serving.engine.clone();
    let ledger = ledger.clone();
    blocking(move || {
        let _turn = turn;
        Ok(Sweep::of_stores_in_use(&backups, &live, &record, &ledger).run(&tenants))
    })
    .await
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
    let backups = backups.clone();
    let live = serving.engine.clone();
    let ledger = ledger.clone();
    let place = place.clone();
    blocking(move || Ok(Sweep::of_former_store(&backups, &live, &record, &ledger, &place).run(&tenants)))
        .await
}

/// Ends the open chains up to `last_chain`, because a chain's keys can be put under a tenant's key only when nothing more is written there.
fn begin_new_chain(record: &mut BackupRecord, last_chain: u64, now_ms: i64) {
    let recent = record.chains.iter().filter(|chain| chain.id.cast_signed() > now_ms - DAY_MS).count();
    // A chain without a backup is about to get its first, which ending the chain would abort.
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
