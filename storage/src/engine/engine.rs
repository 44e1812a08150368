//! Manages the databases.
//!
//! Invariants: one caller applies entries in order; the applied id and the versions that contain its effects are published
//! in one step; the set of databases, and whether one is closed, change only under `structure`.

use std::path::{Path, PathBuf};
use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use coffer_keyring::{DatabaseId, KeyOwner, Keyring, planted};
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use tokio::sync::watch;

use super::{
    DatabaseSlot, Databases, LogHold, Sending, StagingPlace,
    databases::ADMIN,
    feature_in_force::RecordedFeatures,
    query::spill::SpillFolder,
    state::{ReadSnapshot, ReadSnapshots, ReadState, State},
    streams::{Retention, Signals},
    system_cache::SystemCache,
    transaction::Conflicts,
};
use crate::{
    LogStore, StorageOptions,
    blocking::blocking,
    error::StorageError,
    instance::{DatabaseInstance, OpenKind, Opener, Remains, RingKeys, live::end_manual_compactions},
    raft_types::{LogId, StoredMembership},
};

/// The databases of this member.
pub struct Engine {
    pub(crate) options: StorageOptions,
    pub(crate) opener: Opener,
    pub(crate) keyring: Keyring,
    pub(crate) log: LogStore,
    databases: RwLock<Databases>,
    applied: Mutex<Applied>,
    applied_index: watch::Sender<u64>,
    /// Locked after `applied`.
    snapshots: Mutex<ReadSnapshots>,
    /// Used while this member leads.
    pub(super) conflicts: Conflicts,
    /// Wakes the readers that wait for changes.
    pub(crate) signals: Signals,
    pub(super) retention: SystemCache<Retention>,
    pub(super) features: RecordedFeatures,
    /// The last entry that has begun to create or drop databases; after a start, at least the last that has dropped one.
    pub(crate) names_index: AtomicU64,
    checkpoint: AtomicU64,
    /// The number of changes to the replica set's own records since the start.
    pub(super) system_changes: watch::Sender<u64>,
    /// Whether such a change is written, but not published.
    pub(super) has_system_change: AtomicBool,
    closed: AtomicBool,
    /// Views being sent to peers: the log is kept from there on.
    pub(crate) sending: Sending,
    /// Entries that backups have not shipped yet.
    pub(super) log_hold: Mutex<Option<LogHold>>,
    /// The place for a received snapshot.
    pub(crate) staging: StagingPlace,
    /// Temporary files for reads that exceed their memory.
    pub(super) spill: Arc<SpillFolder>,
    /// Held while instances are flushed for a checkpoint or closed, or replaced by a snapshot.
    structure: Mutex<()>,
    /// Held exclusively while the live generation is replaced: databases must not be opened meanwhile.
    generation_turn: RwLock<()>,
    /// Whether databases may have several versions of their key.
    pub(crate) keys_pending: AtomicBool,
    /// No new rewrites.
    stopping: AtomicBool,
}

/// How far this member is.
#[derive(Clone, Default)]
pub struct Applied {
    /// The last entry whose effect is readable.
    pub log_id: Option<LogId>,
    /// The last membership among those entries.
    pub membership: StoredMembership,
}

impl Engine {
    pub(super) fn new(options: &StorageOptions, keyring: &Keyring, log: &LogStore) -> Self {
        Self {
            options: options.clone(),
            opener: Opener::new(options, keyring.encryption_enabled()),
            keyring: keyring.clone(),
            log: log.clone(),
            databases: RwLock::new(Databases::default()),
            applied: Mutex::new(Applied::default()),
            applied_index: watch::Sender::new(0),
            snapshots: Mutex::default(),
            conflicts: Conflicts::default(),
            signals: Signals::new(),
            retention: SystemCache::default(),
            features: SystemCache::default(),
            names_index: AtomicU64::new(0),
            checkpoint: AtomicU64::new(0),
            system_changes: watch::Sender::new(0),
            has_system_change: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            sending: Sending::default(),
            log_hold: Mutex::new(None),
            staging: StagingPlace::default(),
            spill: Arc::new(SpillFolder::new(options)),
            structure: Mutex::new(()),
            generation_turn: RwLock::new(()),
            // Until it was looked.
            keys_pending: AtomicBool::new(true),
            stopping: AtomicBool::new(false),
        }
    }

    /// The last entry whose effect is readable.
    pub fn applied(&self) -> Option<LogId> {
        self.applied_state().log_id
    }

