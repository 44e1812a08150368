//! The set of a member's databases: opening, closing, publishing and flushing them.
//!
//! Each database is a RocksDB instance of its own, and has a `DatabaseSlot` that exists whether the instance is open or
//! not. Each submodule has one topic, and adds either methods to `Databases` or a view of `Databases`.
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
mod opening;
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
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use coffer_disk::BatchingDisk;
use coffer_keyring::{DatabaseId, Keyring, TenantId};
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};

use self::{
    backlogs::{Backlogs, Replay, Sharing},
    gate::{Gate, GateState},
    isolation::Isolation,
    logged_writes::read_commands,
    publication::Publication,
    reclaim::Compactions,
    source_snapshots::{SourceSnapshotUses, SourceSnapshots},
    work_queues::{Queued, WorkQueues},
};
pub use self::{
    isolation::REPAIR_MARKER,
    key_state::{Lock, OPENING_LIMIT, TenantKeyState},
    logged_writes::{read_parts, read_sealed_sections},
    names::DatabaseMap,
    note::note_of,
    parallel::{FEW, for_all},
    quota::{
        Growth, check_quota, databases_with_excess_events, event_allowance, flush_for_quota, note_growth,
        tenant_bytes,
    },
    signals::{Signals, TenantQueue},
    slot::{DatabaseSlot, KeptClosed, LatePin},
    snapshot::ReadSnapshot,
    source_snapshots::{SOURCE_SNAPSHOTS_DIR, SourceSnapshotName},
    work_queues::{Schedule, Work},
};
use crate::{
    DiskSpace, LogStore, StorageOptions,
    engine::records::{ADMIN, TenantRecords},
    error::StorageError,
    instance::{
        DamageList, DamageRecord, DatabaseInstance, Opener, Remains, SharedFiles,
        live::end_manual_compactions, opener::remove_tree,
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

    /// The compactions that free disk space.
    pub fn compactions(&self) -> Compactions<'_> {
        Compactions(self)
    }

    /// The steps that take a damaged database out of service and back into service.
    pub(crate) fn isolation(&self) -> Isolation<'_> {
        Isolation(self)
    }

    /// The damaged databases, apart from the admin database.
    pub(crate) fn damaged(&self) -> &Arc<DamageList> {
        &self.damaged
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
}

/// The name of a database's directory within a generation: its id in hexadecimal.
pub fn database_dir(id: DatabaseId) -> String {
    format!("{:016x}", id.0)
}
