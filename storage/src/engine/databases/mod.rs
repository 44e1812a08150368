//! The set of a member's databases: opening, closing, publishing and flushing them.
//!
//! Each database is a RocksDB instance of its own, and has a `DatabaseSlot` that exists whether the instance is open or
//! not. The submodules add methods to `Databases`, one topic each.
//!
//! Invariant: a database is dropped, replaced by a snapshot or closed only under the `structure` lock. Creating a
//! database and opening a closed one don't take that lock.

mod backlogs;
mod checkpoint;
mod checkpoint_draft;
mod gate;
mod isolation;
mod key_state;
mod logged_writes;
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
mod work_queues;

use std::{
    collections::HashMap,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use coffer_disk::BatchingDisk;
use coffer_keyring::{DatabaseId, Keyring, TenantId};
use coffer_proto::internal::v1::CheckpointDatabase;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use self::{
    backlogs::{Backlogs, Replay, Sharing},
    gate::{Gate, GateState},
    publication::Publication,
    source_snapshots::{SourceSnapshotUses, SourceSnapshots},
    work_queues::{Queued, WorkQueues},
};
pub use self::{
    isolation::REPAIR_MARKER,
    key_state::{Lock, OPENING_LIMIT, TenantKeyState},
    names::DatabaseMap,
    note::note_of,
    parallel::{FEW, for_all},
    quota::{check_quota, databases_with_excess_events, event_allowance, note_growth, tenant_bytes},
    signals::{Signals, TenantQueue},
    slot::{DatabaseSlot, KeptClosed, LatePin},
    snapshot::ReadSnapshot,
    source_snapshots::{SOURCE_SNAPSHOTS_DIR, SourceSnapshotName},
    work_queues::{Schedule, Work},
};
use crate::{
    DiskSpace, LogStore, StorageOptions,
    blocking::blocking,
    engine::records::{ADMIN, TenantRecords},
    error::StorageError,
    instance::{
        DamageList, DamageRecord, DatabaseInstance, DatabaseKeys, OpenKind, Opener, Remains, SharedFiles,
        TenantHalf, live::end_manual_compactions, opener::remove_tree, tables::check_tables,
    },
    raft_types::LogId,
};

/// The directory in which the receiver of a copy records its progress, within the generation that is being received.
pub const COPY_DIR: &str = "copy";

/// Whether readers can see all writes that apply has made.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ApplyProgress {
    Published,
    /// A group of entries has begun, and is not published. This state outlasts the apply lock only if apply has failed.
    Unpublished,
}

/// The databases of this member, and the log positions up to which they are applied and flushed.
///
/// Locks are taken in this order: `checkpoint_turn`, `apply_turn`, `structure`, `generation_turn`, `map`.
pub struct Databases {
    options: StorageOptions,
    opener: Opener,
    batching_disk: BatchingDisk,
    keyring: Keyring,
    log: LogStore,
    space: DiskSpace,
    damage_record: Arc<DamageRecord>,
    damaged: Arc<DamageList>,
    map: RwLock<DatabaseMap>,
    publication: Publication,
    /// The log index of the last checkpoint: the effects of all entries up to this index are in files.
    checkpoint: AtomicU64,
    /// Set by `close`, when the member shuts down.
    closed: AtomicBool,
    /// Held during a checkpoint, and by whoever replaces a database's backlog or destroys a key that a backlog may need.
    checkpoint_turn: Mutex<SharedFiles>,
    /// The structure lock, which keeps databases from disappearing. It is held while instances are closed, dropped or
    /// replaced by a snapshot, and while a database's own backlog files change.
    ///
    /// A drop waits for this lock inside apply, which delays all later entries. So flush before taking the lock, to
    /// leave little to flush under it.
    structure: Mutex<()>,
    /// Held shared while a database is opened, and exclusively while a snapshot replaces the live generation. Otherwise
    /// a slot of the old generation could be opened with the directory and the keys of the new one.
    generation_turn: RwLock<()>,
    /// Held while entries are applied and not yet published. Other holders therefore run between two entries.
    apply_turn: Mutex<ApplyProgress>,
    /// The key state of each tenant, created on first use.
    key_states: Mutex<HashMap<TenantId, Arc<TenantKeyState>>>,
    /// Whether any tenant's key state was created since the start.
    has_tenants: AtomicBool,
    signals: Arc<Signals>,
    /// A cache of the newest tenant records that were read from the admin database.
    tenant_records: Mutex<Arc<TenantRecords>>,
    gate: GateState,
    /// The last entry of the log when this member started. After a crash, the files of a database can contain writes up
    /// to this entry.
    last_at_start: Option<LogId>,
    /// Set by `end_rewrites` when the member stops, so that no new rewrite of a database's files begins.
    stopping: AtomicBool,
    source_snapshot_uses: SourceSnapshotUses,
    /// Whether an early checkpoint was requested, to delete the files of a backlog that has been applied.
    wants_checkpoint: AtomicBool,
    sharing: Sharing,
    queued: Queued,
    /// Applies a backlog to a database that is being opened.
    replay: Replay,
}

