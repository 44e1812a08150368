//! Destroys what lets somebody read a tenant's backups without its present key: former wraps, the keys from before a conversion, and
//! after an erasure all keys.
//!
//! Invariant: a tenant is reported as done only if every chain in the record was looked at, and nothing that is under way can store
//! such a key again.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use coffer_archive::{ArchiveError, Chain, ListedChain, Manifest, time_text};
use coffer_keyring::DatabaseId;
use coffer_keyring::secret::SecretArena;
use coffer_keys::tenants::store::is_erased;
use coffer_proto::internal::v1::{
    BackupRecord, ChainRecord, ConversionSecret, DroppedDatabase, ErasedTenant, TenantRecord,
};
use coffer_proto::v1::ObjectLock;
use coffer_replica::{Deadline, Serving};
use coffer_storage::{ADMIN, Engine, TenantRecords};

use crate::backups::Backups;
use crate::error::{Result, blocking, refuse};
use crate::leader::schedule::end_increments;
use crate::leader::tenant_wraps::{Listing, is_outdated, obsolete};
use crate::policy::DAY_MS;
use crate::record::{self, RAFT_LIMIT, edit, open_chains, short};

/// Conversions start no more full backups once this many have begun within a day.
const FULL_BACKUPS_PER_DAY: usize = 3;

/// Why the backups still have former keys of a tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Obstacle {
    /// For a person.
    pub problem: String,
    /// The keys stay until then; 0: they may go with the next try.
    pub locked_until_ms: i64,
}

impl Obstacle {
    /// One that may be gone at the next try.
    pub fn of(problem: impl ToString) -> Self {
        Self { problem: short(&problem.to_string()), locked_until_ms: 0 }
    }
}

/// The last id that a backup or a chain has got.
///
/// # Errors
/// The record of the backups is unreadable.
pub fn last_backup_id(serving: &Serving) -> Result<u64> {
    Ok(record::read(&serving.engine)?.last_id)
}

/// When the oldest chain of backups began, if there is one.
///
/// # Errors
/// As [`last_backup_id`].
pub fn oldest_chain_ms(serving: &Serving) -> Result<Option<i64>> {
    Ok(record::read(&serving.engine)?.chains.iter().map(|chain| chain.id.cast_signed()).min())
}

/// Does the next step for `tenants`, each of which comes with the revision of its record. For one with a conversion secret, that is to
/// store its databases' keys under the secret. Returns the obstacles by the tenants' ids; the others have completed the step.
///
/// # Errors
/// This member doesn't lead, or the log can't be shipped.
pub async fn destroy(
    backups: &Arc<Backups>,
    serving: &Serving,
    tenants: Vec<(TenantRecord, u64)>,
) -> Result<HashMap<u64, Obstacle>> {
    let record = record::latest(serving).await?;
    if record.stores.is_empty() {
        return Ok(HashMap::new());
    }
    // Entries that are not shipped yet may have former keys.
    if open_chains(&record).next().is_some() {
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
    let turn = backups.leading.turn.clone().lock_owned().await;
    let backups = backups.clone();
    let live = serving.engine.clone();
    let record = record::latest(serving).await?;
    blocking(move || {
        let catalog = backups.catalog(&record)?;
        let _turn = turn;
        let cmks = backups.cmks(&record);
        let open = |known| {
            OpenedChain::new(
                known,
                catalog.chains.iter().find(|listed| listed.head.id == known.id),
                &cmks,
                backups.member.now_ms(),
            )
        };
        let chains = Vec::from_iter(record.chains.iter().map(|known| (known.id, open(known))));
        let sweep = Sweep { record: &record, live: &live, chains };
        Ok(tenants
            .iter()
            .filter_map(|(tenant, revision)| Some((tenant.id, sweep.obstacle(tenant, *revision)?)))
            .collect())
    })
    .await
}

/// A chain's keys can be put under a tenant's key only when nothing more is written to it.
fn begin_new_chain(record: &mut BackupRecord, last_chain: u64, now_ms: i64) {
    let recent = record.chains.iter().filter(|chain| chain.id.cast_signed() > now_ms - DAY_MS).count();
    // A chain without a backup is about to get its first, which ending it would abort.
    let has_backup = |chain: &ChainRecord| chain.open.as_ref().is_some_and(|open| open.backups > 0);
    if recent < FULL_BACKUPS_PER_DAY && record.job.is_none() {
        record
            .chains
            .iter_mut()
            .filter(|chain| chain.id <= last_chain && has_backup(chain))
            .for_each(end_increments);
    }
}

struct OpenedChain<'a> {
    known: &'a ChainRecord,
    listed: &'a ListedChain,
    chain: Chain,
    wraps: Listing,
    /// When the chain was opened, in milliseconds since 1970. Object locks are judged by this time.
    opened_ms: i64,
    /// Read when an erasure needs them.
    dropped: OnceCell<Result<Vec<DroppedDatabase>, ArchiveError>>,
}

