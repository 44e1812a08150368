//! A database of this member, open or idle.
//!
//! Open instances use memory, and opening hundreds of them makes a start slow. Idle ones are therefore closed, and
//! reopened on access. Information that is often needed of all databases comes from a note: log position, statistics,
//! newest log time. The checkpoint record contains the notes, so that a start opens only the necessary databases.
//!
//! Invariants:
//! - While a database is closed, all its data is in files, nobody uses a view of it, and it has no pending work.
//!   Its note says when documents or events expire.
//! - Views of the member's state that are created while it is closed are pinned before anything is written to it.
//! - After it was closed permanently, it is not opened again: its keys may be destroyed, or its directory reused.

use std::sync::{
    Arc, OnceLock, Weak,
    atomic::{AtomicU32, Ordering},
};

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::CheckpointDatabase;
use parking_lot::{Mutex, MutexGuard, RwLock};

use super::key_state::{Lock, TenantKeyState};
use crate::{
    error::StorageError,
    instance::{DatabaseInstance, Pinned, Remains, RemainsCell},
};

/// A database that is open, or closed until its next use.
pub struct DatabaseSlot {
    id: DatabaseId,
    state: RwLock<SlotState>,
    /// The number of checks since the last use.
    idle_checks: AtomicU32,
    /// The same for the more frequent checks while too many are open.
    crowded_checks: AtomicU32,
    /// Held while its files are rewritten.
    rewrite: Mutex<()>,
    /// If it is a tenant's.
    lock: OnceLock<Lock>,
}

struct SlotState {
    instance: Option<Arc<DatabaseInstance>>,
    /// The last recorded position. An open database can be further.
    note: CheckpointDatabase,
    /// Views taken while it was closed.
    awaited: Vec<Weak<LatePin>>,
    /// The cell of the instance that a lock has unloaded. Readers can keep that instance open for a while.
    unloaded: Weak<RemainsCell>,
    is_closed: bool,
}

impl DatabaseSlot {
    /// An open database.
    pub fn open(instance: Arc<DatabaseInstance>) -> Self {
        let note = CheckpointDatabase { database_id: instance.id().0, ..CheckpointDatabase::default() };
        Self::new(note, Some(instance))
    }

    /// A closed database, described by `note`.
    pub fn closed(note: CheckpointDatabase) -> Self {
        Self::new(note, None)
    }

    /// A tenant's database, described by `note`: closed and locked.
    pub(crate) fn locked(note: CheckpointDatabase, key_state: Arc<TenantKeyState>) -> Self {
        Self { lock: Lock::new(key_state, note.backlog.unwrap_or_default()).into(), ..Self::closed(note) }
    }

