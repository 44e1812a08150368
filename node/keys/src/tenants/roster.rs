//! Decides which tenants are awake on this member, and runs a task for each. All tenants are awake, unless there are more
//! than `encryption.tenant_keys`. Then only the tenants that were needed last stay awake.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use coffer_keyring::TenantId;
use coffer_replica::Serving;
use coffer_storage::TenantRecords;
use coffer_verdict::Policy;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::{AbortHandle, JoinSet, spawn_blocking};
use tokio::time::Instant;

use super::key_task;
use super::registry::AwakeTenant;
use super::store;
use super::unlock_queue::UnlockQueue;
use super::wake_queue::{WakePermit, WakeQueue};
use crate::Keys;

/// The most changed records that wake their tenants on a crowded member. More changes at once come from a start or a
/// snapshot, and nobody waits for their probes.
const FEW_CHANGES: usize = 64;

/// The pause between two looks for tenants to evict, for each awake tenant. Thousands can be awake for good, because they are in use.
const EVICTION_PAUSE_PER_TENANT: Duration = Duration::from_millis(1);

/// The tasks of the awake tenants.
pub(super) struct Roster {
    keys: Arc<Keys>,
    serving: Arc<Serving>,
    policy: Policy,
    records: Arc<TenantRecords>,
    /// The names of all tenants, including the idle ones.
    known: HashMap<TenantId, String>,
    tasks: JoinSet<()>,
    /// The tenants whose monitors have ended by an eviction since the last update.
    ended: Arc<Mutex<Vec<TenantId>>>,
    /// Notified when a monitor has ended, and when another monitor can start.
    needs_update: Arc<Notify>,
    handles: BTreeMap<TenantId, AbortHandle>,
    wakes: WakeQueue,
    unlocks: Arc<UnlockQueue>,
    /// When the roster last looked for tenants to evict.
    evicted: Instant,
}

impl Roster {
    /// Creates a roster without awake tenants. The owner must call [`Self::update`] whenever `needs_update` is notified.
    pub(super) fn new(
        keys: Arc<Keys>,
        serving: Arc<Serving>,
        policy: Policy,
        needs_update: Arc<Notify>,
    ) -> Self {
        let (records, known, tasks, ended, handles) = Default::default();
        Self {
            keys,
            serving,
            policy,
            records,
            known,
            tasks,
            handles,
            ended,
            wakes: WakeQueue::new(needs_update.clone()),
            needs_update,
            unlocks: Arc::new(UnlockQueue::new()),
            evicted: Instant::now(),
        }
    }

    /// Whether more tenants are awake than this member should keep keys for.
    pub(super) fn is_crowded(&self) -> bool {
        self.handles.len() > self.limit()
    }

    fn note_eviction(&mut self, id: TenantId) {
        self.end(id);
        // A request has come while the evicted tenant was still in the registry.
        if self.serving.engine.tenants().last_wanted(id).is_some() {
            self.wakes.add(id);
        }
    }

    pub(super) fn knows(&self, id: TenantId) -> bool {
        self.known.contains_key(&id)
    }

    /// Follows the records, and wakes the tenants that are wanted.
    pub(super) fn update(&mut self) {
        while self.tasks.try_join_next().is_some() {}
        let ended = std::mem::take(&mut *self.ended.lock());
        ended.into_iter().for_each(|id| self.note_eviction(id));
        let engine = &self.serving.engine;
        // The wanted tenants are read before the records, so that the records include all of them.
        let wanted = engine.tenants().wanted().take();
        let changed = engine.system().tenants().ok().filter(|now| !Arc::ptr_eq(now, &self.records));
        let known_revision = changed.map(|records| self.follow(records));
        wanted.into_iter().filter(|id| !self.handles.contains_key(id)).for_each(|id| self.wakes.add(id));
        while let Some((id, permit)) = self.wakes.next() {
            self.wake(id, permit);
        }
        // The revision is stored last, or a report would take a new tenant for idle before the tenant is woken.
        if let Some(revision) = known_revision {
            self.keys.tenants.known_revision.store(revision, Ordering::Release);
        }
    }