impl<'a> OpenedChain<'a> {
    fn new(
        known: &'a ChainRecord,
        listed: Option<&'a ListedChain>,
        cmks: &coffer_archive::Cmks,
        opened_ms: i64,
    ) -> Result<Self, String> {
        let listed = listed.ok_or("the store doesn't list it")?;
        let opened = listed.open(cmks).and_then(|chain| Ok((chain, listed.place.tenant_wraps()?)));
        let (chain, wraps) = opened.map_err(|error| error.to_string())?;
        Ok(Self { known, listed, chain, wraps, opened_ms, dropped: OnceCell::new() })
    }

    fn dropped(&self) -> Result<&[DroppedDatabase]> {
        Ok(self.dropped.get_or_init(|| self.chain.dropped()).as_deref().map_err(Clone::clone)?)
    }

    /// The obstacle, if the store refuses to delete this chain's keys.
    fn lock(&self) -> Option<Obstacle> {
        let locked_until_ms = self.chain.head().first_until_ms;
        (self.known.lock() != ObjectLock::None && locked_until_ms > self.opened_ms).then(|| Obstacle {
            problem: format!(
                "chain {} is locked in the store until {}",
                self.known.id,
                time_text(locked_until_ms)
            ),
            locked_until_ms,
        })
    }

    /// Stores the keys of a tenant's converted databases under its secret.
    fn convert(
        &self,
        tenant: &TenantRecord,
        revision: u64,
        conversion: &ConversionSecret,
    ) -> Result<Option<Obstacle>> {
        if conversion.last_chain.is_some_and(|last| self.known.id > last) {
            return Ok(None);
        } else if self.known.open.is_some() {
            return Err(refuse(
                "it is written to until the next full backup is complete: `coffer backup now --full` starts one",
            ));
        }
        let mut bytes = conversion.secret.to_vec();
        let sealed = conversion.sealed.clone().unwrap_or_default();
        let bytes = bytes
            .as_mut_slice()
            .try_into()
            .map_err(|_| ArchiveError::System("the secret of the conversion is malformed".to_owned()))?;
        let secret =
            SecretArena::default().adopt(bytes).map_err(|error| ArchiveError::System(error.to_string()))?;
        let mut has_databases = false;
        for id in &tenant.converted_databases {
            self.chain.convert_keys(*id, &secret, &sealed)?;
            has_databases |= self.chain.converter_of(*id)?.is_some();
        }
        // A restore of the whole replica set has no other source for the tenant's key.
        if has_databases && !self.known.cmk_arn.is_empty() && !self.wraps.contains_key(&tenant.id) {
            self.chain.put_tenant_wrap(tenant, revision)?;
        }
        Ok(None)
    }

    /// Leaves only what needs the tenant's present key.
    fn keep_present_key(&self, tenant: &TenantRecord, revision: u64) -> Result<Option<Obstacle>> {
        let relisted;
        let mut wraps = &self.wraps;
        if !self.known.cmk_arn.is_empty() && is_outdated(self.known, wraps, tenant) {
            self.chain.put_tenant_wrap(tenant, revision)?;
            relisted = self.listed.place.tenant_wraps()?;
            wraps = &relisted;
        }
        let mut converted = Vec::new();
        for id in &tenant.converted_databases {
            converted.extend(self.chain.converter_of(*id)?.map(|_| *id));
        }
        let former = obsolete(wraps, tenant);
        if let Some(lock) = self.lock().filter(|_| !former.is_empty() || !converted.is_empty()) {
            return Ok(Some(lock));
        }
        self.listed.place.delete_tenant_wraps(former)?;
        converted.iter().try_for_each(|id| self.chain.delete_plain_keys(*id))?;
        let has_former_wrap_inside = tenant.had_attached_wrap
            && !tenant.former_keys.is_empty()
            && !self.known.has_detached_wraps
            && !self.known.cmk_arn.is_empty();
        Ok(has_former_wrap_inside.then(|| Obstacle {
            problem: format!("release 0.2.0 has begun chain {}, which opens with a former key until it expires or is deleted", self.known.id),
            locked_until_ms: self.known.kept_until_ms,
        }))
    }

