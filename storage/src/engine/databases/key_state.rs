//! The one owner of a tenant's state on this member: whether the member holds the tenant's key, and which of the tenant's
//! databases are locked. Every change is announced through [`Signals`].
//!
//! Invariants:
//! - A locked database answers no request, and its sections go to its backlog. Its instance may still be loaded: while
//!   it is flushed for a lock, and while it applies its backlog.
//! - A database with an instance is locked or unlocked only between two entries. Only damage locks it at any moment.
//! - A key is taken only when every holder of the previous key is gone, because their instances would share the files.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use coffer_document::{DocumentError, ErrorCode};
use coffer_keyring::TenantId;
use coffer_proto::{internal::v1::BacklogNote, v1::TenantState};
use parking_lot::{Condvar, Mutex, MutexGuard, RwLock};

use super::{
    Signals,
    quota::{Compaction, Measurement},
};
use crate::{
    blocking::blocking,
    error::StorageError,
    instance::{Backlog, Damage, HeldKey, RepairStage},
};

/// How long work waits for a database to be unlocked: a probe, and a backlog of some size.
pub const OPENING_LIMIT: Duration = Duration::from_secs(10);

/// How long a request may count on the databases that it has found unlocked: its default deadline.
const REQUEST_TIME: Duration = Duration::from_secs(30);

/// A tenant's key on this member.
pub struct TenantKeyState {
    id: TenantId,
    state: RwLock<KeyState>,
    /// Why the leader takes no writes although it has the key.
    write_refusal: RwLock<Option<DocumentError>>,
    /// Held while the tenant is unlocked, and while its instances are closed.
    turn: Mutex<()>,
    /// When somebody last needed the key; absent since it was evicted.
    wanted: Mutex<Option<Instant>>,
    /// The same without the needs of backlogs.
    requested: Mutex<Option<Instant>>,
    signals: Arc<Signals>,
    /// Wakes the threads that wait for this tenant.
    changed: (Mutex<()>, Condvar),
    pub(super) measurement: Mutex<Option<Measurement>>,
    pub(super) quota_waiver: Mutex<Weak<()>>,
}

/// What this member has of a tenant's key.
///
/// ```text
///             take               give_up
/// Undecided ────────► Held ───────────────► Refused
///     ▲                │  ◄───────────────     │
///     └───── evict ────┘  take, once `former`  │
///     └───── evict ─────── is gone ────────────┘
/// ```
enum KeyState {
    /// Neither the key nor a verdict: the tenant is idle, or its key is being fetched.
    Undecided,
    Held(Arc<HeldKey>),
    /// The key service has not granted the key. `former` is the key from before, which lives as long as any work holds it.
    Refused {
        refusal: DocumentError,
        former: Weak<HeldKey>,
    },
}

/// What a tenant's database has beside its files.
pub struct Lock {
    pub key_state: Arc<TenantKeyState>,
    pub damage: Arc<Damage>,
    is_locked: AtomicBool,
    backlog: Mutex<Backlog>,
    pub(super) quota_compaction: Mutex<Option<Compaction>>,
}

impl KeyState {
    fn has_former_key(&self) -> bool {
        matches!(self, Self::Refused { former, .. } if former.strong_count() > 0)
    }

    fn is_in_use(&self) -> bool {
        self.has_former_key() || matches!(self, Self::Held(key) if Arc::strong_count(key) > 1)
    }
}

impl TenantKeyState {
    pub fn new(id: TenantId, signals: Arc<Signals>) -> Arc<Self> {
        Arc::new(Self {
            id,
            state: RwLock::new(KeyState::Undecided),
            write_refusal: RwLock::default(),
            turn: Mutex::default(),
            wanted: Mutex::default(),
            requested: Mutex::default(),
            signals,
            changed: Default::default(),
            measurement: Mutex::default(),
            quota_waiver: Mutex::default(),
        })
    }

    /// The tenant's state as far as its key determines it, and the version of the key that encrypts. A tenant counts as
    /// locked only once its key has left the memory.
    pub fn state_and_version(&self) -> (TenantState, Option<u32>) {
        let state = self.state.read();
        match &*state {
            KeyState::Undecided => (TenantState::Opening, None),
            KeyState::Held(key) => (TenantState::Open, Some(key.sealing_version())),
            KeyState::Refused { .. } if state.has_former_key() => (TenantState::Locking, None),
            KeyState::Refused { refusal, .. } if refusal.code == ErrorCode::TenantKeyRevoked => {
                (TenantState::Revoked, None)
            }
            KeyState::Refused { .. } => (TenantState::Unavailable, None),
        }
    }

    /// Keeps the key for a while, or has it fetched.
    pub fn want(&self) {
        *self.requested.lock() = Some(Instant::now());
        self.want_for_backlog();
    }

    /// The same while nobody waits for the tenant's databases.
    pub fn want_for_backlog(&self) {
        // First: then either `evict` sees it, or the key is seen to be gone.
        *self.wanted.lock() = Some(Instant::now());
        if self.is_undecided() {
            self.signals.wanted.add(self.id);
        }
    }

    /// When somebody last needed the key; `None` if nobody has since it was evicted.
    pub fn last_wanted(&self) -> Option<Instant> {
        *self.wanted.lock()
    }

    /// Whether there is neither a key nor a reason for that.
    pub fn is_undecided(&self) -> bool {
        matches!(*self.state.read(), KeyState::Undecided)
    }

    /// Whether an instance or a restore holds the key, or one that was given up.
    pub fn is_in_use(&self) -> bool {
        self.state.read().is_in_use()
    }

    /// Forgets the key, or the reason for its absence, unless it is in use or was wanted after `since`.
    pub fn evict(&self, since: Instant) -> bool {
        let mut state = self.state.write();
        let mut wanted = self.wanted.lock();
        if state.is_in_use() || *wanted > Some(since) {
            return false;
        }
        *state = KeyState::Undecided;
        *wanted = None;
        true
    }

