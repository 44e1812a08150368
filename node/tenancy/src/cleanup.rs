//! Has a tenant's former keys destroyed on all members and in all backups, and notes the progress in its record.
//!
//! A conversion has two cleanups. The first stores the keys of the earlier backups under the conversion's secret. The second begins when
//! that secret has left the record, and destroys it together with the keys that need no secret.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_backup::Backups;
use coffer_backup::former_keys::{self, Obstacle, last_backup_id};
use coffer_keys::Keys;
use coffer_keys::tenants::{Survey, store};
use coffer_proto::internal::v1::{CleanupRecord, TenantRecord};
use coffer_proto::message;
use coffer_proto::v1::{MemberCleanup, TenantCleanup};
use coffer_replica::system_records::{self, Expect};
use coffer_replica::{PausePoint, ServiceError, Serving};
use coffer_storage::{SHREDDING_ORDER, SystemKind, TenantRecords};

use crate::{next_round, note_failure};

/// The pause before the backups are tried again for a tenant. It grows with the time that has passed since the first try.
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_mins(15);

/// Most tenants in one pass over the backups, during which nothing else changes the stores.
const TENANTS_PER_PASS: usize = 64;

pub(crate) async fn on_members(keys: &Keys, serving: &Serving) -> Infallible {
    loop {
        let records = next_round(serving).await;
        for (tenant, revision) in records.all() {
            if has_completed_conversion(tenant) {
                note_failure(
                    tenant,
                    store::edit(serving, tenant, |tenant| begin_after_conversion(serving, tenant)).await,
                );
            } else if tenant.cleanup.as_ref().is_some_and(|cleanup| cleanup.log_index == 0) {
                note_failure(tenant, note_start(serving, tenant, *revision).await);
            }
        }
        if let Err(error) = follow_members(keys, serving, &records).await {
            tracing::debug!(%error, "can't have the members shred former keys of tenants now");
        }
    }
}

fn has_completed_conversion(tenant: &TenantRecord) -> bool {
    !tenant.is_converting
        && tenant.conversion_secret.as_ref().is_some_and(|secret| secret.last_chain.is_none())
}

fn begin_after_conversion(serving: &Serving, tenant: &mut TenantRecord) -> Result<(), ServiceError> {
    if has_completed_conversion(tenant) {
        let last_chain = Some(last_backup_id(serving)?);
        tenant.conversion_secret.iter_mut().for_each(|secret| secret.last_chain = last_chain);
        store::begin_cleanup(tenant, false, serving.now_ms());
    }
    Ok(())
}

/// Changes a cleanup, unless a later one has replaced the one that `seen` has.
async fn edit_cleanup(
    serving: &Serving,
    seen: &TenantRecord,
    change: impl Fn(&mut TenantRecord) -> Result<(), ServiceError>,
) -> Result<(TenantRecord, bool), ServiceError> {
    let identity =
        |tenant: &TenantRecord| Some((tenant.cleanup.as_ref()?.log_index, store::progress(tenant)?.began_ms));
    store::edit(
        serving,
        seen,
        |tenant| if identity(tenant) == identity(seen) { change(tenant) } else { Ok(()) },
    )
    .await
}

/// The entry that has begun a cleanup can't know its own index.
async fn note_start(serving: &Serving, tenant: &TenantRecord, revision: u64) -> Result<(), ServiceError> {
    let note = |tenant: &mut TenantRecord| {
        let last_job = last_backup_id(serving)?;
        tenant.cleanup =
            tenant.cleanup.take().map(|cleanup| CleanupRecord { log_index: revision, last_job, ..cleanup });
        Ok(())
    };
    edit_cleanup(serving, tenant, note).await.map(drop)
}

