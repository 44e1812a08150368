//! Locks and unlocks the databases of tenants on this member. No entry does that: it would need a quorum, and could
//! not give a restarted member a key.
//!
//! Invariant: entries wait for no tenant, except for the last parts of a backlog.

mod names;
mod status;

use std::{sync::Arc, time::Instant};

use coffer_document::{DocumentError, ErrorCode};
use coffer_keyring::{DatabaseId, TenantId, TenantKey, planted, secret::SecretKey};
use coffer_proto::internal::v1::{SealedSecret, Section};
use parking_lot::Mutex;
use tokio::sync::watch;

pub use self::status::TenantStatus;
use super::{
    apply::Applier,
    databases::{DatabaseSlot, Databases, Lock, OPENING_LIMIT, TenantKeyState, TenantQueue},
    keys::StorageKeys,
    system::SystemRecords,
    transaction::TransactionManager,
};
use crate::{
    error::StorageError,
    instance::{HeldKey, Key},
};

/// So much of a backlog is applied between two entries: some milliseconds.
const LAST_BYTES: u64 = 256 << 10;

/// A backlog that grows as fast as it is applied gets so many rounds, and then entries wait for the rest.
const MAX_ROUNDS: u32 = 16;

/// The keys of tenants on this member.
pub struct Tenants {
    databases: Arc<Databases>,
    system: Arc<SystemRecords>,
    applier: Arc<Applier>,
    keys: Arc<StorageKeys>,
    transactions: Arc<TransactionManager>,
    /// The key states of removed tenants whose keys some work, such as a restore, still held at the removal.
    forgotten: Mutex<Vec<Arc<TenantKeyState>>>,
}

impl Tenants {
    pub(super) fn new(
        databases: Arc<Databases>,
        system: Arc<SystemRecords>,
        applier: Arc<Applier>,
        keys: Arc<StorageKeys>,
        transactions: Arc<TransactionManager>,
    ) -> Self {
        Self { databases, system, applier, keys, transactions, forgotten: Mutex::default() }
    }

    /// Takes a tenant's key, or its newer versions. `sealing` is the version to encrypt with. Returns false, and takes
    /// nothing, with encryption off, and until the key that it gave up has left its memory.
    pub fn take_key(&self, key: TenantKey, sealing: u32) -> bool {
        assert!((1..=key.version()).contains(&sealing), "the key lacks the version to encrypt with");
        let key_state = self.databases.key_state(key.tenant());
        let before = key_state.state_and_version();
        match key_state.key() {
            Some(held) if held.client_refusal().is_some() => return false,
            Some(held) => held.update(key, sealing),
            None if self.databases.keyring().encryption_enabled() => {
                key_state.take(|| HeldKey::new(key, sealing))
            }
            None => {}
        }
        if key_state.state_and_version() != before {
            key_state.announce();
        }
        key_state.key().is_some()
    }

    /// Shares the key that `live` holds with these restored databases, which are locked when it gives that up.
    ///
    /// # Errors
    /// `Locked`: it has none.
    pub(super) fn borrow_key(&self, live: &Self, tenant: TenantId) -> Result<(), StorageError> {
        self.databases.key_state(tenant).set_borrowed(Some(live.fetch_key(tenant)?));
        Ok(())
    }

    /// A tenant's key, which is fetched if the tenant is idle. Blocks.
    fn fetch_key(&self, tenant: TenantId) -> Result<Arc<HeldKey>, StorageError> {
        let key_state = self.databases.key_state(tenant);
        key_state.want();
        key_state.wait_while(Instant::now() + OPENING_LIMIT, || key_state.is_undecided());
        let why = "this member does not have the key of the database's tenant";
        let unknown = || DocumentError::new(ErrorCode::TenantKeyUnavailable, why);
        key_state.key().ok_or_else(|| StorageError::Locked(key_state.refusal().unwrap_or_else(unknown)))
    }

    /// Encrypts another key under a tenant's. Blocks.
    ///
    /// # Errors
    /// `Locked`: this member can't get the tenant's key.
    pub fn seal_secret(&self, tenant: TenantId, secret: &[u8; 32]) -> Result<SealedSecret, StorageError> {
        let key = self.fetch_key(tenant)?.versions();
        let bytes = key.seal_secret(secret).map_err(|error| StorageError::io("encrypt a secret", error))?;
        Ok(SealedSecret { tenant_id: tenant.0, key_version: key.version(), bytes: bytes.into() })
    }

