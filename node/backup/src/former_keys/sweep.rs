//! One pass of cleanups over all chains in some stores. All calls block.

use std::collections::BTreeSet;

use coffer_archive::store::Store;
use coffer_archive::{Catalog, ChainPlace, time_text};
use coffer_keyring::ClusterId;
use coffer_keys::tenants::store::is_erased;
use coffer_proto::internal::v1::{BackupRecord, ChainRecord, ErasedTenant, PlaceRecord, TenantRecord};
use coffer_storage::{ADMIN, Engine, TenantRecords};

use super::chain::{ChainOpener, OpenedChain};
use super::{Obstacle, SweptStore};
use crate::backups::Backups;
use crate::error::{BackupError, Result, refuse};
use crate::history::{HistoricId, History};
use crate::ledger::{Ledger, store_place_id};

/// The chains of one place, each with the chain's id. A chain that can't be opened has an error instead.
type Chains = Vec<(u64, Result<OpenedChain>)>;

/// The opened chains of some places, which all have backups of the same replica set.
pub(super) struct Sweep<'a> {
    backups: &'a Backups,
    /// The engine of the running replica set.
    live: &'a Engine,
    record: &'a BackupRecord,
    places: Vec<OpenedPlace>,
}

/// One store of a sweep.
struct OpenedPlace {
    /// The id of the place in the ledger.
    id: String,
    /// The store, which counts its deletions; `None` if the store's settings are invalid.
    store: Option<Store>,
    /// The error if the store can't be read.
    chains: Result<Chains>,
}

impl OpenedPlace {
    fn deletions(&self) -> u64 {
        self.store.as_ref().map_or(0, Store::deletions_in_pass)
    }

    /// The obstacle if the sweep may have missed hidden chains or keys, because the store has refused to list versions.
    fn listing_obstacle(&self) -> Option<Obstacle> {
        self.store.as_ref()?.check_listings_in_pass().err().map(Obstacle::of)
    }
}

impl<'a> Sweep<'a> {
    /// Opens the chains in all stores that `record` names.
    pub(super) fn of_stores_in_use(
        backups: &'a Backups,
        live: &'a Engine,
        record: &'a BackupRecord,
        ledger: &Ledger,
    ) -> Self {
        let mut sweep = Self { backups, live, record, places: Vec::new() };
        for store in &record.stores {
            let id = store_place_id(ledger.replica_set(), store);
            // A store that was added since the ledger was read is left to the next sweep.
            let Some(place) = ledger.place(&id) else { continue };
            let recorded = Vec::from_iter(record.chains.iter().filter(|chain| chain.store == store.id));
            let client = backups.store(record, store.id).map(|store| store.for_one_pass());
            let store = client.as_ref().ok().cloned();
            let chains = client.and_then(|store| sweep.open_chains(&store, ledger, place, &recorded));
            sweep.places.push(OpenedPlace { id, store, chains });
        }
        sweep
    }

    /// Opens the chains of a `place` that the replica set has left.
    pub(super) fn of_former_store(
        backups: &'a Backups,
        live: &'a Engine,
        record: &'a BackupRecord,
        ledger: &Ledger,
        place: &PlaceRecord,
        store: Store,
    ) -> Self {
        let mut sweep = Self { backups, live, record, places: Vec::new() };
        let chains = sweep.open_former_chains(&store, ledger, place);
        sweep.places.push(OpenedPlace { id: place.id.clone(), store: Some(store), chains });
        sweep
    }