    /// Waits while `is_opening`, but not beyond `until`. Blocks.
    pub fn wait_while(&self, until: Instant, is_opening: impl Fn() -> bool) {
        if self.signals.wanted.has_consumer() && is_opening() {
            let (guard, changed) = &self.changed;
            blocking(|| changed.wait_while_until(&mut guard.lock(), |()| is_opening(), until));
        }
    }

    /// Tells everybody that the key, or the lock of a database, has changed.
    pub fn announce(&self) {
        self.request_review();
        self.signals.any_change.send_replace(());
        let _guard = self.changed.0.lock();
        self.changed.1.notify_all();
    }

    /// Has the member's supervisor look at the tenant, without waking any request.
    pub fn request_review(&self) {
        self.signals.changed.add(self.id);
    }

    pub fn id(&self) -> TenantId {
        self.id
    }

    pub fn turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock()
    }

    pub fn key(&self) -> Option<Arc<HeldKey>> {
        match &*self.state.read() {
            KeyState::Held(key) => Some(key.clone()),
            KeyState::Undecided | KeyState::Refused { .. } => None,
        }
    }

    /// Takes a key, unless it has one or somebody still holds the previous one.
    pub fn take(&self, key: impl FnOnce() -> Arc<HeldKey>) {
        let mut state = self.state.write();
        if !matches!(*state, KeyState::Held(_)) && !state.has_former_key() {
            *state = KeyState::Held(key());
        }
    }

    /// Borrows the key of another engine, or returns it. That engine decides when the key ends.
    pub fn set_borrowed(&self, key: Option<Arc<HeldKey>>) {
        *self.state.write() = key.map_or(KeyState::Undecided, KeyState::Held);
    }

    /// Gives the key up, and returns it if it was held. Requests get `refusal` from now on.
    pub fn give_up(&self, refusal: DocumentError) -> Option<Arc<HeldKey>> {
        let mut state = self.state.write();
        let (key, former) = match &*state {
            KeyState::Undecided => (None, Weak::new()),
            KeyState::Held(key) => (Some(key.clone()), Arc::downgrade(key)),
            KeyState::Refused { former, .. } => (None, former.clone()),
        };
        *state = KeyState::Refused { refusal, former };
        key
    }

    /// Why there is no key; `None` with a key, and before the first verdict.
    pub fn refusal(&self) -> Option<DocumentError> {
        match &*self.state.read() {
            KeyState::Refused { refusal, .. } => Some(refusal.clone()),
            KeyState::Undecided | KeyState::Held(_) => None,
        }
    }

    pub fn refuse_writes(&self, refusal: Option<DocumentError>) {
        *self.write_refusal.write() = refusal;
    }

    /// Whether a leader may take a write for the tenant.
    ///
    /// # Errors
    /// `Locked`.
    pub fn check_writable(&self) -> Result<(), StorageError> {
        self.write_refusal.read().clone().map_or(Ok(()), |refusal| Err(StorageError::Locked(refusal)))
    }
}

impl Lock {
    /// For a database that is locked, as each is at first.
    pub fn new(key_state: Arc<TenantKeyState>, backlog: BacklogNote) -> Self {
        let announcer = key_state.clone();
        let damage = Damage::new(move || {
            announcer.signals.damage.notify_one();
            announcer.announce();
        });
        Self {
            key_state,
            damage,
            is_locked: AtomicBool::new(true),
            backlog: Mutex::new(Backlog::new(backlog)),
            quota_compaction: Mutex::default(),
        }
    }

    pub fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock()
    }

    pub fn is_locked(&self) -> bool {
        // In this order: a repair locks the database before it clears the damage.
        self.damage.is_found() || self.is_locked.load(Ordering::SeqCst)
    }

    /// Whether a request should wait for the database: its key is being fetched, its backlog applied, or its files repaired.
    pub fn is_opening(&self) -> bool {
        let may_open =
            || self.key_state.refusal().is_none() && self.damage.stage() != Some(RepairStage::Failed);
        self.key_state.is_undecided() || (self.is_locked() && may_open())
    }

    /// Whether the database is damaged, and its backlog still lacks writes that only the log has.
    pub fn awaits_isolation(&self) -> bool {
        self.damage.stage() == Some(RepairStage::Found)
    }

    pub fn lock(&self) {
        self.is_locked.store(true, Ordering::SeqCst);
    }

    /// Locks the database, unless a request may have found it unlocked, or no task would unlock it again. Later requests wait for
    /// it, as they do for an idle tenant.
    pub fn lock_unless_requested(&self) {
        let requested = self.key_state.requested.lock();
        if self.key_state.signals.changed.has_consumer()
            && requested.is_none_or(|at| at.elapsed() > REQUEST_TIME)
        {
            self.lock();
        }
    }

    pub fn unlock(&self) {
        self.is_locked.store(false, Ordering::SeqCst);
    }

    /// Takes a database out of service whose files have arrived damaged. It was never open, so it needs no isolation.
    pub fn record_damaged_image(&self, error: &StorageError) {
        self.damage.record(error);
        self.damage.set_stage(RepairStage::Isolated);
    }

    /// What a request gets while the database is locked. The next request may find it open.
    pub fn refusal(&self) -> StorageError {
        self.key_state.want();
        let why = "this member is still unlocking the database with its tenant's key: try again";
        let opening = || StorageError::Locked(DocumentError::new(ErrorCode::TenantKeyUnavailable, why));
        let of_key = self.key_state.refusal().map(StorageError::Locked);
        of_key.or_else(|| self.damage.check().err()).unwrap_or_else(opening)
    }
}
