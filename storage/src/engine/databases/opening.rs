//! Opens the RocksDB instances of databases: at the start, and when a request needs a closed database.
//!
//! Invariant: a failure to open a database takes only that database out of service, unless the database's files are ahead of the log.

use std::sync::{Arc, OnceLock};

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CheckpointDatabase;

use super::{DatabaseSlot, Databases, for_all};
use crate::{
    blocking::blocking,
    engine::records::ADMIN,
    error::StorageError,
    instance::{DatabaseInstance, DatabaseKeys, OpenKind, TenantHalf, tables::check_tables},
};

impl Databases {
    /// Returns the instance of a database, and counts this as a use that keeps it open. A closed database is opened
    /// first, which blocks for some milliseconds.
    ///
    /// # Errors
    /// `DatabaseNotFound` if the database does not exist; `Locked` if it is damaged, or its tenant is locked. A failure to
    /// open the database marks it as damaged. `RolledBack` if its files are ahead of the log, which stops this member.
    pub(crate) fn instance(&self, id: DatabaseId) -> Result<Arc<DatabaseInstance>, StorageError> {
        loop {
            let slot = self.map().get(id)?;
            if let Some(instance) = slot.used_instance() {
                return Ok(instance);
            }
            // `None` means that a drop or a snapshot has removed the slot meanwhile, so look the id up again.
            if let Some(instance) = self.reopen(&slot)? {
                return Ok(instance);
            }
        }
    }

    /// Returns the instance of `slot`, and opens it if it is closed. Returns `None` if a drop or a snapshot has removed
    /// the slot from the set.
    ///
    /// # Errors
    /// As [`Self::instance`].
    pub(crate) fn reopen(
        &self,
        slot: &Arc<DatabaseSlot>,
    ) -> Result<Option<Arc<DatabaseInstance>>, StorageError> {
        if slot.is_locked() { Err(slot.refusal()) } else { self.load(slot, false) }
    }

    /// Opens the closed databases without a tenant that must not wait for a request: those with pending work or an urgent backlog,
    /// and those that no note describes yet. A database that doesn't open is marked as damaged. Blocks.
    ///
    /// # Errors
    /// `RolledBack` if the files of a database are ahead of the log.
    pub(crate) fn open_those_with_work(&self) -> Result<(), StorageError> {
        let mut slots = self.slots();
        slots.retain(|slot| slot.lock().is_none() && (slot.note().closed_stats.is_none() || slot.has_work()));
        let open = |slot: &Arc<DatabaseSlot>| match self.reopen(slot) {
            Ok(_) | Err(StorageError::Locked(_)) => Ok(()),
            Err(error) => Err(error),
        };
        for_all(&slots, open).map(drop)
    }

    /// Does the work of [`Self::reopen`]. With `for_backlog`, a locked database is opened too, so that its backlog can
    /// be applied.
    pub(in crate::engine) fn load(
        &self,
        slot: &Arc<DatabaseSlot>,
        for_backlog: bool,
    ) -> Result<Option<Arc<DatabaseInstance>>, StorageError> {
        blocking(|| {
            let _turn = self.generation_turn.read();
            if !self.map().holds(slot) {
                return Ok(None);
            }
            let mut is_ahead_of_log = false;
            // The opening is exempt from the caller's memory budget. Other requests wait for it too, and a failure
            // takes the database out of service, so one request's limit must not make it fail.
            let reopened = coffer_memory::exempt(|| {
                slot.reopen(
                    for_backlog,
                    |note| {
                        let instance = self.open_again(slot, note)?;
                        let reaches = self.check_log_reaches(instance.writes_end(), instance.name());
                        is_ahead_of_log = reaches.is_err();
                        reaches.map(|()| instance)
                    },
                    |instance, views| match for_backlog {
                        true => views.iter().try_for_each(|view| view.pin(instance)),
                        false => self.backlogs().catch_up(slot, instance, views),
                    },
                )
            });
            if let Err(error) = &reopened
                && !matches!(error, StorageError::DatabaseNotFound(_) | StorageError::Locked(_))
                && !self.is_closed()
            {
                // A fault in a database takes only that database out of service. A log that has lost entries is no such fault.
                if !is_ahead_of_log {
                    slot.damage().record(error);
                    return Err(slot.refusal());
                }
                self.log.fail(&format!("open a database: {error}"));
            }
            reopened.map(Some)
        })
    }

