//! What differs for the databases of tenants: their keys, their backlogs, when their files can be trusted, and what
//! happens when those are damaged.

use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock, atomic::Ordering};
use std::time::Instant;

use coffer_keyring::{DatabaseId, KeyOwner, TenantId};
use coffer_proto::internal::v1::{CheckpointDatabase, SealedSection, command::Action};
use openraft::EntryPayload;

use super::{DatabaseSlot, Databases, Lock, OPENING_LIMIT, Signals, TenantKeyState};
use crate::{
    encrypted_fs::KeySource,
    engine::{records::TenantRecords, state::State},
    error::StorageError,
    instance::{Backlog, BacklogFiles, DatabaseInstance, RepairStage, RingKeys, opener::instance_name},
    raft_types::LogId,
};

/// An empty file in the directory of a database whose files a repair is replacing. After a crash, it shows that the files, the
/// keys and the checkpoint record may not belong together.
pub const REPAIR_MARKER: &str = "REPAIRING";

/// Bytes of log in memory at a time.
const LOG_BUDGET: u64 = 8 << 20;

impl Databases {
    /// Whether a database is a tenant's that this member can't serve now.
    pub fn is_locked(&self, id: DatabaseId) -> bool {
        self.map().get(id).is_ok_and(|slot| slot.is_locked())
    }

    /// Whose a database is; `None` if it is no tenant's.
    pub fn tenant_of(&self, id: DatabaseId) -> Option<TenantId> {
        Some(self.map().get(id).ok()?.lock()?.key_state.id())
    }

    /// Whether a database is locked, and all its writes are known to be from before the wall time `wall_ms`.
    pub(in crate::engine) fn is_locked_and_unchanged_since(&self, name: &str, wall_ms: i64) -> bool {
        let Some(slot) = self.id(name).and_then(|id| self.map().get(id).ok()) else { return false };
        let Some(lock) = slot.lock().filter(|lock| lock.is_locked()) else { return false };
        let note = lock.backlog().note();
        note.wall_ms < wall_ms && note.wall_end >= slot.writes_end()
    }

    /// Whether the leader takes writes for an open database. It refuses those of a tenant whose backlog is full on a member.
    pub(in crate::engine) fn takes_writes(&self, id: DatabaseId) -> bool {
        self.map()
            .get(id)
            .is_ok_and(|slot| slot.lock().is_none_or(|lock| lock.key_state.check_writable().is_ok()))
    }

    /// Has the key of a database's idle tenant fetched, and waits until the database is unlocked or refused. Blocks.
    pub fn wake(&self, id: DatabaseId) {
        let Ok(slot) = self.map().get(id) else { return };
        if let Some(lock) = slot.lock() {
            lock.key_state.want();
            lock.key_state.wait_while(Instant::now() + OPENING_LIMIT, || lock.is_opening());
        }
    }

    /// False if there has been no tenant since the start, so that requests need not look.
    pub(in crate::engine) fn has_tenants(&self) -> bool {
        self.has_tenants.load(Ordering::Relaxed)
    }

    /// The key of a tenant on this member.
    pub(in crate::engine) fn key_state(&self, tenant: TenantId) -> Arc<TenantKeyState> {
        self.has_tenants.store(true, Ordering::Relaxed);
        self.key_states
            .lock()
            .entry(tenant)
            .or_insert_with(|| TenantKeyState::new(tenant, self.signals.clone()))
            .clone()
    }

    pub(in crate::engine) fn signals(&self) -> &Signals {
        &self.signals
    }