    fn erase(&self, erased: &ErasedTenant, tenant: &TenantRecord) -> Result<Option<Obstacle>> {
        if tenant.cleanup.as_ref().is_some_and(|cleanup| self.known.id <= cleanup.last_job) {
            self.chain.note_erasure(erased)?;
        }
        let wraps = obsolete(&self.wraps, tenant);
        let mut readable = Vec::new();
        for id in &erased.databases {
            readable.extend(self.chain.has_keys(*id)?.then_some(*id));
        }
        if let Some(lock) = self.lock().filter(|_| !wraps.is_empty() || !readable.is_empty()) {
            return Ok(Some(lock));
        }
        self.listed.place.delete_tenant_wraps(wraps)?;
        readable.iter().try_for_each(|id| self.chain.shred(*id).map(drop))?;
        Ok(None)
    }

    /// The databases in this chain by their ids, with their names. Release 0.2.0 has not noted whose they were.
    fn names(&self) -> Result<BTreeMap<u64, String>> {
        let mut names =
            BTreeMap::from_iter(self.dropped()?.iter().map(|dropped| (dropped.id, dropped.name.clone())));
        for backup in &self.listed.backups {
            names.extend(
                Manifest::read(&self.chain, backup.id)?
                    .databases
                    .into_iter()
                    .map(|database| (database.id, database.name)),
            );
        }
        Ok(names)
    }
}

/// One pass over all chains.
struct Sweep<'a> {
    record: &'a BackupRecord,
    live: &'a Engine,
    /// By their ids; or why one can't be opened.
    chains: Vec<(u64, Result<OpenedChain<'a>, String>)>,
}

impl Sweep<'_> {
    /// Does what is possible in each chain, also if another one fails. Of several obstacles, it names one that somebody can remove.
    fn obstacle(&self, tenant: &TenantRecord, revision: u64) -> Option<Obstacle> {
        let last_job = tenant.cleanup.as_ref().map_or(0, |cleanup| cleanup.last_job);
        // A running backup may still store former keys.
        let running = self.record.job.as_ref().filter(|job| !job.test && job.id <= last_job);
        let mut obstacles =
            Vec::from_iter(running.map(|job| Obstacle::of(format!("backup {} is running", job.id))));
        let erased = match is_erased(tenant).then(|| self.erased(tenant)).transpose() {
            Ok(erased) => erased,
            Err(error) => return Some(Obstacle::of(error)),
        };
        for (id, opened) in &self.chains {
            let done = opened.as_ref().map_err(Clone::clone).and_then(|opened| {
                let done = match (&erased, &tenant.conversion_secret) {
                    (Some(erased), _) => opened.erase(erased, tenant),
                    (None, Some(conversion)) if conversion.last_chain.is_some() => {
                        opened.convert(tenant, revision, conversion)
                    }
                    (None, Some(_)) => Err(refuse("the tenant's conversion is not complete")),
                    (None, None) => opened.keep_present_key(tenant, revision),
                };
                done.map_err(|error| error.to_string())
            });
            obstacles.extend(done.unwrap_or_else(|why| Some(Obstacle::of(format!("chain {id}: {why}")))));
        }
        let locked_until_ms = obstacles.iter().map(|obstacle| obstacle.locked_until_ms).max()?;
        let first = obstacles
            .into_iter()
            .max_by_key(|obstacle| (obstacle.locked_until_ms == 0, obstacle.locked_until_ms))?;
        Some(Obstacle { locked_until_ms, ..first })
    }

    /// The note of an erasure, with all databases that the chains know as this tenant's.
    fn erased(&self, tenant: &TenantRecord) -> Result<ErasedTenant> {
        let mut databases = BTreeSet::from_iter(tenant.converted_databases.iter().copied());
        let patterns = [&tenant.databases[..], &tenant.released_databases].concat();
        let mut named = BTreeSet::new();
        let mut of_others = BTreeSet::from([ADMIN.0]);
        for opened in self.chains.iter().flat_map(|(_, opened)| opened) {
            for dropped in opened.dropped()?.iter().filter(|dropped| dropped.tenant_id != 0) {
                if dropped.tenant_id == tenant.id { &mut databases } else { &mut of_others }
                    .insert(dropped.id);
            }
            if tenant.had_attached_wrap && !opened.known.has_detached_wraps {
                named.extend(
                    opened
                        .names()?
                        .into_iter()
                        .filter(|(_, name)| TenantRecords::matches(&patterns, name))
                        .map(|(id, _)| id),
                );
            }
        }
        databases.extend(named.difference(&of_others));
        databases.retain(|id| self.live.databases().name(DatabaseId(*id)).is_none());
        let log_index = tenant.cleanup.as_ref().map_or(0, |cleanup| cleanup.log_index);
        Ok(ErasedTenant {
            record: Some(tenant.clone()),
            databases: databases.into_iter().collect(),
            log_index,
        })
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
