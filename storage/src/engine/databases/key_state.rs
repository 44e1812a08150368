//! The single owner of a tenant's state on this member: whether the member holds the tenant's key, and which of the
//! tenant's databases are locked. Every change is announced through [`Signals`].
//!
//! Invariants:
//! - A locked database answers no request, and its sections go to its backlog. Its instance may still be loaded: while
//!   it is flushed after being locked, and while its backlog is applied.
//! - A database with an instance is locked or unlocked only between two entries. Only damage locks it at any moment.
//! - A key is accepted only when every holder of the previous key is gone. Otherwise an old and a new instance of a
//!   database would have the same files open.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use coffer_document::{DocumentError, ErrorCode};
use coffer_keyring::TenantId;
use coffer_proto::v1::TenantState;
use parking_lot::{Condvar, Mutex, MutexGuard, RwLock};

use super::{
    Signals,
    quota::{Compaction, Measurement},
};
use crate::{
    blocking::blocking,
    error::StorageError,
    instance::{Damage, HeldKey, RepairStage},
};

/// How long work waits for a tenant's database to be unlocked. This allows for one probe of the key service, and for
/// applying a backlog of moderate size.
pub const OPENING_LIMIT: Duration = Duration::from_secs(10);

/// How long a request may rely on a database staying unlocked after it has asked for the tenant's key. This is the
/// default deadline of a request.
const REQUEST_TIME: Duration = Duration::from_secs(30);

/// How long a tenant counts as active after a deferred write. An unused database stays open for as long.
const ACTIVE_TIME: Duration = Duration::from_mins(5);

/// The state of one tenant's key on this member, shared by all databases of the tenant.
pub struct TenantKeyState {
    id: TenantId,
    state: RwLock<KeyState>,
    /// The error with which this member, as the leader, refuses the tenant's writes although it has the key; `None`
    /// while it accepts them.
    write_refusal: RwLock<Option<DocumentError>>,
    /// Held while the tenant is being unlocked, locked or evicted, so that these steps don't overlap.
    turn: Mutex<()>,
    /// When a request or a backlog last needed the key; `None` if nothing has since the start or the last eviction.
    wanted: Mutex<Option<Instant>>,
    /// When a request last needed the key. Unlike `wanted`, this ignores work on backlogs.
    requested: Mutex<Option<Instant>>,
    /// When apply last added a write to the backlog of a closed database; `None` if never.
    deferred: Mutex<Option<Instant>>,
    signals: Arc<Signals>,
    /// Wakes the threads that are blocked in `wait_while`.
    changed: (Mutex<()>, Condvar),
    /// The tenant's size, as last measured for its storage quota.
    pub(super) measurement: Mutex<Option<Measurement>>,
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
    /// This member has neither the key nor a verdict: the tenant is idle, or its key is being fetched.
    Undecided,
    /// This member has the key. Each open instance of the tenant's databases shares it.
    Held(Arc<HeldKey>),
    /// The key service has not granted the key, and requests get `refusal`. `former` is the key that was held before,
    /// which stays in memory as long as any work holds it.
    Refused { refusal: DocumentError, former: Weak<HeldKey> },
}

/// The extra state of a tenant's database: whether it is locked or damaged. Every database of a tenant
/// has a `Lock`, also while it is unlocked.
pub struct Lock {
    /// The key state of the tenant that owns the database.
    pub key_state: Arc<TenantKeyState>,
    /// Whether this member's files of the database are damaged, and how far the repair is.
    pub damage: Arc<Damage>,
    is_locked: AtomicBool,
    /// The last compaction that ran because the tenant was over its quota.
    pub(super) quota_compaction: Mutex<Option<Compaction>>,
}

impl KeyState {
    /// Whether a key that was given up is still in memory, because some work holds it.
    fn has_former_key(&self) -> bool {
        matches!(self, Self::Refused { former, .. } if former.strong_count() > 0)
    }

    /// The error for clients between the decision to lock the tenant and the moment at which the key has left the memory.
    fn refusal_while_locking(&self) -> Option<&DocumentError> {
        match self {
            Self::Undecided => None,
            Self::Held(key) => key.client_refusal(),
            Self::Refused { refusal, .. } => self.has_former_key().then_some(refusal),
        }
    }

    /// Whether anything besides this state holds the current or the former key, or a lock has yet to remove the key.
    fn is_in_use(&self) -> bool {
        self.refusal_while_locking().is_some()
            || matches!(self, Self::Held(key) if Arc::strong_count(key) > 1)
    }
}

impl TenantKeyState {
    /// Creates the state of a tenant for which this member has neither a key nor a verdict yet.
    pub fn new(id: TenantId, signals: Arc<Signals>) -> Arc<Self> {
        Arc::new(Self {
            id,
            state: RwLock::new(KeyState::Undecided),
            write_refusal: RwLock::default(),
            turn: Mutex::default(),
            wanted: Mutex::default(),
            requested: Mutex::default(),
            deferred: Mutex::default(),
            signals,
            changed: Default::default(),
            measurement: Mutex::default(),
        })
    }

