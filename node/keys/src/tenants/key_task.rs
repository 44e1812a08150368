//! The task that keeps one awake tenant's key on one member. For a customer key, the task runs the
//! [monitor](crate::monitor). A managed key comes straight from the tenant's record, and a tenant without a key stays
//! locked until the leader has made its first key.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use coffer_document::{DocumentError, ErrorCode};
use coffer_keyring::kms::KeyName;
use coffer_proto::MANAGED_KEY;
use coffer_proto::internal::v1::TenantRecord;
use coffer_replica::Serving;
use coffer_replica::system_records::Expect;
use coffer_verdict::{Lock, Machine, Policy};
use tokio::time::{Instant, sleep, timeout};

use super::customer_key::{End, TenantKeyUser};
use super::external_id::{self, NamedBy};
use super::key_holder::{KeyHolder, ProbeResult};
use super::lingering_key::watch_locks;
use super::login::TenantService;
use super::registry::AwakeTenant;
use super::store;
use super::unlock_queue::UnlockQueue;
use super::wake_queue::{PERMIT_TIMEOUT, WakePermit};
use crate::Keys;
use crate::cmk::run_on;
use crate::monitor::Monitor;

/// Keeps a tenant's key until the key is evicted. `permit` limits how many tenants wake at once, and is released after the
/// first probe. Unlocking the tenant's databases waits for its turn in `unlocks`, and delays no probe.
pub(super) async fn run(
    keys: Arc<Keys>,
    serving: Arc<Serving>,
    tenant: Arc<AwakeTenant>,
    policy: Policy,
    permit: WakePermit,
    unlocks: Arc<UnlockQueue>,
) {
    let release_permit = async {
        drop(timeout(PERMIT_TIMEOUT, tenant.has_status.notified()).await);
        drop(permit);
        std::future::pending().await
    };
    tokio::select! {
        () = follow_record(KeyHolder::new(keys.clone(), serving.clone(), tenant.clone(), policy)) => {}
        () = watch_locks(&keys, &serving, &tenant) => {}
        () = unlock_on_request(&keys, &serving, &tenant, &unlocks) => {}
        () = release_permit => {}
    }
}

/// Unlocks the tenant's databases whenever [`AwakeTenant::unlock`] asks for that. Never returns.
async fn unlock_on_request(keys: &Keys, serving: &Serving, tenant: &AwakeTenant, unlocks: &UnlockQueue) {
    let engine = &serving.engine;
    loop {
        tenant.unlock.notified().await;
        let wanted_before = engine.tenants().last_wanted(tenant.id);
        // A waiting request wants the key again whenever another tenant is unlocked, and the next review notifies this task.
        let needed = async {
            while engine.tenants().last_wanted(tenant.id) == wanted_before {
                tenant.unlock.notified().await;
            }
        };
        let _turn = unlocks.turn(needed).await;
        let engine = engine.clone();
        let id = tenant.id;
        drop(keys.access.member_runtime().spawn_blocking(move || engine.tenants().unlock(id)).await);
    }
}

/// Gets the tenant's key in the way that the tenant's current record calls for. Returns when the key is evicted.
async fn follow_record(mut holder: KeyHolder) {
    loop {
        let (record, revision) = holder.tenant.record.lock().clone();
        let is_encrypted = holder.serving.keyring.encryption_enabled();
        let flow = match customer_key(&record).filter(|_| is_encrypted) {
            Some(cmk) => monitor_customer_key(&mut holder, cmk, record, revision).await,
            None => {
                let pause = use_key_in_record(&mut holder, record, revision).await;
                wait(&mut holder, pause).await
            }
        };
        if flow.is_break() {
            return;
        }
    }
}

/// Returns the customer key that wraps the tenant's key, or `None` if the key is managed or has not been made yet.
pub(super) fn customer_key(record: &TenantRecord) -> Option<KeyName> {
    (record.key_version > 0 && record.key != MANAGED_KEY).then(|| KeyName::parse(&record.key).ok()).flatten()
}