    fn open_former_chains(&self, store: &Store, ledger: &Ledger, place: &PlaceRecord) -> Result<Chains> {
        let set = &place.replica_set;
        let retirement_ms = match ledger.is_of_predecessor(place).then(|| ledger.retirement_ms(set)) {
            Some(None) => {
                return Err(refuse(format!(
                    "the replica set {set} may still run, so its backups are left alone: wipe its members, and attest that with \
                     `coffer tenant attest`. Not attested yet: {}",
                    Vec::from_iter(ledger.obstacles_to_retirement(set).map(|place| place.id.as_str()))
                        .join(" ")
                )));
            }
            retirement_ms => retirement_ms.flatten(),
        };
        if let Some(retirement_ms) = retirement_ms {
            let catalog = Catalog::read(store, &cluster_id(place)?)?;
            let segments = catalog.chains.iter().flat_map(|chain| &chain.segments);
            if let Some(shipped_ms) =
                segments.map(|segment| segment.until_ms).max().filter(|ms| *ms > retirement_ms)
            {
                return Err(refuse(format!(
                    "the replica set {set} has shipped its log at {}, after its members were attested as wiped: stop and wipe its \
                     members, and attest one of them again",
                    time_text(shipped_ms)
                )));
            }
        }
        let chains = self.open_chains(store, ledger, place, &[])?;
        // The same URL may lead to another disk or another service by now, so an empty store proves nothing.
        if chains.is_empty() {
            return Err(refuse(format!(
                "the store has no backups of the replica set {set}: if they were deleted, attest that with `coffer tenant attest`"
            )));
        }
        Ok(chains)
    }

    /// Opens the `recorded` chains of `place`, and any other chain there that has keys, such as a forgotten chain.
    fn open_chains(
        &self,
        store: &Store,
        ledger: &Ledger,
        place: &PlaceRecord,
        recorded: &[&ChainRecord],
    ) -> Result<Chains> {
        let cluster = cluster_id(place)?;
        if !place.store_identity.is_empty() && !store.ids(&cluster)?.contains(&place.store_identity) {
            return Err(refuse(
                "another store is at this URL by now: mount the store that had the backups. If those were destroyed, run \
                 `coffer backup set` again, and attest the former store with `coffer tenant attest`",
            ));
        }
        let mut accepted = self.record.clone();
        let with_key = |key: &String| ChainRecord { cmk_arn: key.clone(), ..ChainRecord::default() };
        accepted.chains.extend(place.chain_keys.iter().map(with_key));
        let opener = ChainOpener {
            cmks: self.backups.cmks(&accepted),
            lock: place.store.clone().unwrap_or_default().lock(),
            left_at: ledger.is_of_predecessor(place).then_some(place.left_index),
            recoveries: ledger.recoveries_of(&place.replica_set),
            now_ms: self.backups.member.now_ms(),
        };
        let mut catalog = Catalog::read(store, &cluster)?;
        let mut ids = BTreeSet::from_iter(recorded.iter().map(|chain| chain.id));
        for id in store.list(&format!("{cluster}/"))?.iter().filter_map(|folder| folder.name.parse().ok()) {
            let chain = ChainPlace { store: store.clone(), cluster: cluster.clone(), id };
            if !ids.contains(&id) && chain.has_key_objects()? {
                ids.insert(id);
            }
        }
        let mut open = |id: u64| {
            let why_unread = catalog.why_unread(id).cloned();
            let found = catalog.chains.extract_if(.., |chain| chain.head.id == id).next();
            let Some(found) = found else {
                return Err(
                    why_unread.map_or_else(|| refuse("the store lists no head of the chain"), Into::into)
                );
            };
            opener.open(found, why_unread, recorded.iter().copied().find(|chain| chain.id == id))
        };
        Ok(ids.into_iter().map(|id| (id, open(id))).collect())
    }

    /// Does the next step for a tenant in each chain, also if another chain fails. `stored` is the tenant's record with its revision.
    pub(super) fn run(&self, stored: &(TenantRecord, u64)) -> Vec<SweptStore> {
        let erased = is_erased(&stored.0).then(|| self.databases_of(&stored.0)).transpose();
        let sweep_place = |place: &OpenedPlace| {
            let deletions_before = place.deletions();
            let obstacle = match (&place.chains, &erased) {
                (Err(error), _) | (_, Err(error)) => Some(Obstacle::of_error("", error)),
                (Ok(chains), Ok(erased)) => {
                    self.clean(chains, stored, erased.as_ref()).or_else(|| place.listing_obstacle())
                }
            };
            let has_deleted = place.deletions() != deletions_before;
            SweptStore { place_id: place.id.clone(), obstacle, has_deleted, ..SweptStore::default() }
        };
        self.places.iter().map(sweep_place).collect()
    }