    /// Reverses [`Tenants::seal_secret`]; `None` if the tenant's key doesn't decrypt it. Blocks.
    ///
    /// # Errors
    /// As [`Tenants::seal_secret`].
    pub fn open_secret(&self, sealed: &SealedSecret) -> Result<Option<SecretKey>, StorageError> {
        Ok(self
            .fetch_key(TenantId(sealed.tenant_id))?
            .versions()
            .open_secret(sealed.key_version, &sealed.bytes))
    }

    /// The names of the collections that an encrypted section of the log drops or renames. `None` if the section is not this
    /// tenant's. Blocks.
    ///
    /// # Errors
    /// `Locked`: this member can't get the tenant's key.
    pub fn removed_collections(
        &self,
        tenant: TenantId,
        section: &Section,
    ) -> Result<Option<Vec<String>>, StorageError> {
        let key = self.fetch_key(tenant)?;
        let opened =
            section.sealed.as_ref().and_then(|sealed| key.open(DatabaseId(section.database_id), sealed).ok());
        Ok(opened.map(|section| {
            let deleted = section.changes.iter().filter(|change| change.value.is_none());
            let names = deleted.filter_map(|change| change.key.strip_prefix(Key::COLLECTIONS));
            names.map(|name| String::from_utf8_lossy(name).into_owned()).collect()
        }))
    }

    /// Closes the restored databases of a tenant, which nobody reads, so that they no longer hold its key.
    ///
    /// # Errors
    /// The disk fails.
    pub(super) fn return_key(&self, tenant: TenantId) -> Result<(), StorageError> {
        self.databases.key_state(tenant).set_borrowed(None);
        for slot in self.slots(tenant) {
            slot.lock().into_iter().for_each(Lock::lock);
            self.databases.unload(&slot)?;
        }
        self.databases.opener().caches.balance();
        Ok(())
    }

    /// Unlocks what it can of a tenant whose key this member has: [`Tenants::status`] reports what stays locked. Blocks.
    pub fn unlock(&self, tenant: TenantId) {
        let key_state = self.databases.key_state(tenant);
        let _turn = key_state.turn();
        let Some(key) = key_state.key() else { return };
        let mut has_applied_files = false;
        for slot in self.slots(tenant) {
            let Some(lock) = slot.lock() else { continue };
            let ahead_until = self.databases.ahead_until().max(slot.backlog().ahead_until());
            // Planted: its files count as those of the published entry.
            if lock.is_locked()
                && !slot.is_damaged()
                && (ahead_until <= self.databases.applied() || planted!(TenantServesWhileAhead))
            {
                match self.unlock_database(&slot, lock) {
                    Ok(()) => has_applied_files |= slot.backlog().note().files > 0,
                    Err(
                        StorageError::Locked(_) | StorageError::Busy(_) | StorageError::DatabaseNotFound(_),
                    ) => {}
                    Err(error) => lock.damage.record(&error),
                }
                key_state.announce();
            }
            if !lock.is_locked() {
                self.keys.follow_tenant_key(slot.id(), key.sealing_version());
            }
        }
        if has_applied_files {
            // A checkpoint deletes the backlog files that were just applied.
            self.databases.request_checkpoint();
        }
        // Every successful probe ends here, hundreds of times a second, and must not wake all who wait for a change.
        key_state.request_review();
    }

    /// Answers all requests of a tenant's clients with `refusal` from now on, also those that are running. Waits for no disk.
    ///
    /// Returns whether this member holds the key, and the caller must remove the key with [`Tenants::lock`]. Until that has
    /// succeeded, the tenant is [being locked](Tenants::is_locking) and accepts no key.
    #[must_use]
    pub fn begin_lock(&self, tenant: TenantId, refusal: DocumentError) -> bool {
        let key_state = self.databases.key_state(tenant);
        let Some(key) = key_state.key() else {
            // Without a key, there is nothing to flush or to close.
            self.lock(tenant, refusal);
            return false;
        };
        let is_first = key.refuse_clients(refusal);
        drop(key);
        key_state.announce();
        is_first
    }

