//! The set of a member's databases: opening, closing, publishing and flushing them.
//!
//! Invariant: the set, and whether a database is closed, change only under `structure`.

mod checkpoint;
mod key_state;
mod names;
mod note;
mod parallel;
mod publication;
mod quota;
mod reclaim;
mod signals;
mod slot;
mod snapshot;
mod source_snapshots;
mod tenants;

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use coffer_keyring::{DatabaseId, Keyring, TenantId};
use coffer_proto::internal::v1::{CheckpointDatabase, ClosedDatabaseStats};
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

pub use self::{
    key_state::{Lock, OPENING_LIMIT, TenantKeyState},
    names::DatabaseMap,
    note::note_of,
    parallel::{FEW, for_all},
    quota::{QuotaWaiver, check_quota, tenant_bytes, waive_quota},
    signals::{Signals, TenantQueue},
    slot::{DatabaseSlot, LatePin},
    snapshot::ReadSnapshot,
    source_snapshots::{SOURCE_SNAPSHOTS_DIR, SourceSnapshotName},
    tenants::REPAIR_MARKER,
};
use self::{
    publication::Publication,
    source_snapshots::{SourceSnapshotUses, SourceSnapshots},
};
use crate::{
    DiskSpace, LogStore, StorageOptions,
    blocking::blocking,
    engine::{
        records::{ADMIN, TenantRecords},
        state::State,
    },
    error::StorageError,
    instance::{
        DatabaseInstance, DatabaseKeys, OpenKind, Opener, Remains, TenantHalf, live::end_manual_compactions,
        opener::remove_tree,
    },
    raft_types::LogId,
};

/// The directory with the record of a copy, within the generation that is being received.
pub const COPY_DIR: &str = "copy";

/// The databases of this member, and how far they are.
pub struct Databases {
    options: StorageOptions,
    opener: Opener,
    keyring: Keyring,
    log: LogStore,
    space: DiskSpace,
    map: RwLock<DatabaseMap>,
    publication: Publication,
    checkpoint: AtomicU64,
    closed: AtomicBool,
    /// Held while a checkpoint is recorded, and while instances are closed or replaced by a snapshot. A drop waits for it
    /// inside apply, so whoever holds it should have flushed before.
    structure: Mutex<()>,
    /// Held exclusively while the live generation is replaced: databases must not be opened meanwhile.
    generation_turn: RwLock<()>,
    /// Held while entries are applied and not yet published. Taken before `structure`.
    apply_turn: Mutex<()>,
    key_states: Mutex<HashMap<TenantId, Arc<TenantKeyState>>>,
    has_tenants: AtomicBool,
    signals: Arc<Signals>,
    /// The newest that were read.
    tenant_records: Mutex<Arc<TenantRecords>>,
    /// After a crash, the files of a database can have the entries up to this one.
    last_at_start: Option<LogId>,
    /// No new rewrites.
    stopping: AtomicBool,
    source_snapshot_uses: SourceSnapshotUses,
    /// Whether a checkpoint would delete the files of a backlog that was applied.
    wants_checkpoint: AtomicBool,
}

impl Databases {
    pub(super) fn new(options: &StorageOptions, keyring: &Keyring, log: &LogStore) -> Self {
        Self {
            options: options.clone(),
            opener: Opener::new(options, keyring.encryption_enabled()),
            keyring: keyring.clone(),
            log: log.clone(),
            space: DiskSpace::new(options, log),
            map: RwLock::default(),
            publication: Publication::default(),
            checkpoint: AtomicU64::new(0),
            closed: AtomicBool::new(false),
            structure: Mutex::new(()),
            generation_turn: RwLock::new(()),
            apply_turn: Mutex::new(()),
            key_states: Mutex::default(),
            has_tenants: AtomicBool::new(false),
            signals: Arc::default(),
            tenant_records: Mutex::default(),
            last_at_start: log.last_log_id(),
            stopping: AtomicBool::new(false),
            source_snapshot_uses: SourceSnapshotUses::default(),
            wants_checkpoint: AtomicBool::new(false),
        }
    }

    pub(crate) fn options(&self) -> &StorageOptions {
        &self.options
    }

