//! What the leader remembers of an update or a deletion between its windows.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use coffer_memory::Budget;
use parking_lot::{Mutex, MutexGuard};

use crate::{engine::evaluate::Worklist, raft_types::Position};

/// What the leader remembers of an update or a deletion between its windows. Clones share it. A statement can continue without it, as it does on another leader.
#[derive(Clone, Default)]
pub struct Continuation(Arc<Remembered>);

#[derive(Default)]
struct Remembered {
    worklist: Worklist,
    basis: Mutex<Option<Position>>,
    read_index: Mutex<Option<u64>>,
    has_seen_no_match: AtomicBool,
}

impl Continuation {
    /// For a statement that begins. Its memory counts in `budget`.
    pub fn new(budget: &Budget) -> Self {
        Self(Arc::new(Remembered { worklist: Worklist::new(budget), ..Remembered::default() }))
    }

    pub(super) fn worklist(&self) -> &Worklist {
        &self.0.worklist
    }

    /// The last pending proposal in the state on which it has passed documents without an entry. If Raft refuses that one, a
    /// match may be among them.
    pub(super) fn basis(&self) -> MutexGuard<'_, Option<Position>> {
        self.0.basis.lock()
    }

    /// The log index of the last state in which the statement has passed documents without an entry.
    pub(super) fn read_index(&self) -> MutexGuard<'_, Option<u64>> {
        self.0.read_index.lock()
    }

    /// Whether a search of one state, from start to end, has found nothing.
    pub(super) fn has_seen_no_match(&self) -> bool {
        self.0.has_seen_no_match.load(Relaxed)
    }

    pub(super) fn note_no_match(&self) {
        self.0.has_seen_no_match.store(true, Relaxed);
    }
}
