//! Drives the *cleanup* of a tenant, which destroys the tenant's former keys in every place of the ledger.
//! `machine` makes the decisions, and this module does the leader's I/O.

pub(crate) mod machine;
mod recovered;
mod restored;
mod stores;
#[cfg(test)]
mod stores_tests;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_backup::Backups;
use coffer_backup::former_keys::{self, Obstacle, Outcomes, SweptStore, last_backup_id};
use coffer_backup::ledger::{self, Ledger, is_in_use};
use coffer_keys::tenants::{Survey, store};
use coffer_proto::internal::v1::{PlaceRecord, TenantRecord};
use coffer_proto::v1::KeyPlaceKind;
use coffer_replica::jobs::{Failures, JobError, Step};
use coffer_replica::system_records::{self, Expect};
use coffer_replica::{PausePoint, ServiceError, Serving};
use coffer_storage::{SHREDDING_ORDER, SystemKind};

use self::machine::{Event, Phase, pending_places, phase, shredding_index};
pub use self::recovered::{first_unfinished_cleanup, reopen_cleanup};
pub use self::restored::{PastTenant, inherit_cleanup};
use self::stores::awaits_soft_delete;
pub(crate) use self::stores::unreadable_settings_caveat;
use crate::{NEXT_ROUND, managed_records};

/// The pause before the stores are swept again for a tenant. The pause grows with the time since the first sweep.
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_mins(15);

/// The most tenants in one sweep. The outcomes of a sweep are recorded only at its end.
const TENANTS_PER_SWEEP: usize = 64;

/// Starts cleanups, orders the members to shred former keys, and applies attestations.
pub(crate) async fn on_members(backups: &Backups, serving: &Serving) -> Step {
    let Some(records) = managed_records(serving)? else { return Ok(NEXT_ROUND) };
    // Keep only the tenants with work. Holding the snapshot of all records would keep erased keys in
    // memory, which delays the shredding.
    let has_work = |tenant: &TenantRecord| !matches!(phase(tenant), Phase::Idle | Phase::Complete);
    let unfinished = Vec::from_iter(records.with_history().filter(|(tenant, _)| has_work(tenant)).cloned());
    drop(records);
    let latest_index = unfinished.iter().filter_map(|(tenant, _)| shredding_index(tenant)).max();
    set_shredding_order(serving, latest_index).await?;
    if unfinished.is_empty() {
        return Ok(NEXT_ROUND);
    }
    let ledger = ledger::update(backups, serving).await?;
    let shredded = match latest_index {
        Some(_) => Survey::of_members(&backups.keys, serving).await.shredded_indexes(),
        None => BTreeMap::new(),
    };
    let mut failures = Failures::default();
    for (tenant, revision) in &unfinished {
        let event = match phase(tenant) {
            Phase::Converted => Event::ConversionEnded { last_chain: last_backup_id(serving)? },
            // The log entry that ordered the cleanup couldn't contain its own index, so the record's revision
            // supplies the index now.
            Phase::Ordered => Event::Started { log_index: *revision, last_job: last_backup_id(serving)? },
            _ => Event::MembersReported(&shredded),
        };
        failures.note_tenant(&tenant.name, commit(backups, serving, &ledger, tenant, event).await);
    }
    failures.then(NEXT_ROUND)
}

/// Makes sure that the members are ordered to shred up to `log_index` at least. With `None`, withdraws the order.
async fn set_shredding_order(serving: &Serving, log_index: Option<u64>) -> Result<(), ServiceError> {
    let order = serving.engine.system().record(SystemKind::TenantPolicy, SHREDDING_ORDER);
    let order = order.map_err(|error| ServiceError::from_storage("read the order to shred", &error))?;
    let kind = SystemKind::TenantPolicy.number();
    let raft = &serving.raft;
    match (log_index, order.map(|order| order.revision)) {
        (None, Some(revision)) => {
            let expect = Expect::Revision(revision);
            system_records::remove(raft, kind, SHREDDING_ORDER, expect, store::RAFT_LIMIT).await?;
        }
        (Some(log_index), revision) if log_index > revision.unwrap_or(0) => {
            system_records::put(raft, kind, SHREDDING_ORDER, Expect::Anything, Vec::new(), store::RAFT_LIMIT)
                .await?;
            serving.reach(PausePoint::ShreddingOrdered).await;
        }
        _ => {}
    }
    Ok(())
}