    /// Opens the RocksDB instance of a closed database. If `note` shows no write yet, missing files are created now: a member
    /// applies the creation of a tenant's database without the tenant's key, and can't create the files then.
    ///
    /// # Errors
    /// `Locked` if this member doesn't hold the tenant's key; `DamagedImage` after an interrupted repair; the files
    /// can't be opened.
    fn open_again(
        &self,
        slot: &DatabaseSlot,
        note: &CheckpointDatabase,
    ) -> Result<Arc<DatabaseInstance>, StorageError> {
        assert_ne!(slot.id(), ADMIN, "the admin database is never closed");
        // An instance holds the tenant's key in a `OnceLock`, because a converted database gets the key while it is
        // already open. Here the key is set from the start.
        let tenant = match slot.lock() {
            Some(lock) => {
                assert!(self.keyring.encryption_enabled(), "a tenant's database needs encryption");
                Arc::new(OnceLock::from(lock.key_state.key().ok_or_else(|| lock.refusal())?))
            }
            None => TenantHalf::default(),
        };
        self.isolation().check_no_repair_marker(slot.id())?;
        let instance = self.open_with(slot.id(), tenant, note.writes_end == 0)?;
        instance.report_damage_to(slot.damage());
        metrics::counter!("coffer_database_openings_total").increment(1);
        // A search that takes the database from a queue waits until the opening is complete.
        self.work_queues().add([slot.id()]);
        Ok(instance)
    }

    /// Checks that the log contains all entries before the index `end`, which a database has applied. `subject` names
    /// the database in the error.
    ///
    /// # Errors
    /// `RolledBack` if the log ends earlier, which means that the log is older than the database's files.
    pub(in crate::engine) fn check_log_reaches(&self, end: u64, subject: &str) -> Result<(), StorageError> {
        // A snapshot that was just installed can be ahead of the log.
        let log_end = self.log.last_log_id().max(self.applied()).map_or(0, |id| id.index + 1);
        if end <= log_end {
            return Ok(());
        }
        Err(StorageError::RolledBack {
            what: format!("the log ends before index {log_end}, but {subject} has writes before {end}"),
        })
    }

    /// Opens the RocksDB instance of a database that belongs to no tenant, in the live generation and with its keys
    /// from the keyring. With `create`, a missing database is created. Missing or corrupted files of the admin database
    /// are noted in the damage record.
    pub(crate) fn open_instance(
        &self,
        id: DatabaseId,
        create: bool,
    ) -> Result<Arc<DatabaseInstance>, StorageError> {
        self.open_with(id, TenantHalf::default(), create).inspect_err(|error| {
            let is_damage = error.is_corruption()
                || error.is_bad_sector()
                || matches!(error, StorageError::RolledBack { .. });
            if id == ADMIN && is_damage {
                self.damage_record.note(error);
            }
        })
    }

    /// Opens the RocksDB instance of a database in the live generation. `tenant` holds the tenant's key, which the
    /// files of a tenant's database need besides this member's key. It is empty for other databases.
    fn open_with(
        &self,
        id: DatabaseId,
        tenant: TenantHalf,
        create: bool,
    ) -> Result<Arc<DatabaseInstance>, StorageError> {
        let kind = if tenant.get().is_some() { OpenKind::TenantDatabase } else { OpenKind::Database };
        let keys = DatabaseKeys { keyring: self.keyring.clone(), database: id, tenant: tenant.clone() };
        let dir = self.dir(id);
        let db = self.opener.open(kind, &dir, Arc::new(keys), create)?;
        check_tables(&self.opener, &db, &dir)?;
        let instance = DatabaseInstance::new(id, &dir, db, &self.opener)?.with_half(tenant);
        Ok(Arc::new(if id == ADMIN {
            instance.with_damage_record(self.damage_record.clone())
        } else {
            instance
        }))
    }
}
