//! The slot of one database on this member, which exists whether the database is open or closed.
//!
//! Open instances use memory, and opening hundreds of them makes a start slow. Idle databases are therefore closed, and
//! reopened on access. What is often needed of all databases comes from a summary, the *note*: log position, statistics
//! and newest log time. The checkpoint record contains the notes, so that a start opens only the necessary databases.
//!
//! Invariants:
//! - While a database is closed for being idle, all its data is in its files or its backlog, nobody uses a view of it, and
//!   it has no pending work. Unless the backlog has later writes, its note says when documents or events expire.
//! - An open database that is not locked has every write of its backlog.
//! - A view that is requested while the database is closed is pinned before any later write reaches the instance.
//! - A database that was closed permanently is never opened again: its keys may be destroyed, or its directory reused.

use std::sync::{
    Arc, OnceLock, Weak,
    atomic::{AtomicU32, Ordering},
};

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CheckpointDatabase;
use parking_lot::{Condvar, Mutex, MutexGuard, RwLock};

use super::{
    key_state::{Lock, TenantKeyState},
    note::stats_end,
};
use crate::{
    engine::records::ADMIN,
    error::StorageError,
    instance::{Backlog, Damage, DamageList, DatabaseInstance, Pinned, Remains, RemainsCell},
};

/// A database that is open, or closed until its next use.
pub struct DatabaseSlot {
    id: DatabaseId,
    state: RwLock<SlotState>,
    /// The number of idle checks, which run once a minute, since the database was last used.
    idle_checks: AtomicU32,
    /// The number of checks since the last use that ran because too many databases were open. These checks are much
    /// more frequent than the idle checks.
    crowded_checks: AtomicU32,
    /// Held while the database's files are rewritten under a new key.
    rewrite: Mutex<()>,
    /// The lock state of a tenant's database; empty for other databases.
    lock: OnceLock<Lock>,
    /// Never found in the admin database.
    damage: Arc<Damage>,
    /// The committed sections that may not be in the database's files. Lock `state` first when both are needed.
    backlog: Mutex<Backlog>,
    /// Whether a [`KeptClosed`] exists. The mutex is held while the database is opened, and is taken before `state`.
    is_kept_closed: Mutex<bool>,
    may_open: Condvar,
}

/// Keeps a database from being opened while its backlog has sections that are not published yet.
pub struct KeptClosed(Arc<DatabaseSlot>);

impl KeptClosed {
    pub fn id(&self) -> DatabaseId {
        self.0.id
    }
}

impl Drop for KeptClosed {
    fn drop(&mut self) {
        *self.0.is_kept_closed.lock() = false;
        self.0.may_open.notify_all();
    }
}

struct SlotState {
    /// `None` while the database is closed.
    instance: Option<Arc<DatabaseInstance>>,
    /// The last recorded log position and statistics. An open database can have later writes.
    note: CheckpointDatabase,
    /// The views that were requested while the database was closed. They are pinned when it is opened.
    awaited: Vec<Weak<LatePin>>,
    /// Refers to the instance that [`DatabaseSlot::unload`] has removed, for as long as readers keep that instance's
    /// RocksDB open.
    unloaded: Weak<RemainsCell>,
    /// Whether the database is closed permanently: it was dropped or replaced by a snapshot, or the member shuts down.
    is_closed: bool,
}

impl DatabaseSlot {
    /// Creates the slot of a database that is already open, and has no backlog. Any damage of the database will be listed in `damaged`.
    pub fn open(instance: Arc<DatabaseInstance>, damaged: &Arc<DamageList>) -> Self {
        let note = CheckpointDatabase {
            database_id: instance.id().0,
            writes_end: instance.flushed_end(),
            ..CheckpointDatabase::default()
        };
        let slot = Self::new(note, Some(instance.clone()), damaged);
        if slot.id != ADMIN {
            instance.report_damage_to(&slot.damage);
        }
        slot
    }

    /// Creates the slot of a closed database, which `note` describes.
    pub fn closed(note: CheckpointDatabase, damaged: &Arc<DamageList>) -> Self {
        Self::new(note, None, damaged)
    }

    /// Creates the slot of a tenant's database, which `note` describes. The database starts closed and locked.
    pub(crate) fn locked(
        note: CheckpointDatabase,
        key_state: Arc<TenantKeyState>,
        damaged: &Arc<DamageList>,
    ) -> Self {
        let slot = Self::closed(note, damaged);
        slot.convert(Lock::new(key_state, slot.damage.clone()));
        slot
    }

