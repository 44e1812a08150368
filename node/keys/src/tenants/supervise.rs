//! Keeps a task for each tenant, hears what peers know of them, and raises their alerts.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use coffer_document::{DocumentError, ErrorCode};
use coffer_keyring::TenantId;
use coffer_keyring::verdict::Policy;
use coffer_proto::internal::v1::TenantReport;
use coffer_proto::v1::TenantState;
use coffer_replica::{Serving, now_ms};
use coffer_storage::TenantRecords;
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinSet, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use super::board::Watched;
use super::probe::Prober;
use super::report::{of_member, of_peers};
use super::store;
use crate::Keys;
use crate::alerts::AlertKind;

/// How often databases that wait for an unlock are looked for, as after a snapshot.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// How often peers are asked at most. It is part of the minute for a member that can't reach the service itself.
const PEER_INTERVAL: Duration = Duration::from_secs(2);

/// Tenants that apply their backlogs at once.
const UNLOCKS: usize = 8;

/// How long a key may stay in memory after a lock before a person is called.
const LOCKING_LIMIT_MS: i64 = 10_000;

/// Tenants that an alert names.
const NAMED: usize = 10;

/// Watches the keys of all tenants while the member serves, until it is dropped.
pub async fn supervise(keys: &Arc<Keys>, policy: Policy) -> Infallible {
    let Ok(serving) = &keys.member.serving() else { return std::future::pending().await };
    let listen = async {
        loop {
            sleep(PEER_INTERVAL.min(policy.interval)).await;
            if !keys.tenants.lock().is_empty() {
                hear(keys, serving, &of_peers(keys, false).await);
            }
            free_names(serving).await;
        }
    };
    tokio::select! { never = follow(keys, serving, policy) => never, never = listen => never }
}

/// Starts and ends the tasks as the records change.
async fn follow(keys: &Arc<Keys>, serving: &Arc<Serving>, policy: Policy) -> Infallible {
    let (mut changes, threads) = (serving.engine.system().changes(), Arc::new(Semaphore::new(UNLOCKS)));
    let (mut tasks, mut handles) = (JoinSet::new(), BTreeMap::<TenantId, AbortHandle>::new());
    let mut known = Arc::<TenantRecords>::default();
    loop {
        changes.mark_unchanged();
        if let Some(records) = serving.engine.system().tenants().ok().filter(|now| !Arc::ptr_eq(now, &known))
        {
            for new in update_board(keys, &records) {
                // Before any document of a tenant is in memory.
                coffer_storage::wipe_freed_memory();
                let prober = Prober::new(keys.clone(), serving.clone(), new.clone(), policy);
                handles.insert(new.id, tasks.spawn(prober.run(threads.clone())));
            }
            let gone: Vec<_> =
                handles.extract_if(.., |id, _| !keys.tenants.lock().contains_key(id)).collect();
            for (id, task) in gone {
                task.abort();
                let engine = serving.engine.clone();
                drop(spawn_blocking(move || engine.tenants().forget(id)));
            }
            while tasks.try_join_next().is_some() {}
            known = records;
        }
        review(keys, serving);
        let limit = if handles.is_empty() { PEER_INTERVAL * 30 } else { POLL_INTERVAL };
        drop(timeout(limit, changes.changed()).await);
    }
}

/// Makes the board that of `records`, and returns the new tenants.
fn update_board(keys: &Keys, records: &TenantRecords) -> Vec<Arc<Watched>> {
    let (mut board, mut new) = (keys.tenants.lock(), Vec::new());
    let mut before = std::mem::take(&mut *board);
    for (record, revision) in records.all().iter().filter(|(record, _)| !store::is_gone(record)) {
        let tenant = before.remove(&TenantId(record.id)).unwrap_or_else(|| {
            new.push(Watched::new(record.clone(), *revision));
            new[new.len() - 1].clone()
        });
        if tenant.record.lock().1 != *revision {
            *tenant.record.lock() = (record.clone(), *revision);
            tenant.probe.notify_one();
        }
        board.insert(tenant.id, tenant);
    }
    new
}

/// Has what can be unlocked, and sets the alerts.
fn review(keys: &Keys, serving: &Serving) {
    let (mut locked, mut stuck) = (Vec::new(), Vec::new());
    let tenants: Vec<_> = keys.tenants.lock().values().cloned().collect();
    for tenant in tenants {
        let report = of_member(keys, serving, &tenant);
        let member = report.member.unwrap_or_default();
        match member.state() {
            TenantState::Opening if member.key_version > 0 => tenant.unlock.notify_one(),
            TenantState::Revoked | TenantState::Unavailable => locked.push(tenant.name()),
            TenantState::Damaged => stuck.push(format!("a database of {} doesn't open", tenant.name())),
            TenantState::Locking if now_ms() - member.since_ms > LOCKING_LIMIT_MS => {
                stuck.push(format!("the key of {} is still in memory", tenant.name()));
            }
            _ => {}
        }
        stuck.extend(report.is_full.then(|| format!("the backlog of {} is full", tenant.name())));
    }
    keys.alerts.set(
        AlertKind::TenantLocked,
        "",
        listed(locked).map(|names| format!("tenants without their key: {names}")),
    );
    keys.alerts.set(AlertKind::TenantStuck, "", listed(stuck));
}

fn listed(mut items: Vec<String>) -> Option<String> {
    items.sort();
    let more = items.split_off(items.len().min(NAMED)).len();
    items.extend((more > 0).then(|| format!("and {more} more")));
    (!items.is_empty()).then(|| items.join(", "))
}

/// Acts on the reports of the peers that have answered.
fn hear(keys: &Keys, serving: &Serving, peers: &BTreeMap<u64, Vec<TenantReport>>) {
    let reports =
        || peers.iter().flat_map(|(peer, reports)| reports.iter().map(move |report| (*peer, report)));
    let denied: BTreeSet<_> =
        reports().map(|(_, report)| (report.tenant_id, report.denied_version)).collect();
    let full: BTreeMap<_, _> = reports()
        .filter(|(_, report)| report.is_full)
        .map(|(peer, report)| (report.tenant_id, peer))
        .collect();
    let tenants: Vec<_> = keys.tenants.lock().values().cloned().collect();
    for tenant in tenants {
        let version = tenant.record.lock().0.key_version;
        let told = (version > 0 && denied.contains(&(tenant.id.0, version))).then(Instant::now);
        if std::mem::replace(&mut tenant.seen.lock().told, told).is_none() && told.is_some() {
            tenant.probe.notify_one();
        }
        let refusal = full.get(&tenant.id.0).map(|peer| {
            let why = format!(
                "member {peer} lacks the key of the tenant {}, and has no room for more of its writes: its operator \
                 must give that member the key, or remove the member",
                tenant.name()
            );
            DocumentError::new(ErrorCode::TenantKeyUnavailable, why)
        });
        serving.engine.tenants().refuse_writes(tenant.id, refusal);
    }
}

/// On the leader: deletes the records of removed tenants whose time is over. What fails is tried again.
async fn free_names(serving: &Serving) {
    let Ok(records) = serving.engine.system().tenants() else { return };
    for (tenant, revision) in records.all() {
        if store::is_gone(tenant)
            && tenant.kept_until_ms <= now_ms()
            && serving.with_view(|raft| raft.leads())
        {
            drop(store::delete(serving, &tenant.name, *revision).await);
        }
    }
}