/// Applies `event`, which was observed for the record `seen`, to the tenant's replicated record. Drops the
/// event if another cleanup or conversion has begun since. `seen_ledger` is used only to skip a write that
/// would change nothing.
async fn commit(
    backups: &Backups,
    serving: &Serving,
    seen_ledger: &Ledger,
    seen: &TenantRecord,
    event: Event<'_>,
) -> Result<(), ServiceError> {
    let mut expected = seen.clone();
    machine::step(&mut expected, event, seen_ledger, serving.now_ms());
    if expected == *seen {
        return Ok(());
    }
    let apply = |tenant: &mut TenantRecord| {
        if CleanupId::of(tenant) == CleanupId::of(seen) && tenant.conversion_secret == seen.conversion_secret
        {
            // The ledger is read again, so that a member or a store that was added meanwhile is not missed.
            machine::step(tenant, event, &ledger::read(backups, serving)?, serving.now_ms());
        }
        Ok(())
    };
    let (tenant, has_changed) = store::edit(serving, seen, apply).await?;
    if has_changed && phase(&tenant) == Phase::Complete {
        let keys = if store::is_erased(&tenant) { "its keys" } else { "its former keys" };
        let settled = tenant.cleanup.iter().flat_map(|cleanup| &cleanup.settled);
        let exception = match settled.filter(|settled| settled.is_attested).count() {
            0 => String::new(),
            attested => format!("; for {attested} former members or stores, an operator has attested that"),
        };
        let caveat = tenant.cleanup.as_ref().and_then(unreadable_settings_caveat);
        let caveat = caveat.map(|caveat| format!("; {caveat}")).unwrap_or_default();
        let detail = format!("{keys} were destroyed on all members and in all backups{exception}{caveat}");
        store::audit(&backups.keys, &tenant.name, detail);
    }
    Ok(())
}

/// Identifies one cleanup of one tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct CleanupId {
    tenant_id: u64,
    log_index: u64,
    began_ms: i64,
}

impl CleanupId {
    fn of(tenant: &TenantRecord) -> Option<Self> {
        let log_index = tenant.cleanup.as_ref()?.log_index;
        Some(Self { tenant_id: tenant.id, log_index, began_ms: store::progress(tenant)?.began_ms })
    }
}

/// When the stores were first swept for a cleanup, and when the next sweep is due.
struct Backoff {
    first: Instant,
    next: Instant,
}

/// What [`in_backups`] remembers between its steps.
#[derive(Default)]
pub(crate) struct Sweeps {
    backoffs: HashMap<Option<CleanupId>, Backoff>,
    ledger_revision: u64,
}