    /// The tenants in a state of the admin database.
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
        if records.changed_at() > newest.changed_at() {
            *newest = records.clone();
        }
        Ok(records)
    }

    /// Forgets a tenant that was removed.
    pub(in crate::engine) fn forget_key_state(&self, tenant: TenantId) {
        self.key_states.lock().remove(&tenant);
    }

    /// The locked slot for a database that the keystore says is a tenant's.
    pub(crate) fn tenant_slot(&self, note: CheckpointDatabase) -> Option<DatabaseSlot> {
        let mark = self.keyring.tenant_of(DatabaseId(note.database_id))?;
        let key_state = self.key_state(mark.id);
        let slot = DatabaseSlot::locked(self.with_conversion(note), key_state.clone());
        if slot.has_work() || mark.conversion.is_some_and(|conversion| conversion.has_earlier_files) {
            key_state.want();
        }
        Some(slot)
    }

    /// Corrects a note from before a conversion: the files had the converting entry before the keystore knew of it.
    fn with_conversion(&self, note: CheckpointDatabase) -> CheckpointDatabase {
        let mark = self.keyring.tenant_of(DatabaseId(note.database_id));
        match mark.and_then(|mark| mark.conversion) {
            Some(conversion) if conversion.log_index >= note.writes_end => {
                CheckpointDatabase { writes_end: conversion.log_index + 1, closed_stats: None, ..note }
            }
            _ => note,
        }
    }

    /// Closes the damaged databases without a flush, which could fail, and rebuilds their backlogs from the log as a restart
    /// would. So they lose no write, even if the log is purged before they are repaired. Blocks.
    ///
    /// # Errors
    /// The log can't be read: the member must stop.
    pub(crate) fn isolate_damaged(&self) -> Result<(), StorageError> {
        let slots = if self.has_tenants() { self.slots() } else { Vec::new() };
        for slot in slots {
            let Some(lock) = slot.lock().filter(|lock| lock.awaits_isolation()) else { continue };
            let _between_entries = self.apply_turn();
            let _structure = self.structure();
            if !self.map().holds(&slot) || !lock.awaits_isolation() {
                continue;
            }
            lock.lock();
            let note = self.with_conversion(slot.note());
            let mut backlog = Backlog::new(lock.backlog().note());
            let first = (self.checkpoint_index() + 1).max(note.writes_end).max(backlog.end());
            self.read_sealed_sections(first..=self.published_index(), |database, log_id, now_ms, sealed| {
                if database == slot.id() {
                    backlog.append(note.writes_end, log_id, now_ms, sealed);
                }
                Ok(())
            })?;
            *lock.backlog() = backlog;
            slot.set_note(note);
            slot.unload().iter().for_each(|instance| instance.close());
            self.forget_closed_versions();
            lock.damage.set_stage(RepairStage::Isolated);
        }
        Ok(())
    }

    /// Passes the tenants' sections in these entries of the log to `take`, each with its database, and its entry's id and wall
    /// time. Blocks.
    ///
    /// # Errors
    /// The errors of `take`; `Busy` if the log no longer has the entries; the disk fails.
    pub(crate) fn read_sealed_sections(
        &self,
        indexes: RangeInclusive<u64>,
        mut take: impl FnMut(DatabaseId, &LogId, i64, &SealedSection) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        let (mut next, last) = indexes.into_inner();
        while next <= last {
            let entries = self.log.read_present(next..=last, LOG_BUDGET)?;
            if entries.first().is_none_or(|first| first.log_id.index != next) {
                return Err(StorageError::Busy("the log was purged while a tenant's database was copied"));
            }
            next += entries.len() as u64;
            for entry in &entries {
                let EntryPayload::Normal(proposal) = &entry.payload else { continue };
                // An unreadable entry stops the member when it is applied.
                let command = proposal.decode().unwrap_or_default();
                let Some(Action::Effects(effects)) = &command.action else { continue };
                for section in &effects.sections {
                    let Some(sealed) = &section.sealed else { continue };
                    take(DatabaseId(section.database_id), &entry.log_id, command.now_ms, sealed)?;
                }
            }
        }
        Ok(())
    }

    /// Checks that no crash has interrupted a repair of a database.
    ///
    /// # Errors
    /// `DamagedImage`.
    pub(crate) fn check_no_repair_marker(&self, id: DatabaseId) -> Result<(), StorageError> {
        let dir = self.dir(id);
        match self.opener.disk().metadata(&dir.join(REPAIR_MARKER)) {
            Ok(_) => Err(StorageError::DamagedImage(format!(
                "the repair of {} was interrupted",
                instance_name(&dir)
            ))),
            Err(_) => Ok(()),
        }
    }

    /// The entry up to which the files of a locked database can have writes, if that is not published yet. Recovery can't
    /// ask them, so it is the end of the log that it found. An entry of a later term reaches it too.
    pub(crate) fn ahead_until(&self) -> Option<LogId> {
        self.last_at_start.filter(|last| Some(*last) > self.applied())
    }

    /// Whether this member can keep the keys that come with the image of a tenant's database.
    ///
    /// # Errors
    /// Its encryption is off.
    pub(crate) fn check_takes_images(&self) -> Result<(), StorageError> {
        let why = "it has databases of tenants, which need encryption: set encryption.enabled = true";
        if self.keyring.encryption_enabled() { Ok(()) } else { Err(StorageError::Snapshot(why.to_owned())) }
    }

    /// The files of a database's backlog.
    pub(crate) fn backlog_files(&self, id: DatabaseId) -> BacklogFiles {
        let keys: Arc<dyn KeySource> = Arc::new(RingKeys::new(self.keyring.clone(), KeyOwner::Database(id)));
        let keys = self.keyring.encryption_enabled().then_some(keys);
        BacklogFiles { disk: self.opener.disk().clone(), keys, dir: self.dir(id) }
    }

    /// Opens a tenant's database. It has no files before its first write, since a member creates it without the key.
    pub(super) fn open_of_tenant(
        &self,
        note: &CheckpointDatabase,
        lock: &Lock,
    ) -> Result<Arc<DatabaseInstance>, StorageError> {
        assert!(self.keyring.encryption_enabled(), "a member without encryption takes no tenant's key");
        let id = DatabaseId(note.database_id);
        let held = lock.key_state.key().ok_or_else(|| lock.refusal())?;
        self.check_no_repair_marker(id)?;
        let instance = self.open_with(id, Arc::new(OnceLock::from(held)), note.writes_end == 0)?;
        instance.report_damage_to(&lock.damage);
        Ok(instance)
    }
}
