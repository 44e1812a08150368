//! The methods of `Databases` that concern the databases of tenants: their keys, their backlogs, and when their files
//! can be trusted.
//!
//! Terms:
//! - A *section* is one database's part of a log entry. A tenant's sections are encrypted with the tenant's key
//!   (`SealedSection`).
//! - A *backlog* holds the committed sections that this member could not apply, because the database was locked or closed.
//!   `backlog().note()` describes the backlog's files, and has the times of the database's newest sections.
//! - `slot.lock()` takes no mutex. It returns the `Lock` that every tenant's database has, locked or not, with its key
//!   state and damage. `Lock::lock` marks the database as locked.
//! - A database's *note* (`CheckpointDatabase`) is the last recorded summary of its files. `note.writes_end` is one
//!   more than the index of the last entry known to be in them. `slot.writes_end()` also counts later writes and the
//!   backlog.
//! - A tenant is *idle* while this member has not asked for its key, or has evicted the key after disuse.
//! - A *conversion* puts an existing database under a tenant's key. The keystore, which `keyring` reads and writes, has
//!   a *mark* for each tenant's database, with the tenant and any conversion.
//! - An *image* is the form in which snapshots and backups carry a tenant's database: its encrypted files, its backlog
//!   and the sender's key of the database.
//! - A write is *published* once readers can see it. `applied()` and `published_index()` both name the last published
//!   entry.

use std::sync::{Arc, atomic::Ordering};
use std::time::Instant;

use coffer_keyring::{DatabaseId, KeyOwner, TenantId};
use coffer_proto::internal::v1::CheckpointDatabase;

use super::{DatabaseSlot, Databases, OPENING_LIMIT, Signals, TenantKeyState};
use crate::{
    encrypted_fs::KeySource,
    engine::{records::TenantRecords, state::State},
    error::StorageError,
    instance::{BacklogFiles, RingKeys},
    raft_types::LogId,
};

impl Databases {
    /// Whether a database can't be served by this member now. False if it doesn't exist.
    ///
    /// A database is locked while this member lacks the tenant's key, until its backlog is applied, while its files may
    /// be ahead of the published entry (see `ahead_until`), and while it is damaged. Requests are refused elsewhere, by
    /// `instance`. This check serves callers such as those that must discard what they keep in memory about a locked
    /// database.
    pub fn is_locked(&self, id: DatabaseId) -> bool {
        self.map().get(id).is_ok_and(|slot| slot.is_locked())
    }

    /// The tenant that owns a database; `None` if the database belongs to no tenant or doesn't exist.
    ///
    /// The answer comes from the database's slot, so it needs no key. The slot follows the keystore's mark, which a
    /// conversion writes a moment earlier.
    pub fn tenant_of(&self, id: DatabaseId) -> Option<TenantId> {
        Some(self.map().get(id).ok()?.lock()?.key_state.id())
    }

    /// Whether a database is locked, and all its writes are known to be from before the wall time `wall_ms`. A change
    /// stream that starts at that time can skip such a database, and needs no key for it.
    pub(in crate::engine) fn is_locked_and_unchanged_since(&self, name: &str, wall_ms: i64) -> bool {
        let Some(slot) = self.id(name).and_then(|id| self.map().get(id).ok()) else { return false };
        if !slot.is_locked() {
            return false;
        }
        let note = slot.backlog().note();
        // Every section advances `note.wall_ms`, also one that is applied at once and never enters the backlog. But
        // that time covers only the sections before `note.wall_end`, so there must be no later write.
        note.wall_ms < wall_ms && note.wall_end >= slot.writes_end()
    }

    /// Whether a database exists and this member, as the leader, would accept writes for it. The only reason for a
    /// refusal is that the tenant's backlog is full on some member. Checks neither whether the database is locked nor
    /// whether this member leads.
    ///
    /// Background work, such as index builds and expiry, uses this to skip databases. The writes of clients don't pass
    /// through here.
    pub(in crate::engine) fn takes_writes(&self, id: DatabaseId) -> bool {
        self.map()
            .get(id)
            .is_ok_and(|slot| slot.lock().is_none_or(|lock| lock.key_state.check_writable().is_ok()))
    }

    /// Requests the key of a database's tenant, which is fetched if the tenant is idle. Then waits until the database
    /// is unlocked or refused, at most for `OPENING_LIMIT`. Refused means that the key service has not granted the key,
    /// or that a repair has failed. Does nothing for a database that doesn't exist or belongs to no tenant. Blocks.
    ///
    /// The outcome is not returned: the caller's next access to the database fails if it is still locked.
    pub fn wake(&self, id: DatabaseId) {
        let Ok(slot) = self.map().get(id) else { return };
        if let Some(lock) = slot.lock() {
            lock.key_state.want();
            lock.key_state.wait_while(Instant::now() + OPENING_LIMIT, || lock.is_opening());
        }
    }

    /// Whether this member has seen a tenant since its start. If not, callers can skip their checks for tenants.
    pub(in crate::engine) fn has_tenants(&self) -> bool {
        self.has_tenants.load(Ordering::Relaxed)
    }

    /// Returns the state of a tenant's key on this member, and creates that state on first use.
    pub(in crate::engine) fn key_state(&self, tenant: TenantId) -> Arc<TenantKeyState> {
        self.has_tenants.store(true, Ordering::Relaxed);
        self.key_states
            .lock()
            .entry(tenant)
            .or_insert_with(|| TenantKeyState::new(tenant, self.signals.clone()))
            .clone()
    }