impl Databases {
    /// Creates an empty set. Recovery or a restore then adds the databases.
    pub(super) fn new(options: &StorageOptions, keyring: &Keyring, log: &LogStore, replay: Replay) -> Self {
        let batching_disk = BatchingDisk::new(options.disk.clone());
        let options = &StorageOptions { disk: Arc::new(batching_disk.clone()), ..options.clone() };
        Self {
            options: options.clone(),
            opener: Opener::new(options, keyring.encryption_enabled()),
            batching_disk,
            keyring: keyring.clone(),
            log: log.clone(),
            space: DiskSpace::new(options, log),
            damage_record: Arc::new(DamageRecord::read(options, keyring)),
            damaged: Arc::default(),
            map: RwLock::default(),
            publication: Publication::default(),
            checkpoint: AtomicU64::new(0),
            closed: AtomicBool::new(false),
            checkpoint_turn: Mutex::default(),
            structure: Mutex::new(()),
            generation_turn: RwLock::new(()),
            apply_turn: Mutex::new(ApplyProgress::Published),
            key_states: Mutex::default(),
            has_tenants: AtomicBool::new(false),
            signals: Arc::default(),
            tenant_records: Mutex::default(),
            gate: GateState::default(),
            last_at_start: log.last_log_id(),
            stopping: AtomicBool::new(false),
            source_snapshot_uses: SourceSnapshotUses::default(),
            wants_checkpoint: AtomicBool::new(false),
            sharing: Sharing::default(),
            queued: Queued::default(),
            replay,
        }
    }

    pub(crate) fn options(&self) -> &StorageOptions {
        &self.options
    }