    fn new(
        note: CheckpointDatabase,
        instance: Option<Arc<DatabaseInstance>>,
        damaged: &Arc<DamageList>,
    ) -> Self {
        let id = DatabaseId(note.database_id);
        let state =
            SlotState { instance, note, awaited: Vec::new(), unloaded: Weak::new(), is_closed: false };
        Self {
            id,
            state: RwLock::new(state),
            idle_checks: AtomicU32::new(0),
            crowded_checks: AtomicU32::new(0),
            rewrite: Mutex::default(),
            lock: OnceLock::new(),
            damage: Damage::new(id, damaged),
            backlog: Mutex::new(Backlog::new(note.backlog.unwrap_or_default())),
            is_kept_closed: Mutex::new(false),
            may_open: Condvar::new(),
        }
    }

    /// The database's id.
    pub fn id(&self) -> DatabaseId {
        self.id
    }

    /// The lock state of a tenant's database, locked or not; `None` if the database belongs to no tenant. This takes no
    /// mutex.
    pub(crate) fn lock(&self) -> Option<&Lock> {
        self.lock.get()
    }

    /// The database's backlog. Call no other method of the slot while the guard lives.
    pub(crate) fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock()
    }

    /// Keeps the database closed until the result is dropped. Returns `None` if the database is open, or is being opened.
    pub(in crate::engine) fn keep_closed(self: &Arc<Self>) -> Option<KeptClosed> {
        let mut is_kept_closed = self.is_kept_closed.try_lock()?;
        if *is_kept_closed || self.state.read().instance.is_some() {
            return None;
        }
        *is_kept_closed = true;
        Some(KeptClosed(self.clone()))
    }

    /// Whether the database is closed, and its backlog has writes that its files may lack.
    pub fn is_behind(&self) -> bool {
        let state = self.state.read();
        state.instance.is_none() && self.backlog().end() > state.note.writes_end
    }

    /// Whether the database is closed, and its backlog has writes that the statistics in its note don't include.
    pub fn has_outdated_note(&self) -> bool {
        let state = self.state.read();
        state.instance.is_none() && self.backlog().end() > stats_end(&state.note)
    }

    /// Makes the database a tenant's, by giving it a lock state. Panics if it already has one.
    pub(super) fn convert(&self, lock: Lock) {
        assert!(self.lock.set(lock).is_ok(), "the database to convert already belongs to a tenant");
    }

    /// Whether this member can't serve the database now: the database is damaged, or is a tenant's that is not unlocked.
    pub fn is_locked(&self) -> bool {
        self.lock().map_or_else(|| self.is_damaged(), Lock::is_locked)
    }

    /// The error for a request that has found the database [locked](Self::is_locked).
    pub fn refusal(&self) -> StorageError {
        self.lock().map_or_else(|| self.damage.refusal(), Lock::refusal)
    }

    /// Whether fetching the tenant's key would not make the database available: it is damaged, or it is locked because
    /// the key service has not granted the key.
    pub fn is_refused(&self) -> bool {
        self.is_damaged() || self.lock().is_some_and(|lock| lock.is_locked() && !lock.is_opening())
    }

    /// Whether this member's files of the database are damaged, and how far their repair is.
    pub fn damage(&self) -> &Arc<Damage> {
        &self.damage
    }

    /// Whether the database is out of service because of its files.
    pub fn is_damaged(&self) -> bool {
        self.damage.is_found()
    }

    /// Marks the database as damaged if `error` shows that one of its files is corrupted or unreadable.
    ///
    /// Returns true if the database is damaged now, so that the error must not stop the member. Always returns false
    /// for the admin database.
    pub fn absorbs(&self, error: &StorageError) -> bool {
        self.id != ADMIN && self.damage.absorbs(error)
    }

    /// Whether RocksDB has the database's files open, if only for the last reader of an unloaded instance.
    pub fn has_open_files(&self) -> bool {
        let state = self.state.read();
        state.instance.is_some() || state.unloaded.strong_count() > 0
    }

    /// Returns the open, unlocked instance only if the note can't say what background work is due: the note has no
    /// statistics, as with pending work, or the database was written after the note was taken.
    ///
    /// Searches for background work use this, so that they don't read every database that is merely open.
    pub fn instance_beyond_note(&self) -> Option<Arc<DatabaseInstance>> {
        let state = self.state.read();
        let instance = state.instance.as_ref()?;
        let is_noted = state.note.closed_stats.is_some() && instance.writes_end() == stats_end(&state.note);
        (!is_noted && !self.is_locked()).then(|| instance.clone())
    }

    /// Whether the database is closed and has been written before, so that its next use has to open existing files.
    pub fn is_closed_with_files(&self) -> bool {
        let state = self.state.read();
        state.instance.is_none() && state.note.writes_end > 0
    }

    /// The approximate size of the database in bytes: its files, its unflushed writes and its backlog.
    pub fn size(&self) -> u64 {
        let own = match self.loaded() {
            Some(instance) => instance.size_on_disk() + instance.memory(),
            None => self.note().closed_stats.unwrap_or_default().size_on_disk,
        };
        let applied_end = self.applied_end();
        let backlog = self.backlog();
        own + if backlog.end() > applied_end { backlog.bytes() } else { 0 }
    }

    /// The instance, if the database is open and not locked. This call doesn't count as a use that keeps the database
    /// open.
    pub fn instance(&self) -> Option<Arc<DatabaseInstance>> {
        self.loaded().filter(|_| !self.is_locked())
    }

    /// The instance if the database is open, even while it is locked. Requests must not be served from the result.
    pub fn loaded(&self) -> Option<Arc<DatabaseInstance>> {
        self.state.read().instance.clone()
    }

    /// Runs `work` with the loaded instance, or with `None` if the database is closed. The database is neither opened
    /// nor closed until `work` returns, so `work` can safely handle the files of a closed database.
    pub fn without_opening<T>(&self, work: impl FnOnce(Option<&Arc<DatabaseInstance>>) -> T) -> T {
        work(self.state.read().instance.as_ref())
    }

    /// One more than the index of the last entry that was applied to the database. Sections in the backlog don't count.
    pub fn applied_end(&self) -> u64 {
        let state = self.state.read();
        state.instance.as_ref().map_or(state.note.writes_end, |instance| instance.writes_end())
    }

    /// One more than the index of the last entry that wrote to the database or to its backlog.
    pub fn writes_end(&self) -> u64 {
        // Read the backlog before the instance. A backlog is cleared after it was applied, so the other order could
        // miss its writes in both places.
        let backlog_end = {
            let backlog = self.backlog();
            // Until a damaged database is isolated, its newest writes may be in the log alone. `wall_end` covers them,
            // because it advances with every section.
            backlog.end().max(if self.damage.awaits_isolation() { backlog.note().wall_end } else { 0 })
        };
        backlog_end.max(self.applied_end())
    }

    /// Removes the instance of a locked database from the slot and returns it; `None` if the database is not open.
    /// Unflushed writes are lost, so the caller must have flushed it and updated the note, unless the database is
    /// damaged or of no further use.
    ///
    /// # Panics
    /// The database is not locked.
    pub fn unload(&self) -> Option<Arc<DatabaseInstance>> {
        assert!(self.is_locked(), "only a locked database may be unloaded, because nobody writes to it");
        let mut state = self.state.write();
        let instance = state.instance.take()?;
        state.unloaded = instance.remains_cell();
        Some(instance)
    }

    /// Returns the instance if the database is open and not locked, and counts the call as a use that keeps the
    /// database open. Never blocks: returns `None` while another thread opens, closes or otherwise changes the slot.
    pub fn used_instance(&self) -> Option<Arc<DatabaseInstance>> {
        self.note_use();
        self.state.try_read()?.instance.clone().filter(|_| !self.is_locked())
    }

    /// Records a use of the database, which postpones closing it as idle.
    pub fn note_use(&self) {
        self.idle_checks.store(0, Ordering::Relaxed);
        self.crowded_checks.store(0, Ordering::Relaxed);
    }

    /// Records a write that apply has made. Unlike a use, a write doesn't keep the database from being closed as idle.
    pub fn note_write(&self) {
        self.crowded_checks.store(0, Ordering::Relaxed);
    }

    /// Whether the database must be opened even without a request: its backlog has an urgent part, or the database has data and
    /// its note has no statistics. A note lacks them if there is pending work, such as an index build.
    pub fn has_work(&self) -> bool {
        let applied_end = self.applied_end();
        let is_urgent = self.backlog().is_urgent(applied_end);
        let is_only_in_log = self.damage.awaits_isolation() && self.writes_end() > applied_end;
        is_urgent || is_only_in_log || (applied_end > 0 && self.note().closed_stats.is_none())
    }

    /// Waits for a running rewrite of the database's files, and excludes other rewrites while the guard lives.
    /// [`DatabaseSlot::close`] cancels a running rewrite.
    pub fn rewrite_turn(&self) -> MutexGuard<'_, ()> {
        self.rewrite.lock()
    }

    /// The database's note: its last recorded log position and statistics. An open database can have later writes.
    pub fn note(&self) -> CheckpointDatabase {
        self.state.read().note
    }

    /// Replaces the database's note unconditionally. Callers without the structure lock use
    /// [`DatabaseSlot::advance_note`].
    pub fn set_note(&self, note: CheckpointDatabase) {
        self.state.write().note = note;
    }

    /// Stores `note`, which was taken from `instance`, if it is further than the current note. This needs no structure
    /// lock, because a concurrent caller's newer note is never overwritten.
    ///
    /// Returns false, and stores nothing, if `instance` is no longer the loaded instance.
    pub fn advance_note(&self, instance: &Arc<DatabaseInstance>, note: CheckpointDatabase) -> bool {
        let mut state = self.state.write();
        let is_loaded = state.instance.as_ref().is_some_and(|loaded| Arc::ptr_eq(loaded, instance));
        if is_loaded && (note.writes_end, note.stats_end) > (state.note.writes_end, state.note.stats_end) {
            state.note = note;
        }
        is_loaded
    }

    /// Counts one idle check, and returns the number of idle checks since the last use; `None` if the database is
    /// closed.
    pub fn count_idle_check(&self) -> Option<u32> {
        self.state.read().instance.as_ref()?;
        Some(self.idle_checks.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// Counts one of the checks that run while too many databases are open, and returns the number of such checks since
    /// the last use.
    pub fn count_crowded_check(&self) -> u32 {
        self.crowded_checks.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Returns the instance, and calls `open` with the note if the database is closed. Other users of the slot wait
    /// meanwhile. `for_backlog` allows opening a locked database, whose backlog the caller then applies.
    ///
    /// `catch_up` gets the new instance before anybody else does, and must pin the views that were requested while the
    /// database was closed.
    ///
    /// # Errors
    /// The errors of `open` and `catch_up`; `RolledBack` if the files are older than the note; `DatabaseNotFound` after
    /// [`DatabaseSlot::close`]; `Locked` if the database is damaged, or locked and not opened `for_backlog`.
    pub fn reopen(
        &self,
        for_backlog: bool,
        open: impl FnOnce(&CheckpointDatabase) -> Result<Arc<DatabaseInstance>, StorageError>,
        catch_up: impl FnOnce(&Arc<DatabaseInstance>, &[Arc<LatePin>]) -> Result<(), StorageError>,
    ) -> Result<Arc<DatabaseInstance>, StorageError> {
        let mut is_kept_closed = self.is_kept_closed.lock();
        self.may_open.wait_while(&mut is_kept_closed, |is_kept_closed| *is_kept_closed);
        let mut state = self.state.write();
        if state.is_closed {
            return Err(StorageError::DatabaseNotFound(self.id));
        }
        if self.is_damaged() || (self.is_locked() && !for_backlog) {
            return Err(self.refusal());
        }
        self.note_use();
        if let Some(instance) = &state.instance {
            return Ok(instance.clone());
        }
        let instance = open(&state.note)?;
        let caught_up = instance.check_reaches(state.note.writes_end).and_then(|()| {
            catch_up(&instance, &Vec::from_iter(state.awaited.drain(..).filter_map(|view| view.upgrade())))
        });
        if let Err(error) = caught_up {
            // A view may have pinned the instance already, and then keeps the files open.
            instance.close();
            state.unloaded = instance.remains_cell();
            return Err(error);
        }
        state.instance = Some(instance.clone());
        Ok(instance)
    }

    /// Describes the files that a repair has put in place of the damaged ones. The views that wait for the database to open get
    /// nothing, because the new files can have later writes than those views.
    pub fn take_repaired_files(&self, note: CheckpointDatabase, backlog: Backlog) {
        let mut state = self.state.write();
        assert!(state.instance.is_none(), "a database is closed while its files are replaced");
        state.note = note;
        state.awaited.clear();
        *self.backlog() = backlog;
    }

    /// Closes the instance until the next access, and stores `note` to describe it. Returns false, and changes nothing,
    /// if the instance is already closed, is in use, differs from `note`, or has unflushed writes that the backlog lacks.
    pub fn close_idle(&self, note: CheckpointDatabase) -> bool {
        let mut state = self.state.write();
        let is_free = state.instance.as_ref().is_some_and(|instance| {
            let (files_end, writes_end) = (instance.flushed_end(), instance.writes_end());
            Arc::strong_count(instance) == 1
                && !instance.is_pinned()
                && (files_end, writes_end) == (note.writes_end, stats_end(&note))
                && (files_end == writes_end || self.backlog().covers(files_end, writes_end))
        });
        if is_free {
            state.note = note;
            // Close RocksDB under the slot's lock, so that the next access can't open the same files while they are
            // still in use.
            drop(state.instance.take());
        }
        is_free
    }

    /// Closes the database permanently, without a flush. Its instance rejects all further calls.
    pub fn close(&self) {
        let mut state = self.state.write();
        state.is_closed = true;
        self.damage.retire();
        if let Some(instance) = &state.instance {
            instance.close();
        }
    }

    /// Closes the database permanently because its files are about to be deleted, and waits for a running rewrite to
    /// end.
    ///
    /// `remains` is the directory to delete, which contains these files. If RocksDB is still open, it gets a reference
    /// to `remains`, so that the directory stays until RocksDB, which writes there while closing, is done.
    pub fn end(&self, remains: &Arc<Remains>) {
        self.close();
        // Closing has aborted any rewrite of the files. Wait until that rewrite has returned.
        drop(self.rewrite_turn());
        let state = self.state.read();
        let cell = state
            .instance
            .as_ref()
            .map_or_else(|| state.unloaded.clone(), |instance| instance.remains_cell());
        if let Some(cell) = cell.upgrade() {
            cell.get_or_init(|| remains.clone());
        }
    }

    /// Pins `view` to the database's current state. A closed database is not opened for this: the view is pinned when
    /// the database is next opened, before any later write. The caller runs between two entries.
    ///
    /// # Errors
    /// The database is permanently closed, or its instance can no longer be read.
    pub fn pin(&self, view: &Arc<LatePin>) -> Result<(), StorageError> {
        let mut state = self.state.write();
        if state.is_closed {
            return Err(StorageError::DatabaseNotFound(self.id));
        }
        match &state.instance {
            Some(instance) => view.pin(instance),
            None => {
                view.closed_end.get_or_init(|| state.note.writes_end.max(self.backlog().end()));
                state.awaited.retain(|view| view.strong_count() > 0);
                state.awaited.push(Arc::downgrade(view));
                Ok(())
            }
        }
    }
}

/// A view of a database's state that doesn't require opening the database. The view is pinned at once if the database
/// is open, and otherwise when it is opened. The state is the same either way.
#[derive(Default)]
pub struct LatePin {
    pinned: OnceLock<(Arc<DatabaseInstance>, Pinned)>,
    closed_end: OnceLock<u64>,
}

impl LatePin {
    /// Pins the current state of `instance`. Does nothing if a state is already pinned.
    ///
    /// # Errors
    /// The instance is closed.
    pub fn pin(&self, instance: &Arc<DatabaseInstance>) -> Result<(), StorageError> {
        if self.pinned.get().is_none() {
            // The caller holds the slot's lock, so no other thread has set the pin since the check above.
            drop(self.pinned.set((instance.clone(), instance.pin()?)));
        }
        Ok(())
    }

    /// Where the database's writes ended when the view was requested, if the database was closed then. Otherwise 0.
    pub fn closed_end(&self) -> u64 {
        self.closed_end.get().copied().unwrap_or(0)
    }

    /// The instance and its pinned state; `None` while the database has not been opened yet.
    pub fn get(&self) -> Option<(&Arc<DatabaseInstance>, &Pinned)> {
        self.pinned.get().map(|(instance, pinned)| (instance, pinned))
    }
}