/// Sweeps the backup stores for each cleanup that still waits for a store, with a backoff per cleanup.
pub(crate) async fn in_backups(backups: &Arc<Backups>, serving: &Serving, sweeps: &mut Sweeps) -> Step {
    let Sweeps { backoffs, ledger_revision } = sweeps;
    let Some(records) = managed_records(serving)? else { return Ok(NEXT_ROUND) };
    let awaits_stores = |tenant: &TenantRecord| {
        matches!(phase(tenant), Phase::Sealing | Phase::Destroying)
            && store::progress(tenant).is_some_and(|progress| progress.backups_ms == 0)
    };
    let mut due = Vec::from_iter(records.with_history().filter(|(tenant, _)| awaits_stores(tenant)).cloned());
    drop(records);
    *backoffs = due.iter().filter_map(|(tenant, _)| backoffs.remove_entry(&CleanupId::of(tenant))).collect();
    if due.is_empty() {
        return Ok(NEXT_ROUND);
    }
    // The job that keeps the ledger raises the alert for this failure.
    let ledger =
        ledger::update(backups, serving).await.map_err(|error| JobError::from(error).alerted_elsewhere())?;
    // Retry at once after a change of the ledger, because a new attestation can unblock the sweep of a
    // predecessor's store.
    if std::mem::replace(ledger_revision, ledger.revision()) != ledger.revision() {
        backoffs.clear();
    }
    let now = Instant::now();
    due.retain(|(tenant, _)| backoffs.get(&CleanupId::of(tenant)).is_none_or(|backoff| backoff.next <= now));
    due.truncate(TENANTS_PER_SWEEP);
    if due.is_empty() {
        return Ok(NEXT_ROUND);
    }
    let mut outcomes = sweep(backups, serving, &ledger, &due).await;
    serving.reach(PausePoint::BackupKeysDestroyed).await;
    let mut failures = Failures::default();
    for (tenant, _) in &due {
        let backoff = backoffs.entry(CleanupId::of(tenant)).or_insert(Backoff { first: now, next: now });
        backoff.next = Instant::now() + (backoff.first.elapsed() / 4).clamp(MIN_PAUSE, MAX_PAUSE);
        let outcomes = outcomes.remove(&tenant.id).unwrap_or_default();
        warn_of_new_obstacles(tenant, &outcomes);
        failures.note_tenant(
            &tenant.name,
            commit(backups, serving, &ledger, tenant, Event::StoresSwept(&outcomes)).await,
        );
    }
    failures.then(NEXT_ROUND)
}

/// Does the next step for `tenants` in each store that they wait for: first in the stores in use, and then in each former store.
async fn sweep(
    backups: &Arc<Backups>,
    serving: &Serving,
    ledger: &Ledger,
    tenants: &[(TenantRecord, u64)],
) -> Outcomes {
    let stores = || ledger.places().filter(|place| place.kind() == KeyPlaceKind::Store);
    let in_use = Vec::from_iter(stores().filter(|place| is_in_use(place)));
    let former = stores().filter(|place| !is_in_use(place) && place.attestation.is_none());
    let groups = Vec::from_iter([in_use].into_iter().chain(former.map(|place| vec![place])));
    let mut outcomes = Outcomes::new();
    for places in groups {
        let waits = |tenant: &TenantRecord| {
            let is_due = |place: &PlaceRecord| {
                !tenant.cleanup.iter().any(|cleanup| awaits_soft_delete(cleanup, place, ledger))
            };
            pending_places(tenant, ledger).iter().any(|place| places.contains(place) && is_due(place))
        };
        let waiting = Vec::from_iter(tenants.iter().filter(|(tenant, _)| waits(tenant)).cloned());
        let tenant_ids = Vec::from_iter(waiting.iter().map(|(tenant, _)| tenant.id));
        let swept = match places.first() {
            Some(place) if !waiting.is_empty() => match is_in_use(place) {
                true => former_keys::sweep_stores_in_use(backups, serving, ledger, waiting).await,
                false => former_keys::sweep_former_store(backups, serving, ledger, place, waiting).await,
            },
            _ => continue,
        };
        for tenant_id in tenant_ids {
            let outcome = outcomes.entry(tenant_id).or_default();
            match &swept {
                Ok(swept) => outcome.extend(swept.get(&tenant_id).into_iter().flatten().cloned()),
                Err(error) => outcome.extend(places.iter().map(|place| SweptStore {
                    place_id: place.id.clone(),
                    obstacle: Some(Obstacle::of(error)),
                    ..SweptStore::default()
                })),
            }
        }
    }
    outcomes
}

/// Logs each obstacle that the record of `tenant` doesn't have yet, so that a lasting obstacle is logged once.
fn warn_of_new_obstacles(tenant: &TenantRecord, outcomes: &[SweptStore]) {
    let known = || tenant.cleanup.iter().flat_map(|cleanup| &cleanup.obstacles);
    for (place, obstacle) in
        outcomes.iter().filter_map(|swept| Some((&swept.place_id, swept.obstacle.as_ref()?)))
    {
        if !known().any(|known| known.place_id == *place && known.problem == obstacle.problem) {
            let problem = &obstacle.problem;
            tracing::warn!(tenant = tenant.name, place, problem, "a store still has former keys of a tenant");
        }
    }
}