    /// An index that is not behind anything that a request has seen, including that a database exists or doesn't: this
    /// shows before its entry is published.
    pub fn visible_index(&self) -> u64 {
        self.names_index.load(Ordering::Acquire).max(self.published_index())
    }

    /// The index of [`Engine::applied`]; 0 for none.
    pub fn published_index(&self) -> u64 {
        *self.applied_index.borrow()
    }

    /// The member's data directory.
    pub fn data_dir(&self) -> &Path {
        &self.options.data_dir
    }

    /// The memory budget of the member's requests.
    pub fn memory(&self) -> &coffer_memory::Budget {
        &self.options.memory
    }

    /// The directory for temporary files, which each start deletes.
    pub fn temporary_dir(&self) -> PathBuf {
        self.options.temporary_dir()
    }

    /// Index of the last entry whose effect is readable; changes wake the receiver.
    pub fn applied_index(&self) -> watch::Receiver<u64> {
        self.applied_index.subscribe()
    }

    /// Applied id and membership.
    pub fn applied_state(&self) -> Applied {
        self.applied.lock().clone()
    }

    /// Everything up to this index is in database files; 0 before the first checkpoint.
    pub fn checkpoint_index(&self) -> u64 {
        self.checkpoint.load(Ordering::Acquire)
    }

    pub(crate) fn set_checkpoint(&self, index: u64) {
        self.checkpoint.store(index, Ordering::Release);
    }

    /// The id of a database, from memory.
    pub fn database_id(&self, name: &str) -> Option<DatabaseId> {
        self.databases().id(name)
    }

    /// The name of a database, from memory.
    pub fn database_name(&self, id: DatabaseId) -> Option<String> {
        self.databases().name(id).map(str::to_owned)
    }