    /// Whether a lock of the tenant has begun, and the key is still in memory. Waits for no disk.
    pub fn is_locking(&self, tenant: TenantId) -> bool {
        self.databases.key_state(tenant).refusal_while_locking().is_some()
    }

    /// Gives a tenant's key up, and closes its databases. Their requests get `refusal`. Blocks.
    ///
    /// The key leaves the memory with the last cursor or transaction that has read one: see [`TenantStatus::state`].
    pub fn lock(&self, tenant: TenantId, refusal: DocumentError) {
        let key_state = self.databases.key_state(tenant);
        let key = {
            let _between_entries = key_state.key().map(|_| self.databases.apply_turn());
            let key = key_state.give_up(refusal.clone());
            self.slots(tenant).iter().filter_map(|slot| slot.lock()).for_each(Lock::lock);
            key
        };
        key_state.announce();
        let Some(key) = key else { return };
        // An unlock that runs ends at its next part.
        let _turn = key_state.turn();
        let mut instances = Vec::new();
        for slot in self.slots(tenant) {
            let unloaded = self.databases.unload(&slot).map(|instance| instances.extend(instance));
            self.stop_on_fault("flush a tenant's database", unloaded);
            self.transactions.conflicts().forget_keys(slot.id());
        }
        self.stop_on_fault("isolate a damaged database", self.databases.isolation().isolate_damaged());
        key.withdraw(refusal);
        instances.iter().for_each(|instance| instance.close());
        self.databases.forget_closed_versions();
    }

    /// Forgets the key of a tenant that nobody has wanted after `since`, or why it has none, and locks its databases, which
    /// are all closed. Returns false if it is in use, or needed for a backlog. Whoever needs it again shows in [`Tenants::wanted`].
    /// Blocks.
    pub fn evict(&self, tenant: TenantId, since: Instant) -> bool {
        let key_state = self.databases.key_state(tenant);
        let _turn = key_state.turn();
        let _between_entries = self.databases.apply_turn();
        // After a copy, thousands of tenants wait minutes for their turn to be unlocked. Nobody would ask for their keys again.
        let awaits_unlock = key_state.refusal().is_none()
            && self
                .slots(tenant)
                .iter()
                .any(|slot| slot.is_locked() && !slot.is_damaged() && slot.has_work());
        if awaits_unlock || !key_state.evict(since) {
            return false;
        }
        for slot in self.slots(tenant) {
            slot.lock().into_iter().for_each(Lock::lock);
            self.transactions.conflicts().forget_keys(slot.id());
        }
        key_state.announce();
        true
    }

    /// Notes a use of a tenant's key, which is fetched if it was evicted.
    pub fn want(&self, tenant: TenantId) {
        self.databases.key_state(tenant).want();
    }

    /// When a tenant's key was last wanted; `None` if not since it was evicted, or since the start.
    pub fn last_wanted(&self, tenant: TenantId) -> Option<Instant> {
        self.databases.key_state(tenant).last_wanted()
    }

    /// Whether an open database, a cursor or a restore holds a tenant's key, or the tenant's closed databases were written lately.
    pub fn is_in_use(&self, tenant: TenantId) -> bool {
        let key_state = self.databases.key_state(tenant);
        key_state.is_in_use() || (key_state.has_deferred_lately() && key_state.key().is_some())
    }

    /// The tenants that were wanted while this member had neither their key nor a verdict.
    pub fn wanted(&self) -> &TenantQueue {
        &self.databases.signals().wanted
    }

    /// The tenants whose [status](Self::status) may have changed. A tenant that is [not settled](TenantStatus::is_settled)
    /// changes without being listed here.
    pub fn changed(&self) -> &TenantQueue {
        &self.databases.signals().changed
    }

    /// Forgets a tenant that was removed. Blocks.
    pub fn forget(&self, tenant: TenantId) {
        self.lock(
            tenant,
            DocumentError::new(ErrorCode::TenantKeyUnavailable, "the database's tenant was removed"),
        );
        let mut forgotten = self.forgotten.lock();
        forgotten.push(self.databases.key_state(tenant));
        forgotten.retain(|key_state| key_state.is_in_use());
        self.databases.forget_key_state(tenant);
    }