    /// Evicts the keys that were needed least recently, while too many tenants are awake.
    pub(super) fn evict_idle(&mut self) {
        let excess = self.handles.len().saturating_sub(self.limit());
        if excess == 0 || self.evicted.elapsed() < EVICTION_PAUSE_PER_TENANT * self.handles.len() as u32 {
            return;
        }
        self.evicted = Instant::now();
        let tenants = self.serving.engine.tenants();
        let mut unused = self.keys.tenants.all();
        unused.retain(|tenant| !tenants.is_in_use(tenant.id) && !tenant.record.lock().0.is_converting);
        unused.sort_by_cached_key(|tenant| tenants.last_wanted(tenant.id));
        let is_old =
            |id| tenants.last_wanted(id).is_none_or(|wanted| wanted.elapsed() > self.policy.interval);
        unused
            .iter()
            .take(excess)
            .filter(|tenant| is_old(tenant.id))
            .for_each(|tenant| tenant.evict.notify_one());
    }

    fn limit(&self) -> usize {
        self.keys.access.config().tenant_keys
    }

    /// Wakes, updates and ends tenants according to new `records`. Returns the revision of the newest record, or 0 if there
    /// are no records.
    fn follow(&mut self, records: Arc<TenantRecords>) -> u64 {
        let earlier = std::mem::replace(&mut self.records, records.clone());
        let [changed, replaced] = records.changes_since(&earlier);
        let wakes_all = records.all().len() <= self.limit() || changed.len() <= FEW_CHANGES;
        for (record, revision) in changed.iter().filter(|(record, _)| !store::is_gone(record)) {
            let id = TenantId(record.id);
            // Wiping must begin before any document of a tenant is in memory.
            coffer_storage::wipe_freed_memory();
            self.known.insert(id, record.name.clone());
            let is_wanted = self.serving.engine.tenants().last_wanted(id).is_some();
            if let Some(tenant) = self.keys.tenants.get(id) {
                *tenant.record.lock() = (record.clone(), *revision);
                tenant.probe.notify_one();
            } else if wakes_all || is_wanted || record.is_converting {
                self.wakes.add(id);
            }
        }
        for (former, _) in replaced {
            let id = TenantId(former.id);
            let is_live = records
                .named(&former.name)
                .is_some_and(|(record, _)| record.id == id.0 && !store::is_gone(record));
            // A removed tenant keeps its usage while it has its record, because a restore can bring the tenant back.
            if records.named(&former.name).is_none_or(|(record, _)| record.id != id.0) {
                self.keys.member.requests().memory().meter().forget(id.0);
            }
            if !is_live && self.known.remove(&id).is_some() {
                self.end(id);
                let engine = self.serving.engine.clone();
                drop(spawn_blocking(move || engine.tenants().forget(id)));
            }
        }
        let known = self.keys.tenants.known_revision.load(Ordering::Acquire);
        let newest = changed.iter().map(|(_, revision)| *revision).fold(known, u64::max);
        if records.all().len() == 0 { 0 } else { newest }
    }

    fn wake(&mut self, id: TenantId, permit: WakePermit) {
        let found = self.known.get(&id).and_then(|name| self.records.named(name));
        let Some((record, revision)) = found.filter(|_| !self.handles.contains_key(&id)) else { return };
        self.serving.engine.tenants().want(id);
        let tenant = AwakeTenant::new(record.clone(), *revision);
        self.keys.tenants.awake.lock().insert(id, tenant.clone());
        let task = key_task::run(
            self.keys.clone(),
            self.serving.clone(),
            tenant,
            self.policy,
            permit,
            self.unlocks.clone(),
        );
        let (ended, needs_update) = (self.ended.clone(), self.needs_update.clone());
        let task = async move {
            task.await;
            ended.lock().push(id);
            needs_update.notify_one();
        };
        let runtime = self.keys.access.tenant_runtime().cloned().unwrap_or_else(Handle::current);
        self.handles.insert(id, self.tasks.spawn_on(task, &runtime));
    }

    fn end(&mut self, id: TenantId) {
        self.handles.remove(&id).iter().for_each(AbortHandle::abort);
        self.keys.tenants.awake.lock().remove(&id);
        self.serving.engine.tenants().changed().add(id);
    }
}