/// Monitors the tenant's customer key for as long as the tenant has one. Breaks if the tenant's key was evicted.
async fn monitor_customer_key(
    holder: &mut KeyHolder,
    cmk: KeyName,
    record: TenantRecord,
    revision: u64,
) -> ControlFlow<()> {
    let policy = holder.policy;
    let key_age = u64::try_from(holder.serving.now_ms().saturating_sub(record.key_created_ms)).unwrap_or(0);
    let machine = Machine::of_tenant(policy, cmk.clone(), Duration::from_millis(key_age));
    let machine = if holder.is_granted() { machine.unlocked() } else { machine };
    let mut user = TenantKeyUser::new(holder, cmk, record, revision);
    match Monitor::new(&mut user, machine, policy, Instant::now()).run().await {
        End::Evicted => ControlFlow::Break(()),
        End::NoCustomerKey => ControlFlow::Continue(()),
    }
}

/// Gives the engine a managed key, or locks a tenant that has no usable key. Returns the pause until the next attempt.
async fn use_key_in_record(holder: &mut KeyHolder, record: TenantRecord, revision: u64) -> Duration {
    let obstacle = match record.key_version {
        _ if !holder.serving.keyring.encryption_enabled() => "encryption is off on this member".to_owned(),
        0 if record.key.is_empty() => "no customer key was named for it yet".to_owned(),
        0 => {
            let (keys, serving, record) = (holder.keys.clone(), holder.serving.clone(), record.clone());
            let made = async move { make_first_key(&keys, &serving, record, revision).await };
            run_on(&holder.keys.access.member_runtime(), made).await.unwrap_or_default()
        }
        _ => match async { TenantService::new(&holder.keys, &record)?.unwrap(&record).await }.await {
            Ok(key) => {
                let retake_after = holder.take_key(&record, key);
                holder.publish(&record, None, &ProbeResult::GRANTED, None);
                return retake_after.unwrap_or(holder.policy.interval);
            }
            Err(error) => {
                let result = ProbeResult::of_unusable_record(error);
                holder.lock(&record.name, Lock::Unavailable, &result);
                holder.publish(&record, Some(Lock::Unavailable), &result, None);
                return holder.policy.interval / 2;
            }
        },
    };
    let why = format!(
        "the tenant {} has no usable key yet: `coffer tenant show` tells its operator why",
        record.name
    );
    holder.refuse_requests(DocumentError::new(ErrorCode::TenantKeyUnavailable, why));
    holder.set_status(Some(Lock::Unavailable), obstacle, None);
    holder.policy.interval / 2
}

/// Creates the tenant's first key and wraps it with the customer key. Only the leader does this. Returns the reason why the
/// tenant has no key yet, for its status.
async fn make_first_key(keys: &Keys, serving: &Serving, mut record: TenantRecord, revision: u64) -> String {
    if !serving.with_view(|raft| raft.leads()) {
        return "the leader has not been able to use its customer key yet".to_owned();
    }
    let wrapped =
        async { TenantService::new(keys, &record)?.wrap_next(&mut record, None, serving.now_ms()).await };
    if let Err(error) = wrapped.await {
        return error.to_string();
    }
    if let Err(error) = external_id::admit(keys, serving, &record, NamedBy::of_pending_key(&record)).await {
        return error.to_string();
    }
    let stored = store::put(serving, &record, Expect::Revision(revision)).await;
    stored.err().map(|error| error.to_string()).unwrap_or_default()
}

/// Waits for `pause`, or until the tenant's record changes. Breaks if the tenant's key was evicted meanwhile.
async fn wait(holder: &mut KeyHolder, pause: Duration) -> ControlFlow<()> {
    let mut pause = std::pin::pin!(sleep(pause));
    let tenant = holder.tenant.clone();
    loop {
        tokio::select! {
            biased;
            () = tenant.probe.notified() => return ControlFlow::Continue(()),
            () = &mut pause => return ControlFlow::Continue(()),
            () = tenant.evict.notified() => holder.evict().await?,
        }
    }
}