    /// The name of a database that differs from this one only in the case of ASCII letters.
    pub fn database_in_other_case(&self, name: &str) -> Option<String> {
        let databases = self.databases();
        let mut others = databases.names().filter(|(known, _)| *known != name);
        others.find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(known, _)| known.to_owned())
    }

    /// The ids of all databases but the admin database, from memory.
    pub fn database_ids(&self) -> Vec<DatabaseId> {
        self.databases().names().map(|(_, id)| id).collect()
    }

    /// The number of databases, without the admin database.
    pub fn database_count(&self) -> usize {
        self.databases().names().count()
    }

    /// The open databases. Those with pending work are always open: index builds, documents that expire, temporary
    /// collections of `$out`.
    pub fn open_databases(&self) -> Vec<DatabaseId> {
        self.open_instances().iter().map(|instance| instance.id()).collect()
    }

    /// Closes every instance without flushing: the log contains everything.
    pub fn close(&self) {
        self.closed.store(true, Ordering::Release);
        let _structure = self.structure();
        let mut databases = self.databases_mut();
        for slot in databases.slots() {
            slot.close();
        }
        *databases = Databases::default();
    }

    /// Whether `close` was called: later failures are caused by the shutdown.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    pub(crate) fn databases(&self) -> RwLockReadGuard<'_, Databases> {
        self.databases.read()
    }

    pub(crate) fn databases_mut(&self) -> RwLockWriteGuard<'_, Databases> {
        self.databases.write()
    }

    pub(crate) fn snapshots(&self) -> MutexGuard<'_, ReadSnapshots> {
        self.snapshots.lock()
    }

    pub(crate) fn structure(&self) -> MutexGuard<'_, ()> {
        self.structure.lock()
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
        self.databases().slots()
    }

    /// The open instances, sorted by id.
    pub(crate) fn open_instances(&self) -> Vec<Arc<DatabaseInstance>> {
        self.slots().iter().filter_map(|slot| slot.instance()).collect()
    }

    /// An instance, which is opened if necessary: this blocks for some milliseconds.
    ///
    /// # Errors
    /// `DatabaseNotFound` if the database does not exist. Other errors while opening it stop this member.
    pub(crate) fn instance(&self, id: DatabaseId) -> Result<Arc<DatabaseInstance>, StorageError> {
        loop {
            let slot = self.databases().get(id)?;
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
    /// As [`Engine::instance`].
    pub(crate) fn reopen(
        &self,
        slot: &Arc<DatabaseSlot>,
    ) -> Result<Option<Arc<DatabaseInstance>>, StorageError> {
        blocking(|| {
            let _turn = self.generation_turn.read();
            if !self.databases().holds(slot) {
                return Ok(None);
            }
            // Others wait for it, and its failure stops the member: a request's memory must not decide.
            let reopened = slot.reopen(|| coffer_memory::exempt(|| self.open_again(slot.id())));
            if let Err(error) = &reopened
                && !matches!(error, StorageError::DatabaseNotFound(_))
                && !self.is_closed()
            {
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

    /// The published state of a database, which is opened if necessary.
    ///
    /// # Errors
    /// As [`Engine::instance`].
    pub(crate) fn state(&self, id: DatabaseId) -> Result<State, StorageError> {
        Ok(self.published(self.instance(id)?))
    }

    /// The state that a query has `given`, or else as [`Engine::state`].
    pub(crate) fn state_or(&self, given: Option<ReadState>, id: DatabaseId) -> Result<State, StorageError> {
        given.map_or_else(|| self.state(id), |given| Ok(given.0))
    }

    /// The published state of an open database.
    pub(crate) fn published(&self, instance: Arc<DatabaseInstance>) -> State {
        let applied = self.applied.lock();
        let (version, index) = (instance.published(), applied.log_id.map_or(0, |id| id.index));
        drop(applied);
        // Planted: data is readable as soon as it is written.
        if planted!(EarlyPublication) {
            let mut state = State::written(instance);
            state.index = index;
            return state;
        }
        State::new(instance, version, index)
    }

    /// A snapshot of all databases after the last published entry, or after the earlier one `at`.
    pub fn read_snapshot(&self, at: Option<u64>) -> Arc<ReadSnapshot> {
        let applied = self.applied.lock();
        let index = applied.log_id.map_or(0, |id| id.index).min(at.unwrap_or(u64::MAX));
        self.snapshots().take(index)
    }

    /// Makes `log_id` the applied id, and all writes to `written` readable, in one step.
    pub(crate) fn publish(
        &self,
        log_id: Option<LogId>,
        membership: Option<StoredMembership>,
        written: &[Arc<DatabaseInstance>],
    ) {
        let mut applied = self.applied.lock();
        let replaced: Vec<_> = written.iter().map(|instance| instance.publish()).collect();
        let mut snapshots = self.snapshots();
        written.iter().zip(&replaced).for_each(|(instance, version)| snapshots.keep(instance, version));
        drop(snapshots);
        applied.log_id = log_id;
        if let Some(membership) = membership {
            applied.membership = membership;
        }
        // Before the index: who waits for an entry must find that its system record has changed.
        if self.has_system_change.swap(false, Ordering::Relaxed) {
            self.note_system_change();
        }
        // Under the lock, so that no reader of the new versions finds an older index here.
        self.applied_index.send_replace(log_id.map_or(0, |id| id.index));
        drop(applied);
    }

    /// Destroys the rest of a database that the admin database no longer has.
    pub(super) fn end_database(&self, id: DatabaseId, log_id: &LogId) -> Result<(), StorageError> {
        let slot = self.databases_mut().remove(id);
        let remains = Remains::new(self.opener.disk().clone(), self.database_dir(id));
        if let Some(slot) = slot {
            slot.end(&remains);
        }
        self.snapshots().forget_closed();
        self.keyring.drop_database(id, log_id.index)?;
        remains.remove()
    }

    /// Opens a closed database.
    fn open_again(&self, id: DatabaseId) -> Result<Arc<DatabaseInstance>, StorageError> {
        let instance = self.open_instance(id, false)?;
        self.check_log_reaches(instance.writes_end(), instance.name())?;
        Ok(instance)
    }

    /// Checks that the log includes the writes of `whom`, which end before `end`.
    ///
    /// # Errors
    /// `RolledBack`: it is older than they are.
    pub(super) fn check_log_reaches(&self, end: u64, whom: &str) -> Result<(), StorageError> {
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
    pub(crate) fn database_dir(&self, id: DatabaseId) -> PathBuf {
        self.options.generation_dir(self.keyring.generation().0).join(database_dir(id))
    }

    /// Opens a database of the live generation with its keys from the keyring.
    pub(crate) fn open_instance(
        &self,
        id: DatabaseId,
        create: bool,
    ) -> Result<Arc<DatabaseInstance>, StorageError> {
        let dir = self.database_dir(id);
        let keys = Arc::new(RingKeys::new(self.keyring.clone(), KeyOwner::Database(id)));
        let db = self.opener.open(OpenKind::Database, &dir, keys, create)?;
        Ok(Arc::new(DatabaseInstance::new(id, &dir, db, &self.opener)?))
    }
}

/// The directory of a database within a generation, which is its id.
pub fn database_dir(id: DatabaseId) -> String {
    format!("{:016x}", id.0)
}