    /// Returns the tenant's state as far as its key determines it, and, while the key is held, the key version that
    /// encrypts new data. After a refusal, the state is `Locking` until the key has left the memory, so that no report
    /// says "revoked" while data is readable.
    pub fn state_and_version(&self) -> (TenantState, Option<u32>) {
        let state = self.state.read();
        match &*state {
            _ if state.refusal_while_locking().is_some() => (TenantState::Locking, None),
            KeyState::Undecided => (TenantState::Opening, None),
            KeyState::Held(key) => (TenantState::Open, Some(key.sealing_version())),
            KeyState::Refused { refusal, .. } if refusal.code == ErrorCode::TenantKeyRevoked => {
                (TenantState::Revoked, None)
            }
            KeyState::Refused { .. } => (TenantState::Unavailable, None),
        }
    }

    /// The error for clients while the state is `Locking`, when the tenant's databases may still be open.
    pub fn refusal_while_locking(&self) -> Option<DocumentError> {
        self.state.read().refusal_while_locking().cloned()
    }

    /// As [`Self::refusal_while_locking`], but only until the key is withdrawn. From then on the databases refuse requests themselves, and
    /// allow a drop although a reader still holds the key.
    pub fn refusal_until_withdrawn(&self) -> Option<DocumentError> {
        let state = self.state.read();
        let refusal = state.refusal_while_locking()?;
        let is_withdrawn = matches!(&*state, KeyState::Refused { former, .. } if former.upgrade().is_none_or(|key| key.check().is_err()));
        (!is_withdrawn).then(|| refusal.clone())
    }

    /// Notes that a request needs the key. This postpones the key's eviction, or has the key fetched if the tenant is
    /// idle. Doesn't wait for the key.
    pub fn want(&self) {
        *self.requested.lock() = Some(Instant::now());
        self.want_for_backlog();
    }

    /// Notes that the key is needed to apply a backlog, and has it fetched if the tenant is idle. Unlike `want`, this
    /// doesn't count as a request, so it doesn't stop `Lock::lock_unless_requested`.
    pub fn want_for_backlog(&self) {
        // Set the time before checking the state. Then either a concurrent `evict` sees the time and keeps the key, or
        // the check below sees that the key is gone and has it fetched.
        *self.wanted.lock() = Some(Instant::now());
        if self.is_undecided() {
            self.signals.wanted.add(self.id);
        }
    }

    /// Notes a write that waits in the backlog of a closed database, and has the key fetched if the tenant is idle.
    pub fn note_deferred_write(&self) {
        *self.deferred.lock() = Some(Instant::now());
        self.want_for_backlog();
    }

    /// Whether the tenant had a deferred write lately. Its key should then stay in memory, although no open database holds the key,
    /// so that this member can take over during an outage of the key service.
    pub fn has_deferred_lately(&self) -> bool {
        self.deferred.lock().is_some_and(|at| at.elapsed() < ACTIVE_TIME)
    }

    /// When a request or a backlog last needed the key; `None` if nothing has since the start or the last eviction.
    pub fn last_wanted(&self) -> Option<Instant> {
        *self.wanted.lock()
    }

    /// Whether this member has neither the key nor a refusal: the tenant is idle, or its key is being fetched.
    pub fn is_undecided(&self) -> bool {
        matches!(*self.state.read(), KeyState::Undecided)
    }

    /// Whether other work, such as an open instance or a restore, holds the tenant's key. A key that was given up
    /// counts too.
    pub fn is_in_use(&self) -> bool {
        self.state.read().is_in_use()
    }

    /// Forgets the key or the refusal, which makes the tenant idle. Returns false, and changes nothing, if the key is
    /// in use or was wanted after `since`.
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

    /// Blocks while `is_opening` returns true, but not beyond `until`. The condition is checked again after each
    /// `announce`. Returns at once if no task fetches keys for this engine, as in a restore.
    pub fn wait_while(&self, until: Instant, is_opening: impl Fn() -> bool) {
        if self.signals.wanted.has_consumer() && is_opening() {
            let (guard, changed) = &self.changed;
            blocking(|| changed.wait_while_until(&mut guard.lock(), |()| is_opening(), until));
        }
    }

    /// Notifies the tenant supervisor, all subscribers and all blocked threads that the key, or the lock state of one
    /// of the tenant's databases, has changed.
    pub fn announce(&self) {
        self.request_review();
        self.signals.any_change.send_replace(());
        // Take the mutex, or a thread in `wait_while` could miss a notification between its check and its sleep.
        let _guard = self.changed.0.lock();
        self.changed.1.notify_all();
    }

    /// Queues the tenant for a review by the member's tenant supervisor. Unlike `announce`, this wakes no request.
    pub fn request_review(&self) {
        self.signals.changed.add(self.id);
    }

    pub fn id(&self) -> TenantId {
        self.id
    }