    /// Gives up the keys of erased tenants, and returns whether those keys have left this member's memory. That includes
    /// all versions of tenants' records from before the change in the entry `changed_at`, because a record contains
    /// its tenant's managed key. Blocks.
    pub(crate) fn drop_former_keys(&self, changed_at: u64) -> bool {
        // This read also replaces the version that the engine has cached.
        let Ok(records) = self.system.tenants() else { return false };
        let mut are_gone = !records.is_version_held_before(changed_at);
        for (tenant, _) in records.all() {
            let id = TenantId(tenant.id);
            if tenant.removed_ms == 0 || tenant.key_version > 0 || tenant.erasure.is_none() {
                continue;
            }
            // A probe that was running at the removal may have handed the key over again.
            if self.databases.has_key_state(id) {
                self.forget(id);
            }
            are_gone &= !self.forgotten.lock().iter().any(|state| state.id() == id && state.is_in_use());
        }
        are_gone
    }

    /// Has this member, when it leads, refuse a tenant's writes, or take them again.
    pub fn refuse_writes(&self, tenant: TenantId, refusal: Option<DocumentError>) {
        self.databases.key_state(tenant).refuse_writes(refusal);
    }

    /// The number of databases whose stored backlog this member has yet to apply, as after a copy. Those of tenants that are
    /// locked here are left out, also after their eviction.
    pub fn databases_catching_up(&self) -> usize {
        let is_opening =
            |lock: &Lock| lock.is_locked() && lock.is_opening() && lock.key_state.last_wanted().is_some();
        let is_catching_up = |slot: &Arc<DatabaseSlot>| {
            let has_stored_parts = slot.backlog().has_stored_parts();
            has_stored_parts && slot.lock().is_some_and(is_opening) && slot.has_work()
        };
        self.databases.slots().into_iter().filter(is_catching_up).count()
    }

    /// False if there has been no tenant since the start.
    pub fn exist(&self) -> bool {
        self.databases.has_tenants()
    }

    /// Changes with a tenant's key or its version, and when a database is locked, unlocked, found damaged or repaired.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.databases.signals().any_change.subscribe()
    }

    fn slots(&self, tenant: TenantId) -> Vec<Arc<DatabaseSlot>> {
        self.databases.map().of_tenant(tenant)
    }

    /// Applies most of the backlog beside the entries, and the rest between two of them. A closed database whose backlog can wait
    /// stays closed.
    fn unlock_database(&self, slot: &Arc<DatabaseSlot>, lock: &Lock) -> Result<(), StorageError> {
        let proceed = || match lock.key_state.key() {
            Some(key) if !self.databases.is_stopping() => key.check(),
            _ => Err(lock.refusal()),
        };
        // Planted: its files count as complete.
        let has_work =
            || self.databases.backlogs().must_open_to_unlock(slot) && !planted!(TenantServesBeforeBacklog);
        for round in 0.. {
            let instance = match has_work() {
                true => {
                    Some(self.databases.load(slot, true)?.ok_or(StorageError::DatabaseNotFound(slot.id()))?)
                }
                false => slot.loaded(),
            };
            if let (Some(instance), Some(key)) = (&instance, lock.key_state.key()) {
                instance.take_tenant_key(&key, self.databases.opener());
            }
            proceed()?;
            let view = slot.backlog().clone();
            instance.iter().try_for_each(|instance| self.applier.apply_backlog(instance, &view, proceed))?;

            let _between_entries = self.databases.published_turn()?;
            proceed()?;
            let rest = slot.backlog().clone();
            let is_long = rest.bytes().saturating_sub(view.bytes()) > LAST_BYTES
                || rest.note().files > view.note().files;
            match instance {
                None if has_work() => continue,
                None => {}
                Some(_) if is_long && round < MAX_ROUNDS => continue,
                Some(instance) => {
                    self.applier.apply_backlog(&instance, &rest, proceed)?;
                    // Twice, or snapshots would keep the version from before the backlog, which lacks their writes.
                    drop(instance.publish());
                    self.databases.publish(self.databases.applied(), None, &[instance]);
                }
            }
            if planted!(TenantServesBeforeBacklog) {
                slot.backlog().clear();
            }
            lock.unlock();
            break;
        }
        Ok(())
    }

    fn stop_on_fault(&self, what: &str, result: Result<(), StorageError>) {
        if let Err(error) = result
            && !self.databases.is_closed()
        {
            self.databases.log().fail(&format!("{what}: {error}"));
        }
    }
}
