//! Wraps the key of every encrypted chain with the configured standby key, and removes the wraps of former
//! standby keys.
//!
//! Invariants:
//! - No backup waits for this job, so an outage of the standby key's service delays no backup.
//! - The record names a standby key before the store does.
//! - A chain that a former standby key could decrypt gets no more backups, because copies of the chain's head
//!   keep that wrap.
//! - The head that the record names is always in the store: older heads are deleted only after the record
//!   names the new head.

use std::collections::BTreeSet;
use std::sync::Arc;

use coffer_archive::ListedChain;
use coffer_keyring::kms::KeyName;
use coffer_proto::internal::v1::{BackupRecord, ChainRecord, StandbyChains};
use coffer_replica::Serving;
use coffer_replica::jobs::{Jobs, Next, Step};
use tokio::sync::OwnedMutexGuard;

use super::needed_keys::PERIOD;
use super::{delays, schedule, store_job};
use crate::backups::Backups;
use crate::error::{BackupError, Result, blocking};
use crate::record::{self, edit, pending_deletions, standby_of};

struct Keeper {
    backups: Arc<Backups>,
    serving: Arc<Serving>,
    /// The ids of closed chains that the store doesn't list, such as archived chains. These chains alone
    /// trigger no further step in this term.
    unlisted: BTreeSet<u64>,
}

/// A shared guard of the leader's lock on the stores. A blocking thread that changes a store holds a clone,
/// because the thread outlives its future if the term ends.
type Turn = Arc<OwnedMutexGuard<()>>;

pub(super) fn start(jobs: &Jobs, backups: &Arc<Backups>, serving: &Arc<Serving>) {
    let job = store_job(delays::STANDBY_KEY)
        .wake_on(serving.engine.system().changes())
        .wake_on(backups.keys.access.changes())
        .retry_after(backups.limits.ship_interval * PERIOD)
        .sleep_through_backoff();
    let keeper = Keeper { backups: backups.clone(), serving: serving.clone(), unlisted: BTreeSet::new() };
    jobs.start(job, keeper, |keeper| Box::pin(keeper.step()));
}

/// Returns the standby key that the next head of `chain` must have: `Some(None)` for a head without a standby
/// key, and `None` if the chain needs no new head. A former standby key is removed first, in a separate step
/// that needs no KMS.
fn next<'a>(
    record: &BackupRecord,
    chain: &ChainRecord,
    wanted: Option<&'a KeyName>,
) -> Option<Option<&'a KeyName>> {
    // A rewrap or a deletion that has begun must finish before the chain gets another head.
    let is_busy =
        !chain.rewrap_cmk_arn.is_empty() || pending_deletions(record).any(|one| one.chain == chain.id);
    match standby_of(record, chain.id) {
        _ if is_busy || chain.cmk_arn.is_empty() => None,
        Some(own) if is_former(own, wanted) => Some(None),
        Some(own) if !own.pending.contains(&chain.id) => None,
        _ => wanted.map(Some),
    }
}

fn is_former(standby: &StandbyChains, wanted: Option<&KeyName>) -> bool {
    wanted.is_none_or(|wanted| wanted.to_string() != standby.key)
}

/// Records `key` as the standby key of `chain`, and removes deleted chains from the lists of all standby
/// keys. `is_pending` means that the store may not have the new head yet.
fn enter(record: &mut BackupRecord, chain: u64, key: Option<&KeyName>, is_pending: bool) {
    let BackupRecord { chains, standbys, .. } = record;
    for standby in standbys.iter_mut() {
        let stays = |id: &u64| *id != chain && chains.iter().any(|known| known.id == *id);
        standby.chains.retain(stays);
        standby.pending.retain(stays);
    }
    if let Some(key) = key.map(ToString::to_string) {
        let at = standbys.iter().position(|standby| standby.key == key).unwrap_or_else(|| {
            standbys.push(StandbyChains { key, ..StandbyChains::default() });
            standbys.len() - 1
        });
        standbys[at].chains.push(chain);
        standbys[at].pending.extend(is_pending.then_some(chain));
    }
    standbys.retain(|standby| !standby.chains.is_empty());
}

impl Keeper {
    async fn step(&mut self) -> Step {
        self.update()
            .await
            .map_err(|error| delays::error("can't bring the standby key of all backups up to date", error))?;
        // The job needs an interval, because the end of a pending key denial changes neither the records nor the settings.
        Ok(Next::After(self.backups.limits.ship_interval * PERIOD))
    }

