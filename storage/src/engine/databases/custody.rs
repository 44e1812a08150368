//! Whether this member holds a tenant's key, and whether each of the tenant's databases is locked.
//!
//! Invariants:
//! - A locked database answers no request, and its sections go to its backlog. Its instance may still be loaded: while
//!   it is flushed for a lock, and while it applies its backlog.
//! - One with an instance is locked or unlocked only between two entries.
//! - A key is taken only when every holder of the one before is gone: their instances would share the files.

use std::sync::{Arc, Weak};

use coffer_document::{DocumentError, ErrorCode};
use coffer_keyring::TenantId;
use coffer_proto::internal::v1::BacklogNote;
use parking_lot::{Mutex, MutexGuard, RwLock};

use crate::{
    error::StorageError,
    instance::{Backlog, HeldKey},
};

/// A tenant's key on this member.
pub struct Custody {
    id: TenantId,
    state: RwLock<CustodyState>,
    /// Held while the tenant is unlocked, and while its instances are closed.
    turn: Mutex<()>,
}

#[derive(Default)]
struct CustodyState {
    key: Option<Arc<HeldKey>>,
    former: Weak<HeldKey>,
    /// Why there is no key; absent before the first verdict.
    refusal: Option<DocumentError>,
    /// Why the leader takes no writes although it has the key.
    write_refusal: Option<DocumentError>,
}

/// What a tenant's database has beside its files.
pub struct Lock {
    pub custody: Arc<Custody>,
    state: Mutex<LockState>,
    backlog: Mutex<Backlog>,
}

#[derive(Clone, PartialEq, Eq)]
enum LockState {
    Unlocked,
    Locked,
    /// Locked, because it did not open with the key.
    Damaged(String),
}

impl Custody {
    pub fn new(id: TenantId) -> Arc<Self> {
        Arc::new(Self { id, state: RwLock::default(), turn: Mutex::default() })
    }

    pub fn id(&self) -> TenantId {
        self.id
    }

    pub fn turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock()
    }

    pub fn key(&self) -> Option<Arc<HeldKey>> {
        self.state.read().key.clone()
    }

    /// Takes a key, unless somebody still holds the one before.
    pub fn take(&self, key: impl FnOnce() -> Arc<HeldKey>) -> Option<Arc<HeldKey>> {
        let mut state = self.state.write();
        if state.key.is_none() && state.former.strong_count() == 0 {
            (state.key, state.refusal) = (Some(key()), None);
        }
        state.key.clone()
    }

    /// Has the key of another engine, or no longer: that one decides when it ends.
    pub fn set_borrowed(&self, key: Option<Arc<HeldKey>>) {
        self.state.write().key = key;
    }

    /// Gives the key up. Requests get `refusal` from now on.
    pub fn give_up(&self, refusal: DocumentError) -> Option<Arc<HeldKey>> {
        let mut state = self.state.write();
        state.refusal = Some(refusal);
        let key = state.key.take()?;
        state.former = Arc::downgrade(&key);
        Some(key)
    }

    /// Whether a key that was given up is still in memory.
    pub fn has_former_key(&self) -> bool {
        self.state.read().former.strong_count() > 0
    }

    /// Why there is no key; `None` with one, and before the first verdict.
    pub fn refusal(&self) -> Option<DocumentError> {
        self.state.read().refusal.clone()
    }

    pub fn refuse_writes(&self, refusal: Option<DocumentError>) {
        self.state.write().write_refusal = refusal;
    }

    /// Whether a leader may take a write for the tenant.
    ///
    /// # Errors
    /// `Locked`.
    pub fn check_writable(&self) -> Result<(), StorageError> {
        self.state.read().write_refusal.clone().map_or(Ok(()), |refusal| Err(StorageError::Locked(refusal)))
    }
}

impl Lock {
    /// For a database that is locked, as each is at first.
    pub fn new(custody: Arc<Custody>, backlog: BacklogNote) -> Self {
        Self { custody, state: Mutex::new(LockState::Locked), backlog: Mutex::new(Backlog::new(backlog)) }
    }

    pub fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock()
    }

    pub fn is_locked(&self) -> bool {
        *self.state.lock() != LockState::Unlocked
    }

    /// Why it did not open.
    pub fn damage(&self) -> Option<String> {
        match &*self.state.lock() {
            LockState::Damaged(why) => Some(why.clone()),
            LockState::Unlocked | LockState::Locked => None,
        }
    }

    pub fn lock(&self) {
        *self.state.lock() = LockState::Locked;
    }

    pub fn unlock(&self) {
        *self.state.lock() = LockState::Unlocked;
    }

    /// Locks it, because it did not open. That is one tenant's trouble, and stops no member.
    pub fn lock_damaged(&self, error: &StorageError) {
        let damaged = LockState::Damaged(error.to_string());
        if std::mem::replace(&mut *self.state.lock(), damaged.clone()) != damaged {
            tracing::error!(tenant = %self.custody.id, %error, "a tenant's database does not open, and stays locked");
        }
    }

    /// What a request gets while it is locked.
    pub fn refusal(&self) -> StorageError {
        let why = match self.damage() {
            Some(_) => {
                "this member can't open the database: its operator finds the reason with `coffer tenant show`"
            }
            None => "this member is still unlocking the database with its tenant's key: try again",
        };
        let unavailable = || DocumentError::new(ErrorCode::TenantKeyUnavailable, why);
        StorageError::Locked(self.custody.refusal().unwrap_or_else(unavailable))
    }
}