    /// The directories of the source snapshots from which this member sends copies of its databases.
    pub(crate) fn source_snapshots(&self) -> SourceSnapshots<'_> {
        SourceSnapshots::of(self)
    }

    /// The rules for the backlogs of databases that are not locked.
    pub(crate) fn backlogs(&self) -> Backlogs<'_> {
        Backlogs(self)
    }

    /// The queues of the databases that may need background work.
    pub(crate) fn work_queues(&self) -> WorkQueues<'_> {
        WorkQueues(self)
    }

    pub(crate) fn opener(&self) -> &Opener {
        &self.opener
    }

    /// The disk under all databases, which can skip or defer the syncs in a directory.
    pub(crate) fn batching_disk(&self) -> &BatchingDisk {
        &self.batching_disk
    }

    pub(crate) fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    pub(crate) fn log(&self) -> &LogStore {
        &self.log
    }

    /// The gate that admits the requests of clients to the databases of tenants, and bills them.
    pub fn gate(&self) -> Gate<'_> {
        Gate(self)
    }

    /// Whether the admin database is damaged.
    pub fn damage_record(&self) -> &DamageRecord {
        &self.damage_record
    }

    /// The end of the entries that must have been applied according to the keystore. Keys are durably created and
    /// destroyed by the entry that creates or drops their database, which may be its only remaining effect. Without it,
    /// the databases would not match any consistent state.
    pub(crate) fn keystore_end(&self) -> u64 {
        let created = self.keyring.databases().into_iter().filter(|id| *id != ADMIN).map(|id| id.0);
        let dropped = self.keyring.tombstones().into_iter().map(|(_, log_index)| log_index);
        created.chain(dropped).chain(self.keyring.last_conversion()).max().map_or(0, |index| index + 1)
    }

    /// The member's data directory.
    pub fn data_dir(&self) -> &Path {
        &self.options.data_dir
    }

    /// The free space on the member's disk.
    pub fn space(&self) -> &DiskSpace {
        &self.space
    }

    /// The number of file descriptors that the open databases use.
    pub fn descriptors(&self) -> usize {
        self.opener.descriptors()
    }

    /// Returns how long the writers of a database should pause now, so that RocksDB's flushes and compactions keep up.
    /// Zero if the database is not open.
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

    /// The id of the database with this name; `None` if there is none. Doesn't read the disk.
    pub fn id(&self, name: &str) -> Option<DatabaseId> {
        self.map().id(name)
    }

    /// The name of the database with this id; `None` if there is none. Doesn't read the disk.
    pub fn name(&self, id: DatabaseId) -> Option<String> {
        self.map().name(id).map(str::to_owned)
    }

    /// The name of an existing database that differs from `name` only in the case of ASCII letters, if there is one.
    pub fn name_in_other_case(&self, name: &str) -> Option<String> {
        let databases = self.map();
        databases.similar(name, false).find(|(known, _)| *known != name).map(|(known, _)| known.to_owned())
    }

    /// The ids of all databases except the admin database, sorted by name. Doesn't read the disk.
    pub fn ids(&self) -> Vec<DatabaseId> {
        self.map().names().map(|(_, id)| id).collect()
    }

    /// The number of databases, without the admin database.
    pub fn count(&self) -> usize {
        self.map().names().len()
    }

    /// One more than the index of the last entry that wrote to a database or to its backlog; `None` if the database
    /// doesn't exist.
    pub fn writes_end(&self, id: DatabaseId) -> Option<u64> {
        let slot = self.map().get(id).ok()?;
        Some(slot.writes_end())
    }

    /// The number of open databases.
    pub fn open_count(&self) -> usize {
        self.opener.open_count()
    }

    /// An estimate of the memory of the custom analyzers of all open databases.
    pub(crate) fn analyzer_bytes(&self) -> usize {
        self.open_instances().iter().map(|instance| instance.catalog().analyzer_bytes()).sum()
    }

    /// The ids of the databases that are open and not locked. A database with pending work, such as an index build or a
    /// temporary collection of `$out`, is never closed for being idle.
    pub fn open_ids(&self) -> Vec<DatabaseId> {
        self.open_instances().iter().map(|instance| instance.id()).collect()
    }

    /// Closes all databases permanently, at shutdown. Nothing is flushed, because the next start replays the unflushed
    /// writes from the log.
    pub fn close(&self) {
        self.closed.store(true, Ordering::Release);
        {
            let _structure = self.structure();
            let mut map = self.map_mut();
            for slot in map.slots() {
                slot.close();
            }
            *map = DatabaseMap::default();
        }
        // A running checkpoint still holds keys, and may be writing its files.
        drop(self.checkpoint_turn());
    }

    /// Whether `close` was called. Callers use this to ignore failures that the shutdown itself has caused.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(crate) fn map(&self) -> RwLockReadGuard<'_, DatabaseMap> {
        self.map.read()
    }

    pub(crate) fn map_mut(&self) -> RwLockWriteGuard<'_, DatabaseMap> {
        self.map.write()
    }

    /// Waits for a running checkpoint, and holds back the next one while the guard lives. Take this lock before all others.
    pub(crate) fn checkpoint_turn(&self) -> MutexGuard<'_, SharedFiles> {
        self.checkpoint_turn.lock()
    }

    /// Takes the structure lock. While the guard lives, no other thread drops, closes or replaces a database.
    /// A drop waits for this lock inside apply, so hold it briefly.
    pub(crate) fn structure(&self) -> MutexGuard<'_, ()> {
        self.structure.lock()
    }

    /// Waits until no entry is being applied, and holds back the next entry while the guard lives. Take this lock
    /// before `structure`. Code that publishes or copies the state of databases uses [`Self::published_turn`] instead.
    pub(crate) fn apply_turn(&self) -> MutexGuard<'_, ApplyProgress> {
        self.apply_turn.lock()
    }

    /// Like [`Self::apply_turn`], and guarantees that no database or backlog has writes beyond the published entry.
    ///
    /// # Errors
    /// `Busy` if apply has failed in the middle of a group of entries. The member is then about to stop.
    pub(crate) fn published_turn(&self) -> Result<MutexGuard<'_, ApplyProgress>, StorageError> {
        let turn = self.apply_turn();
        match *turn {
            ApplyProgress::Published => Ok(turn),
            ApplyProgress::Unpublished => {
                Err(StorageError::Busy("this member failed to apply an entry, and is stopping"))
            }
        }
    }

    /// Whether rewrites are aborted because the member stops.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    /// Cancels the running rewrites (manual compactions) of databases and prevents new ones, so that they don't delay
    /// the shutdown.
    pub(crate) fn end_rewrites(&self) {
        self.stopping.store(true, Ordering::Release);
        for instance in self.open_instances() {
            end_manual_compactions(instance.db());
        }
    }

    /// The slots of all databases, sorted by id. Returns a copy of the list, because a call on a slot waits while that
    /// database is being opened, and the map must not stay locked for so long.
    pub(crate) fn slots(&self) -> Vec<Arc<DatabaseSlot>> {
        self.map().slots()
    }

    /// The instances of the databases that are open and not locked, sorted by id.
    pub(crate) fn open_instances(&self) -> Vec<Arc<DatabaseInstance>> {
        self.slots().iter().filter_map(|slot| slot.instance()).collect()
    }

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

    /// Waits until no database is being opened, and keeps databases from being opened while the guard lives. The
    /// installation of a snapshot holds the guard while it replaces the live generation.
    pub(crate) fn generation_turn(&self) -> RwLockWriteGuard<'_, ()> {
        self.generation_turn.write()
    }

    /// The instance of the admin database, which holds the catalog of databases and the system records.
    pub(crate) fn admin(&self) -> Result<Arc<DatabaseInstance>, StorageError> {
        self.instance(ADMIN)
    }

    /// Completes the drop of a database by the entry `log_id`, after the admin database has recorded the drop. Closes
    /// the instance, deletes the database's source snapshots, destroys its key and deletes its files.
    ///
    /// The caller holds the structure lock, unless nothing else uses the engine, as in a restore.
    pub(in crate::engine) fn end_database(&self, id: DatabaseId, log_id: &LogId) -> Result<(), StorageError> {
        let slot = self.map_mut().remove(id);
        let remains = Remains::new(self.opener.disk().clone(), self.dir(id));
        if let Some(slot) = slot {
            slot.end(&remains);
        }
        self.forget_closed_versions();
        self.work_queues().remove(id);
        self.source_snapshots().remove_with_lock_held(|name| name.database == id)?;
        self.keyring.drop_database(id, log_id.index)?;
        remains.remove()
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
        self.check_no_repair_marker(slot.id())?;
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

    /// The directory of a database of the live generation.
    pub(crate) fn dir(&self, id: DatabaseId) -> PathBuf {
        self.options.generation_dir(self.keyring.generation().0).join(database_dir(id))
    }

    /// The directory in which a snapshot is received.
    pub(crate) fn next_generation_dir(&self) -> PathBuf {
        self.options.generation_dir(self.keyring.generation().0 + 1)
    }

    /// Deletes the directory of the next generation, with whatever was received of a snapshot. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn remove_next_generation(&self) -> Result<(), StorageError> {
        let dir = self.next_generation_dir();
        // Delete the copy's progress record first, so that no crash leaves a record that lists deleted files.
        remove_tree(&**self.opener.disk(), &dir.join(COPY_DIR))?;
        remove_tree(&**self.opener.disk(), &dir)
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

/// The name of a database's directory within a generation: its id in hexadecimal.
pub fn database_dir(id: DatabaseId) -> String {
    format!("{:016x}", id.0)
}