/// Keeps the order to shred in force while a cleanup needs it, and notes which members are done.
async fn follow_members(keys: &Keys, serving: &Serving, records: &TenantRecords) -> Result<(), ServiceError> {
    let start = |tenant: &TenantRecord| tenant.cleanup.as_ref().map_or(0, |cleanup| cleanup.log_index);
    let waiting = Vec::from_iter(
        records.all().map(|(tenant, _)| tenant).filter(|tenant| store::awaits_members(tenant)),
    );
    let kind = SystemKind::TenantPolicy;
    let raft = &serving.raft;
    let order = serving.engine.system().record(kind, SHREDDING_ORDER);
    let order = order
        .map_err(|error| ServiceError::from_storage("read the order to shred", &error))?
        .map(|order| order.revision);
    let Some(latest) = waiting.iter().map(|tenant| start(tenant)).max() else {
        if let Some(revision) = order {
            system_records::remove(
                raft,
                kind.number(),
                SHREDDING_ORDER,
                Expect::Revision(revision),
                store::RAFT_LIMIT,
            )
            .await?;
        }
        return Ok(());
    };
    if latest > order.unwrap_or(0) {
        system_records::put(
            raft,
            kind.number(),
            SHREDDING_ORDER,
            Expect::Anything,
            Vec::new(),
            store::RAFT_LIMIT,
        )
        .await?;
        serving.reach(PausePoint::ShreddingOrdered).await;
    }
    let shredded = Survey::of_members(keys, serving).await.shredded_indexes();
    for tenant in waiting.into_iter().filter(|tenant| start(tenant) != 0) {
        let now_ms = serving.now_ms();
        let note = |tenant: &mut TenantRecord| {
            let log_index = start(tenant);
            progress_mut(tenant)
                .into_iter()
                .for_each(|progress| note_members(progress, log_index, &shredded, now_ms));
            Ok(())
        };
        let mut noted = tenant.clone();
        note(&mut noted)?;
        if noted != *tenant {
            audit_end(keys, edit_cleanup(serving, tenant, note).await?);
        }
    }
    Ok(())
}

fn progress_mut(tenant: &mut TenantRecord) -> Option<&mut TenantCleanup> {
    tenant.cleanup.as_mut()?.progress.as_mut()
}

/// `shredded` has all present members, each with the entry up to which it is done.
fn note_members(progress: &mut TenantCleanup, log_index: u64, shredded: &BTreeMap<u64, u64>, now_ms: i64) {
    let mut members = BTreeMap::from_iter(progress.members.iter().map(|member| (member.member_id, *member)));
    for (member_id, index) in shredded {
        let member =
            members.entry(*member_id).or_insert_with(|| message!(MemberCleanup { member_id: *member_id }));
        if member.done_ms == 0 && *index >= log_index {
            member.done_ms = now_ms;
        }
    }
    for member in members.values_mut() {
        member.was_removed = member.done_ms == 0 && !shredded.contains_key(&member.member_id);
    }
    if progress.members_ms == 0 && members.values().all(|member| member.done_ms != 0 || member.was_removed) {
        progress.members_ms = now_ms;
    }
    progress.members = members.into_values().collect();
}

fn audit_end(keys: &Keys, (tenant, has_changed): (TenantRecord, bool)) {
    if has_changed && store::progress(&tenant).is_some_and(store::is_complete) {
        let what = if store::is_erased(&tenant) { "its keys were" } else { "its former keys were" };
        store::audit(
            keys,
            &tenant.name,
            format!("{what} destroyed on all present members and in all backups"),
        );
    }
}

/// When the backups were first tried for a cleanup, and when they are next.
struct Tries {
    first: Instant,
    next: Instant,
}