    fn new(note: CheckpointDatabase, instance: Option<Arc<DatabaseInstance>>) -> Self {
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
        }
    }

    /// The database's id.
    pub fn id(&self) -> DatabaseId {
        self.id
    }

    /// Its lock, if it is a tenant's.
    pub(crate) fn lock(&self) -> Option<&Lock> {
        self.lock.get()
    }

    pub(super) fn convert(&self, lock: Lock) {
        assert!(self.lock.set(lock).is_ok(), "a database is converted once");
    }

    /// Whether it is a tenant's that this member can't serve now.
    pub fn is_locked(&self) -> bool {
        self.lock().is_some_and(Lock::is_locked)
    }

    /// Whether it is locked, and asking for its tenant's key would not change that.
    pub fn is_refused(&self) -> bool {
        self.is_damaged() || self.lock().is_some_and(|lock| lock.is_locked() && !lock.is_opening())
    }

    /// Whether it is a tenant's whose files are damaged on this member.
    pub fn is_damaged(&self) -> bool {
        self.lock().is_some_and(|lock| lock.damage.is_found())
    }

    /// Whether `error`, which its files have caused, takes only this database out of service instead of stopping the member.
    pub fn absorbs(&self, error: &StorageError) -> bool {
        self.lock().is_some_and(|lock| lock.damage.absorbs(error))
    }

    /// Whether RocksDB has its files open, if only for the last reader of an unloaded instance.
    pub fn has_open_files(&self) -> bool {
        let state = self.state.read();
        state.instance.is_some() || state.unloaded.strong_count() > 0
    }

    /// As [`DatabaseSlot::instance`], but only if its note doesn't tell all its background work: it has such work now, or was
    /// written since. So looking for work costs little for each database that is merely open.
    pub fn instance_beyond_note(&self) -> Option<Arc<DatabaseInstance>> {
        let state = self.state.read();
        let instance = state.instance.as_ref()?;
        let is_noted = state.note.closed_stats.is_some() && instance.writes_end() == state.note.writes_end;
        (!is_noted && !self.is_locked()).then(|| instance.clone())
    }

    /// Whether it was written before, and its next use has to open it.
    pub fn is_closed_with_files(&self) -> bool {
        let state = self.state.read();
        state.instance.is_none() && state.note.writes_end > 0
    }

    /// About how many bytes its files have, with its unflushed writes and its backlog.
    pub fn size(&self) -> u64 {
        let own = match self.loaded() {
            Some(instance) => instance.size_on_disk() + instance.memory(),
            None => self.note().closed_stats.unwrap_or_default().size_on_disk,
        };
        own + self.lock().map_or(0, |lock| lock.backlog().bytes())
    }

    /// The instance, if it is open and not locked.
    pub fn instance(&self) -> Option<Arc<DatabaseInstance>> {
        self.loaded().filter(|_| !self.is_locked())
    }

    /// The instance, also of a locked database: not for requests.
    pub fn loaded(&self) -> Option<Arc<DatabaseInstance>> {
        self.state.read().instance.clone()
    }

    /// Runs `work` with the loaded instance, if there is one. None is opened meanwhile.
    pub fn without_opening<T>(&self, work: impl FnOnce(Option<&Arc<DatabaseInstance>>) -> T) -> T {
        work(self.state.read().instance.as_ref())
    }

    /// One more than the index of the last entry that it has applied.
    pub fn applied_end(&self) -> u64 {
        let state = self.state.read();
        state.instance.as_ref().map_or(state.note.writes_end, |instance| instance.writes_end())
    }

    /// One more than the index of the last entry that wrote to it, also to its backlog.
    pub fn writes_end(&self) -> u64 {
        // In this order: a backlog is cleared after it was applied.
        let backlog_end = self.lock().map_or(0, |lock| {
            let backlog = lock.backlog();
            // Until it is isolated, a damaged database may have its newest writes in the log alone.
            backlog.end().max(if lock.awaits_isolation() { backlog.note().wall_end } else { 0 })
        });
        backlog_end.max(self.applied_end())
    }

    /// Takes the instance of a locked database out, which was flushed up to its note or is damaged.
    pub fn unload(&self) -> Option<Arc<DatabaseInstance>> {
        assert!(self.is_locked(), "nobody writes to it any more");
        let mut state = self.state.write();
        let instance = state.instance.take()?;
        state.unloaded = instance.remains_cell();
        Some(instance)
    }

    /// As [`DatabaseSlot::instance`], for uses that keep the database open. Never blocks: returns none while it is
    /// being opened or closed.
    pub fn used_instance(&self) -> Option<Arc<DatabaseInstance>> {
        self.note_use();
        self.state.try_read()?.instance.clone().filter(|_| !self.is_locked())
    }

    /// Keeps it open for a while.
    pub fn note_use(&self) {
        self.idle_checks.store(0, Ordering::Relaxed);
        self.crowded_checks.store(0, Ordering::Relaxed);
    }

    /// Whether it has a backlog, or work for which it stays open. Such a database has no statistics.
    pub fn has_work(&self) -> bool {
        let applied_end = self.applied_end();
        self.writes_end() > applied_end || (applied_end > 0 && self.note().closed_stats.is_none())
    }

    /// Waits for and excludes rewrites of its files. [`DatabaseSlot::close`] cancels a running rewrite.
    pub fn rewrite_turn(&self) -> MutexGuard<'_, ()> {
        self.rewrite.lock()
    }

    /// Its last recorded position.
    pub fn note(&self) -> CheckpointDatabase {
        self.state.read().note
    }

    /// Updates the recorded position of an open database.
    pub fn set_note(&self, note: CheckpointDatabase) {
        self.state.write().note = note;
    }

    /// The same without the lock of the structure: a later note stays. Returns false if `instance` is no longer the loaded one.
    pub fn advance_note(&self, instance: &Arc<DatabaseInstance>, note: CheckpointDatabase) -> bool {
        let mut state = self.state.write();
        let is_loaded = state.instance.as_ref().is_some_and(|loaded| Arc::ptr_eq(loaded, instance));
        if is_loaded && note.writes_end > state.note.writes_end {
            state.note = note;
        }
        is_loaded
    }

    /// Counts a check, and returns their number since the last use; `None` if it is closed.
    pub fn count_idle_check(&self) -> Option<u32> {
        self.state.read().instance.as_ref()?;
        Some(self.idle_checks.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// As [`DatabaseSlot::count_idle_check`], while too many are open.
    pub fn count_crowded_check(&self) -> u32 {
        self.crowded_checks.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// The instance, which `open` opens if necessary.
    ///
    /// # Errors
    /// Those of `open`; `RolledBack` if its files are older than recorded; `DatabaseNotFound` after
    /// [`DatabaseSlot::close`]; `Locked` if it is damaged, or locked and not opened `for_backlog`.
    pub fn reopen(
        &self,
        for_backlog: bool,
        open: impl FnOnce(&CheckpointDatabase) -> Result<Arc<DatabaseInstance>, StorageError>,
    ) -> Result<Arc<DatabaseInstance>, StorageError> {
        let mut state = self.state.write();
        if state.is_closed {
            return Err(StorageError::DatabaseNotFound(self.id));
        }
        if let Some(lock) =
            self.lock().filter(|lock| lock.damage.is_found() || (lock.is_locked() && !for_backlog))
        {
            return Err(lock.refusal());
        }
        self.note_use();
        if let Some(instance) = &state.instance {
            return Ok(instance.clone());
        }
        let instance = open(&state.note)?;
        instance.check_reaches(state.note.writes_end)?;
        // Nobody has used the instance yet.
        for view in state.awaited.drain(..).filter_map(|view| view.upgrade()) {
            view.pin(&instance)?;
        }
        state.instance = Some(instance.clone());
        Ok(instance)
    }

    /// Closes the instance until the next access. Returns false if it is in use, or has changes that `note` lacks.
    pub fn close_idle(&self, note: CheckpointDatabase) -> bool {
        let mut state = self.state.write();
        let is_free = state.instance.as_ref().is_some_and(|instance| {
            Arc::strong_count(instance) == 1
                && !instance.is_pinned()
                && !instance.is_dirty()
                && instance.writes_end() == note.writes_end
        });
        if is_free {
            state.note = note;
            // Under the lock, so that the next access finds it closed.
            drop(state.instance.take());
        }
        is_free
    }

    /// Closes it permanently, without a flush.
    pub fn close(&self) {
        let mut state = self.state.write();
        state.is_closed = true;
        if let Some(instance) = &state.instance {
            instance.close();
        }
    }

    /// As [`DatabaseSlot::close`], if its files are among the `remains` and removed with them.
    pub fn end(&self, remains: &Arc<Remains>) {
        self.close();
        // Closing aborts a rewrite of its files.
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

    /// Pins `view` to the current state: now, or before the next write.
    ///
    /// # Errors
    /// The database is permanently closed.
    pub fn pin(&self, view: &Arc<LatePin>) -> Result<(), StorageError> {
        let mut state = self.state.write();
        if state.is_closed {
            return Err(StorageError::DatabaseNotFound(self.id));
        }
        match &state.instance {
            Some(instance) => view.pin(instance),
            None => {
                state.awaited.retain(|view| view.strong_count() > 0);
                state.awaited.push(Arc::downgrade(view));
                Ok(())
            }
        }
    }
}

/// A state that is pinned immediately if the database is open, otherwise when it is opened: nothing can change it
/// before.
#[derive(Default)]
pub struct LatePin(OnceLock<(Arc<DatabaseInstance>, Pinned)>);

impl LatePin {
    /// Pins the current state, on the first call.
    ///
    /// # Errors
    /// The instance is closed.
    pub fn pin(&self, instance: &Arc<DatabaseInstance>) -> Result<(), StorageError> {
        if self.0.get().is_none() {
            // The caller holds the database's lock.
            drop(self.0.set((instance.clone(), instance.pin()?)));
        }
        Ok(())
    }

    /// The pinned state, if there is one yet.
    pub fn get(&self) -> Option<(&Arc<DatabaseInstance>, &Pinned)> {
        self.0.get().map(|(instance, pinned)| (instance, pinned))
    }
}