    /// Does one tenant's cleanup step in the `chains` of one place. If the tenant is erased, `erased` has
    /// its databases. Returns the obstacle that keeps the step from completing, if any.
    fn clean(
        &self,
        chains: &Chains,
        stored: &(TenantRecord, u64),
        erased: Option<&BTreeSet<HistoricId>>,
    ) -> Option<Obstacle> {
        let tenant = &stored.0;
        let last_job = tenant.cleanup.as_ref().map_or(0, |cleanup| cleanup.last_job);
        // A backup that began before the cleanup may still store former keys.
        let running = self.record.job.as_ref().filter(|job| !job.test && job.id <= last_job);
        let mut obstacles =
            Vec::from_iter(running.map(|job| Obstacle::of(format!("backup {} is running", job.id))));
        for (id, opened) in chains {
            let failed = |error: &BackupError| Some(Obstacle::of_error(&format!("chain {id}: "), error));
            let done = opened.as_ref().map(|opened| match (erased, &tenant.conversion_secret) {
                (Some(databases), _) => {
                    opened.erase(tenant, &erasure_note(tenant, databases, &opened.history))
                }
                (None, Some(conversion)) => opened.seal_converted_keys(stored, conversion),
                (None, None) => opened.keep_present_key(stored),
            });
            obstacles.extend(match done {
                Ok(Ok(obstacle)) => obstacle,
                Ok(Err(error)) => failed(&error),
                Err(error) => failed(error),
            });
        }
        Obstacle::worst(obstacles)
    }

    fn opened_chains(&self) -> impl Iterator<Item = &OpenedChain> {
        self.places.iter().flat_map(|place| &place.chains).flatten().flat_map(|(_, opened)| opened)
    }

    /// All databases that the swept chains know as databases of the erased `tenant`.
    fn databases_of(&self, tenant: &TenantRecord) -> Result<BTreeSet<HistoricId>> {
        let patterns = [&tenant.databases[..], &tenant.released_databases].concat();
        let mut databases = BTreeSet::new();
        let mut with_matching_names = BTreeSet::new();
        let mut of_others = BTreeSet::from([HistoricId::Live(ADMIN)]);
        for opened in self.opened_chains() {
            let identify = |id| opened.history.identify(id);
            let known = opened.converted_by(tenant).into_keys().chain(opened.noted_databases_of(tenant)?);
            let lost = opened.lost_conversions(tenant, &self.live.databases().temporary_dir())?;
            databases.extend(known.chain(lost).map(identify));
            for dropped in opened.dropped()? {
                let id = identify(dropped.id);
                // A database with one of the tenant's names may have been dropped before the tenant could convert it.
                let precedes_removal = id.live().is_some_and(|id| id.0 <= tenant.removed_index);
                if dropped.tenant_id == tenant.id {
                    databases.insert(id);
                } else if dropped.tenant_id != 0 {
                    of_others.insert(id);
                } else if precedes_removal && TenantRecords::matches(&patterns, &dropped.name) {
                    with_matching_names.insert(id);
                }
            }
            if opened.may_have_attached_wrap(tenant) {
                let names = opened.database_names()?.into_iter();
                let matching = names.filter(|(_, name)| TenantRecords::matches(&patterns, name));
                with_matching_names.extend(matching.map(|(id, _)| identify(id)));
            }
        }
        databases.extend(with_matching_names.difference(&of_others));
        // The tenant's databases are dropped by now, so a database that still exists is not the tenant's.
        databases.retain(|id| id.live().is_none_or(|id| self.live.databases().name(id).is_none()));
        Ok(databases)
    }
}

/// The note of the erasure of `tenant` for a chain of this `history`.
fn erasure_note(tenant: &TenantRecord, databases: &BTreeSet<HistoricId>, history: &History) -> ErasedTenant {
    ErasedTenant {
        record: Some(tenant.clone()),
        databases: databases.iter().filter_map(|id| history.id_of(*id)).collect(),
        log_index: tenant.cleanup.as_ref().map_or(0, |cleanup| cleanup.log_index),
    }
}

fn cluster_id(place: &PlaceRecord) -> Result<ClusterId> {
    ClusterId::parse(&place.replica_set).map_err(|_| refuse("the ledger has a malformed id of a replica set"))
}