pub(crate) async fn in_backups(backups: &Arc<Backups>, serving: &Serving) -> Infallible {
    // By the id of a tenant and the log index of its cleanup.
    let mut tried = HashMap::<(u64, u64), Tries>::new();
    let name =
        |tenant: &TenantRecord| (tenant.id, tenant.cleanup.as_ref().map_or(0, |cleanup| cleanup.log_index));
    loop {
        let records = next_round(serving).await;
        let now = Instant::now();
        let is_waiting = |tenant: &TenantRecord| {
            name(tenant).1 != 0 && store::progress(tenant).is_some_and(|progress| progress.backups_ms == 0)
        };
        let waiting = Vec::from_iter(records.all().filter(|(tenant, _)| is_waiting(tenant)));
        tried = waiting.iter().filter_map(|(tenant, _)| tried.remove_entry(&name(tenant))).collect();
        let is_due = |tenant: &TenantRecord| tried.get(&name(tenant)).is_none_or(|tries| tries.next <= now);
        let due = Vec::from_iter(
            waiting.into_iter().filter(|(tenant, _)| is_due(tenant)).take(TENANTS_PER_PASS).cloned(),
        );
        if due.is_empty() {
            continue;
        }
        let outcome = former_keys::destroy(backups, serving, due.clone()).await;
        serving.reach(PausePoint::BackupKeysDestroyed).await;
        for (tenant, _) in &due {
            let tries = tried.entry(name(tenant)).or_insert(Tries { first: now, next: now });
            tries.next = Instant::now() + (tries.first.elapsed() / 4).clamp(MIN_PAUSE, MAX_PAUSE);
            let obstacle = match &outcome {
                Ok(obstacles) => obstacles.get(&tenant.id).cloned(),
                Err(error) => Some(Obstacle::of(error)),
            };
            let seen_secret = tenant.conversion_secret.clone();
            let note = |tenant: &mut TenantRecord| {
                // Otherwise another conversion has begun, whose databases this pass didn't know.
                if tenant.conversion_secret == seen_secret {
                    note_backups(tenant, obstacle.clone(), serving.now_ms());
                }
                Ok(())
            };
            note_failure(
                tenant,
                edit_cleanup(serving, tenant, note).await.map(|edited| audit_end(&backups.keys, edited)),
            );
        }
    }
}

fn note_backups(tenant: &mut TenantRecord, obstacle: Option<Obstacle>, now_ms: i64) {
    if obstacle.is_none() && tenant.conversion_secret.is_some() {
        // While a conversion runs, its secret must stay, and the cleanup after it starts over.
        if tenant.conversion_secret.take_if(|secret| secret.last_chain.is_some()).is_some() {
            store::begin_cleanup(tenant, false, now_ms);
        }
    } else if let Some(progress) = progress_mut(tenant) {
        progress.backups_ms = if obstacle.is_none() { now_ms } else { 0 };
        let Obstacle { problem, locked_until_ms } = obstacle.unwrap_or_default();
        progress.backups_problem = problem;
        progress.locked_until_ms = locked_until_ms;
    }
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::ConversionSecret;

    use super::*;

    #[test]
    fn a_silent_member_holds_up_the_cleanup_and_a_removed_one_stays_on_its_list() {
        let mut progress = TenantCleanup::default();
        note_members(&mut progress, 10, &BTreeMap::from([(1, 10), (2, 9), (3, 0)]), 100);
        note_members(&mut progress, 10, &BTreeMap::from([(1, 0), (2, 11), (3, 0)]), 200);
        assert_eq!(progress.members_ms, 0);
        note_members(&mut progress, 10, &BTreeMap::from([(1, 0), (2, 11)]), 300);
        let members =
            Vec::from_iter(progress.members.iter().map(|member| (member.done_ms, member.was_removed)));
        assert_eq!((members, progress.members_ms), (vec![(100, false), (200, false), (0, true)], 300));
    }

    #[test]
    fn the_backups_are_not_done_while_the_record_has_a_conversion_secret() {
        for last_chain in [None, Some(1)] {
            let conversion_secret = Some(ConversionSecret { last_chain, ..ConversionSecret::default() });
            let mut tenant = TenantRecord { conversion_secret, ..TenantRecord::default() };
            store::begin_cleanup(&mut tenant, false, 1);
            note_backups(&mut tenant, None, 1);
            assert_eq!(store::progress(&tenant).unwrap().backups_ms, 0);
            assert_eq!(tenant.conversion_secret.is_some(), last_chain.is_none());
        }
    }
}