    pub(crate) fn source_snapshots(&self) -> SourceSnapshots<'_> {
        SourceSnapshots::of(self)
    }

    pub(crate) fn opener(&self) -> &Opener {
        &self.opener
    }

    pub(crate) fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    pub(crate) fn log(&self) -> &LogStore {
        &self.log
    }

    /// The member's data directory.
    pub fn data_dir(&self) -> &Path {
        &self.options.data_dir
    }

    /// The free space of its disk.
    pub fn space(&self) -> &DiskSpace {
        &self.space
    }

    /// The number of file descriptors that the open databases use.
    pub fn descriptors(&self) -> usize {
        self.opener.descriptors()
    }

    /// How long the writers of a database should pause now, so that its flushes and compactions keep up.
    pub fn take_write_pause(&self, id: DatabaseId) -> Duration {
        let instance = self.map().get(id).ok().and_then(|slot| slot.used_instance());
        instance.map_or(Duration::ZERO, |instance| instance.take_write_pause())
    }

    /// The memory budget of the member's requests.
    pub fn memory(&self) -> &coffer_memory::Budget {
        &self.options.memory
    }

    /// The directory for temporary files, which each start deletes.
    pub fn temporary_dir(&self) -> PathBuf {
        self.options.temporary_dir()
    }

    /// The id of a database, from memory.
    pub fn id(&self, name: &str) -> Option<DatabaseId> {
        self.map().id(name)
    }

    /// The name of a database, from memory.
    pub fn name(&self, id: DatabaseId) -> Option<String> {
        self.map().name(id).map(str::to_owned)
    }

    /// The name of a database that differs from this one only in the case of ASCII letters.
    pub fn name_in_other_case(&self, name: &str) -> Option<String> {
        let databases = self.map();
        databases.similar(name, false).find(|(known, _)| *known != name).map(|(known, _)| known.to_owned())
    }

    /// The ids of all databases but the admin database, from memory.
    pub fn ids(&self) -> Vec<DatabaseId> {
        self.map().names().map(|(_, id)| id).collect()
    }

    /// The number of databases, without the admin database.
    pub fn count(&self) -> usize {
        self.map().names().len()
    }

    /// One more than the index of the last entry that wrote to a database; `None` if it doesn't exist.
    pub fn writes_end(&self, id: DatabaseId) -> Option<u64> {
        let slot = self.map().get(id).ok()?;
        Some(slot.writes_end())
    }

    /// The number of open databases.
    pub fn open_count(&self) -> usize {
        self.opener.open_count()
    }

    /// The open databases. Those with pending work are always open: index builds, and temporary collections of `$out`.
    pub fn open_ids(&self) -> Vec<DatabaseId> {
        self.open_instances().iter().map(|instance| instance.id()).collect()
    }

    /// Closes every instance without flushing: the log contains everything.
    pub fn close(&self) {
        self.closed.store(true, Ordering::Release);
        let _structure = self.structure();
        let mut map = self.map_mut();
        for slot in map.slots() {
            slot.close();
        }
        *map = DatabaseMap::default();
    }

    /// Whether `close` was called: later failures are caused by the shutdown.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(crate) fn map(&self) -> RwLockReadGuard<'_, DatabaseMap> {
        self.map.read()
    }

    pub(crate) fn map_mut(&self) -> RwLockWriteGuard<'_, DatabaseMap> {
        self.map.write()
    }

    pub(crate) fn structure(&self) -> MutexGuard<'_, ()> {
        self.structure.lock()
    }

    /// Waits until no entry is being applied, and keeps the next one waiting.
    pub(crate) fn apply_turn(&self) -> MutexGuard<'_, ()> {
        self.apply_turn.lock()
    }

    /// Whether rewrites are aborted because the member stops.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Cancels running rewrites of databases, and prevents new ones.
    pub(crate) fn end_rewrites(&self) {
        self.stopping.store(true, Ordering::Release);
        for instance in self.open_instances() {
            end_manual_compactions(instance.db());
        }
    }

    /// All databases in the order of their ids. The lock is released before they are queried, because opening one takes
    /// time.
    pub(crate) fn slots(&self) -> Vec<Arc<DatabaseSlot>> {
        self.map().slots()
    }

    /// The open instances, sorted by id.
    pub(crate) fn open_instances(&self) -> Vec<Arc<DatabaseInstance>> {
        self.slots().iter().filter_map(|slot| slot.instance()).collect()
    }

    /// The instances that may have an index to build, a capped collection to shrink or a temporary collection, sorted by id.
    pub(in crate::engine) fn instances_with_work(&self) -> Vec<Arc<DatabaseInstance>> {
        self.slots().iter().filter_map(|slot| slot.instance_beyond_note()).collect()
    }

    /// The databases that have work due: by their notes, or by their state if that is newer. None is opened, and
    /// those that would refuse the work are left out. Blocks.
    pub(in crate::engine) fn with_work_due(
        &self,
        is_due_if_open: impl Fn(&State) -> Result<bool, StorageError>,
        is_due_if_closed: impl Fn(&ClosedDatabaseStats) -> bool,
    ) -> Vec<DatabaseId> {
        let mut slots = self.slots();
        slots.retain(|slot| match slot.instance_beyond_note() {
            // A database that can't be read has stopped the member, or shows in its tenant's state.
            Some(instance) => is_due_if_open(&self.published(instance)).unwrap_or(false),
            None => slot.note().closed_stats.as_ref().is_some_and(&is_due_if_closed) && !slot.is_refused(),
        });
        slots.iter().map(|slot| slot.id()).filter(|id| self.takes_writes(*id)).collect()
    }

    /// An instance, which is opened if necessary: this blocks for some milliseconds.
    ///
    /// # Errors
    /// `DatabaseNotFound` if the database does not exist, `Locked` if it is locked. Other errors while opening it stop
    /// this member, unless it is a tenant's.
    pub(crate) fn instance(&self, id: DatabaseId) -> Result<Arc<DatabaseInstance>, StorageError> {
        loop {
            let slot = self.map().get(id)?;
            if let Some(instance) = slot.used_instance() {
                return Ok(instance);
            }
            if let Some(instance) = self.reopen(&slot)? {
                return Ok(instance);
            }
        }
    }

    /// Opens a closed database; `None` if it no longer belongs to the live generation.
    ///
    /// # Errors
    /// As [`Self::instance`].
    pub(crate) fn reopen(
        &self,
        slot: &Arc<DatabaseSlot>,
    ) -> Result<Option<Arc<DatabaseInstance>>, StorageError> {
        match slot.lock().filter(|lock| lock.is_locked()) {
            Some(lock) => Err(lock.refusal()),
            None => self.load(slot, false),
        }
    }

    /// As [`Self::reopen`]; `for_backlog`: although it is locked.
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
            // Others wait for it, and its failure stops the member: a request's memory must not decide.
            let reopened =
                slot.reopen(for_backlog, |note| coffer_memory::exempt(|| self.open_again(slot, note)));
            if let Err(error) = &reopened
                && !matches!(error, StorageError::DatabaseNotFound(_) | StorageError::Locked(_))
                && !self.is_closed()
            {
                if let Some(lock) = slot.lock() {
                    lock.damage.record(error);
                    return Err(lock.refusal());
                }
                self.log.fail(&format!("open a database: {error}"));
            }
            reopened.map(Some)
        })
    }

    /// Waits until no database is being opened, and prevents further openings.
    pub(crate) fn generation_turn(&self) -> RwLockWriteGuard<'_, ()> {
        self.generation_turn.write()
    }

    pub(crate) fn admin(&self) -> Result<Arc<DatabaseInstance>, StorageError> {
        self.instance(ADMIN)
    }

    /// Destroys the rest of a database that the admin database no longer has.
    pub(in crate::engine) fn end_database(&self, id: DatabaseId, log_id: &LogId) -> Result<(), StorageError> {
        let slot = self.map_mut().remove(id);
        let remains = Remains::new(self.opener.disk().clone(), self.dir(id));
        if let Some(slot) = slot {
            slot.end(&remains);
        }
        self.forget_closed_versions();
        self.source_snapshots().remove_with_lock_held(|name| name.database == id)?;
        self.keyring.drop_database(id, log_id.index)?;
        remains.remove()
    }

    /// Opens a closed database.
    fn open_again(
        &self,
        slot: &DatabaseSlot,
        note: &CheckpointDatabase,
    ) -> Result<Arc<DatabaseInstance>, StorageError> {
        let instance = match slot.lock() {
            Some(lock) => self.open_of_tenant(note, lock)?,
            None => self.open_instance(slot.id(), false)?,
        };
        self.check_log_reaches(instance.writes_end(), instance.name())?;
        Ok(instance)
    }

    /// Checks that the log includes the writes of `whom`, which end before `end`.
    ///
    /// # Errors
    /// `RolledBack`: it is older than they are.
    pub(in crate::engine) fn check_log_reaches(&self, end: u64, whom: &str) -> Result<(), StorageError> {
        // A snapshot that was just installed can be ahead of the log.
        let log_end = self.log.last_log_id().max(self.applied()).map_or(0, |id| id.index + 1);
        if end <= log_end {
            return Ok(());
        }
        Err(StorageError::RolledBack {
            what: format!("the log ends before index {log_end}, but {whom} has writes before {end}"),
        })
    }

    /// The directory of a database of the live generation.
    pub(crate) fn dir(&self, id: DatabaseId) -> PathBuf {
        self.options.generation_dir(self.keyring.generation().0).join(database_dir(id))
    }

    /// The directory in which a snapshot is received.
    pub(crate) fn next_generation_dir(&self) -> PathBuf {
        self.options.generation_dir(self.keyring.generation().0 + 1)
    }

    /// Deletes what was received of a snapshot. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn remove_next_generation(&self) -> Result<(), StorageError> {
        let dir = self.next_generation_dir();
        // First, so that no crash leaves a record that lists deleted files.
        remove_tree(&**self.opener.disk(), &dir.join(COPY_DIR))?;
        remove_tree(&**self.opener.disk(), &dir)
    }

    /// Opens a database of the live generation with its keys from the keyring.
    pub(crate) fn open_instance(
        &self,
        id: DatabaseId,
        create: bool,
    ) -> Result<Arc<DatabaseInstance>, StorageError> {
        self.open_with(id, TenantHalf::default(), create)
    }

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
        Ok(Arc::new(DatabaseInstance::new(id, &dir, db, &self.opener)?.with_half(tenant)))
    }
}

/// The directory of a database within a generation, which is its id.
pub fn database_dir(id: DatabaseId) -> String {
    format!("{:016x}", id.0)
}