    async fn update(&mut self) -> Result<()> {
        let access = &self.backups.keys.access;
        let has_settings = access.settings().version > 0;
        let wanted = access.standby();
        let known = record::read(&self.serving.engine)?;
        let wanted = wanted.as_ref();
        let is_due =
            |chain: &ChainRecord| !self.unlisted.contains(&chain.id) && next(&known, chain, wanted).is_some();
        if !has_settings || access.denial_pending() || !known.chains.iter().any(is_due) {
            return Ok(());
        }
        let turn = Arc::new(self.backups.leading.turn.clone().lock_owned().await);
        let end_former = |record: &mut BackupRecord| {
            let former = record.standbys.iter().filter(|standby| is_former(standby, wanted));
            let ended =
                |chain: &&mut ChainRecord| former.clone().any(|standby| standby.chains.contains(&chain.id));
            record.chains.iter_mut().filter(ended).for_each(schedule::end_increments);
            Ok(())
        };
        let record = Arc::new(edit(&self.serving, end_former).await?.0);
        let backups = self.backups.clone();
        let read = record.clone();
        let catalog = blocking(move || backups.catalog(&read)).await?;
        let mut result = Ok(());
        for chain in record.chains.iter().rev() {
            let Some(key) = next(&record, chain, wanted) else { continue };
            // The lock on the stores must not be held while one chain after the other waits for the store.
            if result.as_ref().is_err_and(BackupError::is_outage) {
                break;
            }
            let listed = catalog.chains.iter().find(|listed| listed.head.id == chain.id);
            match (listed, catalog.problems.first()) {
                (Some(listed), _) => {
                    result = result.and(self.replace(&record, chain, listed, key, &turn).await)
                }
                (None, Some(problem)) => result = result.and(Err(problem.clone().into())),
                (None, None) if chain.open.is_none() => _ = self.unlisted.insert(chain.id),
                // The listing may not show a new open chain yet, so a later step retries.
                (None, None) => {}
            }
        }
        // The survey records the keys of old heads that could not be deleted.
        self.backups.leading.survey.notify_one();
        result
    }

    /// Stores a new version of the chain's recorded head, with `key` as the standby key, and then deletes the
    /// older versions.
    async fn replace(
        &self,
        record: &BackupRecord,
        chain: &ChainRecord,
        listed: &ListedChain,
        key: Option<&KeyName>,
        turn: &Turn,
    ) -> Result<()> {
        let id = chain.id;
        let known = chain.version;
        let older = listed.versions.clone();
        // Choose a version above all listed heads, so that no head left by an earlier attempt, or by anybody
        // else, is in the way.
        let version = older.iter().copied().fold(known, u32::max).saturating_add(1);
        let place = listed.place.clone();
        let cmks = self.backups.cmks(record);
        let standby = key.cloned();
        let head = blocking(move || {
            Ok(place.with_standby(&place.head(known)?, version, &cmks, standby.as_ref())?)
        });
        let head = head.await?;
        if key.is_some() {
            self.edit(|record| enter(record, id, key, true)).await?;
        }
        let place = listed.place.clone();
        let held = turn.clone();
        blocking(move || Ok((place.put_head(head)?, held))).await?;
        self.edit(|record| {
            record.chains.iter_mut().filter(|chain| chain.id == id).for_each(|chain| chain.version = version);
            enter(record, id, key, false);
        })
        .await?;
        self.backups.audit(match key {
            Some(key) => format!("wrapped the key of chain {id} with the standby key {key}"),
            None => format!("removed the standby key from chain {id}"),
        });
        let place = listed.place.clone();
        let held = turn.clone();
        let delete = move || {
            // Ignore failures, because a head under an object lock can't be deleted.
            older.iter().for_each(|old| drop(place.store.delete(&place.head_name(*old))));
            Ok::<_, BackupError>(held)
        };
        blocking(delete).await.map(drop)
    }

    async fn edit(&self, change: impl Fn(&mut BackupRecord)) -> Result<()> {
        let change = |record: &mut BackupRecord| {
            change(record);
            Ok(())
        };
        edit(&self.serving, change).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chain_loses_a_former_key_before_it_gets_the_next_and_an_unfinished_step_is_repeated() {
        let [first, second] = ["kmip://hsm/1", "kmip://hsm/2"].map(|name| KeyName::parse(name).unwrap());
        let chain = ChainRecord { id: 7, cmk_arn: "kmip://hsm/0".to_owned(), ..ChainRecord::default() };
        let mut record = BackupRecord { chains: vec![chain.clone()], ..BackupRecord::default() };
        assert_eq!(next(&record, &chain, None), None);
        assert_eq!(next(&record, &ChainRecord::default(), Some(&first)), None, "it is not encrypted");
        let rewrapping = ChainRecord { rewrap_cmk_arn: second.to_string(), ..chain.clone() };
        assert_eq!(next(&record, &rewrapping, Some(&first)), None);

        for is_pending in [true, false] {
            assert_eq!(next(&record, &chain, Some(&first)), Some(Some(&first)));
            enter(&mut record, 7, Some(&first), is_pending);
            assert_eq!(next(&record, &chain, Some(&second)), Some(None));
            assert_eq!(next(&record, &chain, None), Some(None));
        }
        assert_eq!(next(&record, &chain, Some(&first)), None);
        enter(&mut record, 7, None, false);
        assert_eq!(record.standbys, []);
        assert_eq!(next(&record, &chain, Some(&second)), Some(Some(&second)));
    }
}