    /// The notifications, shared by all tenants, by which the engine wakes the member's background tasks: a tenant's
    /// key must be fetched, or a tenant's state has changed.
    pub(in crate::engine) fn signals(&self) -> &Signals {
        &self.signals
    }

    /// Returns the records of all tenants in `admin`, a state of the admin database. The newest result is cached, so
    /// that later calls need not decode all records again.
    ///
    /// A tenant's record has its id and name, the name patterns of its databases, its wrapped key and its settings.
    /// Apply reads the records to find the owner of a database's name, and quotas are checked against them.
    ///
    /// # Errors
    /// A record is unreadable.
    pub(in crate::engine) fn tenant_records(
        &self,
        admin: &State,
    ) -> Result<Arc<TenantRecords>, StorageError> {
        let known = self.tenant_records.lock().clone();
        let records = known.at(admin)?;
        let mut newest = self.tenant_records.lock();
        // `admin` may be an old state, whose records must not replace newer ones in the cache.
        if records.changed_at() > newest.changed_at() {
            *newest = records.clone();
        }
        Ok(records)
    }

    /// Whether this member has a key state for `tenant`, which `key_state` would create otherwise.
    pub(in crate::engine) fn has_key_state(&self, tenant: TenantId) -> bool {
        self.key_states.lock().contains_key(&tenant)
    }

    /// Discards the key state of a tenant that was removed. This doesn't withdraw the key: the caller,
    /// `Tenants::forget`, has done that by locking the tenant.
    pub(in crate::engine) fn forget_key_state(&self, tenant: TenantId) {
        self.key_states.lock().remove(&tenant);
    }

    /// Creates a closed and locked slot for the database that `note` describes, if the keystore marks it as a tenant's.
    /// Returns `None` for any other database. Recovery, restores and the installation of a snapshot call this, and
    /// insert the slot themselves.
    ///
    /// The tenant's key is requested at once if the database has an urgent backlog or pending work such as an index build, or
    /// still has files from before its conversion, which must be rewritten.
    pub(crate) fn tenant_slot(&self, note: CheckpointDatabase) -> Option<DatabaseSlot> {
        let mark = self.keyring.tenant_of(DatabaseId(note.database_id))?;
        let key_state = self.key_state(mark.id);
        let slot = DatabaseSlot::locked(self.with_conversion(note), key_state.clone(), &self.damaged);
        if slot.has_work() || mark.conversion.is_some_and(|conversion| conversion.has_earlier_files) {
            key_state.want();
        }
        Some(slot)
    }

    /// Brings `note` up to date if it was taken before the database was converted to a tenant's.
    ///
    /// A conversion flushes its entry to the database's files before the keystore records it. So the files are known to
    /// reach that entry, without opening them. The note's statistics are outdated then, and are removed.
    pub(in crate::engine) fn with_conversion(&self, note: CheckpointDatabase) -> CheckpointDatabase {
        let mark = self.keyring.tenant_of(DatabaseId(note.database_id));
        match mark.and_then(|mark| mark.conversion) {
            Some(conversion) if conversion.log_index >= note.writes_end => CheckpointDatabase {
                writes_end: conversion.log_index + 1,
                closed_stats: None,
                stats_end: 0,
                ..note
            },
            _ => note,
        }
    }

    /// Returns the entry up to which the files of a locked database may contain writes that are not published yet;
    /// `None` once this member has applied that far. A database must stay locked until then, or readers could see
    /// writes early.
    ///
    /// Recovery can't read a locked database's position without the tenant's key, so the bound is the last entry of the
    /// log at the start. If that entry is truncated, applying any entry of a later term passes the bound too.
    ///
    /// The bound is the same for all databases. It is checked before a database is unlocked, and recorded in images.
    pub(crate) fn ahead_until(&self) -> Option<LogId> {
        self.last_at_start.filter(|last| Some(*last) > self.applied())
    }

    /// Checks that this member's encryption is on, which it needs to hold databases of tenants: their keys can be
    /// stored only with encryption. Called before such a database arrives as an image in a snapshot, a copy or a
    /// restore, and before a conversion.
    ///
    /// # Errors
    /// `Snapshot` if this member's encryption is off.
    pub(crate) fn check_takes_images(&self) -> Result<(), StorageError> {
        let why = "it has databases of tenants, which need encryption: set encryption.enabled = true";
        if self.keyring.encryption_enabled() { Ok(()) } else { Err(StorageError::Snapshot(why.to_owned())) }
    }

    /// Gives access to the files of a database's backlog. They are encrypted with this member's key of the database
    /// alone, so they can be written and read without the tenant's key.
    ///
    /// This does no I/O. With encryption off the result has no keys: such a member keeps backlogs until it has
    /// encrypted its data.
    pub(crate) fn backlog_files(&self, id: DatabaseId) -> BacklogFiles {
        let keys: Arc<dyn KeySource> = Arc::new(RingKeys::new(self.keyring.clone(), KeyOwner::Database(id)));
        let keys = self.keyring.encryption_enabled().then_some(keys);
        BacklogFiles { disk: self.opener.disk().clone(), keys, dir: self.dir(id) }
    }
}