    /// Takes the lock that keeps the unlocking, locking and eviction of this tenant from overlapping.
    pub fn turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock()
    }

    /// The tenant's key, if this member holds it.
    pub fn key(&self) -> Option<Arc<HeldKey>> {
        match &*self.state.read() {
            KeyState::Held(key) => Some(key.clone()),
            KeyState::Undecided | KeyState::Refused { .. } => None,
        }
    }

    /// Stores the key that `key` creates. Does nothing if a key is already held, or if some work still holds the
    /// previous key.
    pub fn take(&self, key: impl FnOnce() -> Arc<HeldKey>) {
        let mut state = self.state.write();
        if !matches!(*state, KeyState::Held(_)) && !state.has_former_key() {
            *state = KeyState::Held(key());
        }
    }

    /// Makes a restore's engine use a key that the live engine holds, or stop using it with `None`. The live engine
    /// decides when the key is withdrawn.
    pub fn set_borrowed(&self, key: Option<Arc<HeldKey>>) {
        *self.state.write() = key.map_or(KeyState::Undecided, KeyState::Held);
    }

    /// Gives up the key, so that requests get `refusal` from now on. Returns the key if it was held, so that the caller
    /// can flush the tenant's databases and then withdraw it.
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

    /// The error that says why the key service has not granted the key; `None` while the key is held or the state is
    /// undecided.
    pub fn refusal(&self) -> Option<DocumentError> {
        match &*self.state.read() {
            KeyState::Refused { refusal, .. } => Some(refusal.clone()),
            KeyState::Undecided | KeyState::Held(_) => None,
        }
    }

    /// Makes this member, when it leads, refuse the tenant's writes with `refusal`. `None` accepts them again.
    pub fn refuse_writes(&self, refusal: Option<DocumentError>) {
        *self.write_refusal.write() = refusal;
    }

    /// Checks that this member, as the leader, may accept a write for the tenant.
    ///
    /// # Errors
    /// `Locked`, with the error that was passed to `refuse_writes`.
    pub fn check_writable(&self) -> Result<(), StorageError> {
        self.write_refusal.read().clone().map_or(Ok(()), |refusal| Err(StorageError::Locked(refusal)))
    }
}

impl Lock {
    /// Creates the lock state of a database, which starts locked. `damage` is that of the database's slot.
    pub fn new(key_state: Arc<TenantKeyState>, damage: Arc<Damage>) -> Self {
        let announcer = key_state.clone();
        damage.set_tenant(key_state.id, move || announcer.announce());
        Self { key_state, damage, is_locked: AtomicBool::new(true), quota_compaction: Mutex::default() }
    }

    /// Whether the database can't be served now, because it is locked or damaged.
    pub fn is_locked(&self) -> bool {
        // Read the damage first. A repair locks the database before it clears the damage, so the other order could miss
        // both.
        self.damage.is_found() || self.is_locked.load(Ordering::SeqCst)
    }

    /// Whether a request should wait for the database instead of failing: the tenant's key is being fetched, the
    /// backlog is being applied, or the files are being repaired.
    pub fn is_opening(&self) -> bool {
        let may_open =
            || self.key_state.refusal().is_none() && self.damage.stage() != Some(RepairStage::Failed);
        self.key_state.is_undecided() || (self.is_locked() && may_open())
    }

    /// Marks the database as locked: requests are refused, and its sections go to the backlog. The instance stays
    /// loaded.
    pub fn lock(&self) {
        self.is_locked.store(true, Ordering::SeqCst);
    }

    /// Locks a closed database, so that apply can add a section to the backlog instead of waiting for the database to
    /// open. The tenant's own task then opens and unlocks it, and later requests wait for that as they do for an idle
    /// tenant.
    ///
    /// Does nothing if a running request may rely on having found the database unlocked, or if this engine has no task
    /// that would unlock it again.
    pub fn lock_unless_requested(&self) {
        // Hold the mutex until the database is locked. A concurrent request is then either seen here, or finds the
        // database locked.
        let requested = self.key_state.requested.lock();
        if self.key_state.signals.changed.has_consumer()
            && requested.is_none_or(|at| at.elapsed() > REQUEST_TIME)
        {
            self.lock();
        }
    }

    /// Marks the database as unlocked. If the database is open, its backlog must have been applied.
    pub fn unlock(&self) {
        self.is_locked.store(false, Ordering::SeqCst);
    }

    /// Returns the error for a request to the locked database: the key service's refusal, or else the damage, or else
    /// that the database is still being unlocked. Also requests the tenant's key, so that a retry may find the database
    /// open.
    pub fn refusal(&self) -> StorageError {
        self.key_state.want();
        let why = "this member is still unlocking the database with its tenant's key: try again";
        let opening = || StorageError::Locked(DocumentError::new(ErrorCode::TenantKeyUnavailable, why));
        let of_key = self.key_state.refusal().map(StorageError::Locked);
        of_key.or_else(|| self.damage.check().err()).unwrap_or_else(opening)
    }
}
