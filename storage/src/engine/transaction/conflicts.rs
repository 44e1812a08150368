//! Decides who may write which keys: the first one.
//!
//! Invariants:
//! - Every write is admitted here before it is proposed. It is checked against the locks and remembered in one step.
//! - A write is remembered until it is applied, and in the snapshots of all open transactions.
//! - Without open transactions, nobody looks at the keys of a write.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use coffer_keyring::DatabaseId;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::{
    TransactionManager,
    keys::{self, covered_by, in_database, unknown_writes},
    locks::{HolderId, Locks},
    recent::RecentWrites,
};
use crate::{engine::state::Changes, instance::Catalog, raft_types::Position};

/// How often a wait for a write checks whether Raft has refused it.
const REFUSAL_CHECK: Duration = Duration::from_millis(20);

/// Decides who may write which keys: the first one.
#[derive(Default)]
pub struct Conflicts(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    locks: Locks,
    recent: RecentWrites,
    /// The writes that were admitted without open transactions, and may not be applied yet.
    unexamined: VecDeque<(Position, DatabaseId, Option<Arc<Changes>>)>,
    /// The open transactions, the oldest first, each with an index that its snapshot includes.
    open: BTreeMap<HolderId, u64>,
}

/// The changes of a write to one database.
pub struct Written<'a> {
    pub database: DatabaseId,
    pub changes: &'a Arc<Changes>,
    pub catalog: &'a Catalog,
}

/// Who can hold locks. Dropping it releases them.
pub struct Holder {
    id: HolderId,
    conflicts: Conflicts,
}

/// A plain write in the queue of a lock.
pub struct Queued {
    holder: Holder,
    granted: oneshot::Receiver<()>,
}

/// Why a transaction can't write something now.
pub struct Conflict(Cause);

enum Cause {
    /// Another one has the lock. The transaction is queued for it if it can restart.
    Locked(Option<oneshot::Receiver<()>>),
    /// The transaction has the lock, but its snapshot lacks this write.
    Newer(Position),
    /// Its snapshot lacks too many writes to tell.
    Unknown,
}

impl Conflicts {
    /// Opens a transaction, whose snapshot must then include the returned index of the `published` entry.
    pub fn begin(&self, published: impl FnOnce() -> u64) -> (Holder, u64) {
        let mut table = self.table();
        let id = table.locks.add_holder();
        let from = published();
        table.open.insert(id, from);
        for (position, database, changes) in std::mem::take(&mut table.unexamined) {
            if position.is_after(from) {
                table.recent.add(&position, written_or_unknown(database, changes.as_deref()));
            }
        }
        (self.holder(id), from)
    }

    /// Admits a plain write. `turn` is what it got when it last waited.
    ///
    /// # Errors
    /// It needs a lock that another one has.
    pub fn admit(
        &self,
        write: &Written<'_>,
        position: &Position,
        turn: Option<&Holder>,
    ) -> Result<(), Queued> {
        let Written { database, changes, catalog } = *write;
        let mut table = self.table();
        if table.open.is_empty() {
            table.unexamined.push_back((position.clone(), database, Some(changes.clone())));
            return Ok(());
        }
        drop(table);
        let locks = keys::locked(database, changes, catalog);
        let written = keys::written(database, changes).collect();
        let mut table = self.table();
        if let Some(key) = table.locks.first_taken(&locks, turn.map(|turn| turn.id)) {
            let id = table.locks.add_holder();
            return Err(Queued { granted: table.locks.queue(key, id), holder: self.holder(id) });
        }
        table.recent.add(position, written);
        Ok(())
    }

    /// Admits a write that the members evaluate. Its keys are unknown, so it wins against all open transactions.
    pub fn admit_unknown(&self, database: DatabaseId, position: &Position) {
        let mut table = self.table();
        match table.open.is_empty() {
            true => table.unexamined.push_back((position.clone(), database, None)),
            false => table.recent.add(position, written_or_unknown(database, None)),
        }
    }

    /// Forgets which keys were written in a database that was locked: they show `_id`s and indexed values.
    pub fn forget_keys(&self, database: DatabaseId) {
        let mut table = self.table();
        table.recent.blur(&in_database(database, &[]));
        table
            .unexamined
            .iter_mut()
            .filter(|(_, of, _)| *of == database)
            .for_each(|(.., changes)| *changes = None);
    }

    /// Forgets what is `applied`, and in all snapshots.
    pub fn forget_settled(&self, applied: u64) {
        let mut table = self.table();
        let through = table.open.first_key_value().map_or(applied, |(_, from)| applied.min(*from));
        table.recent.forget_through(through);
        let settled =
            table.unexamined.iter().take_while(|(position, ..)| !position.is_after(applied)).count();
        let settled: Vec<_> = table.unexamined.drain(..settled).collect();
        // Large changes take long to free.
        drop((table, settled));
    }

    fn holder(&self, id: HolderId) -> Holder {
        Holder { id, conflicts: Self(self.0.clone()) }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock()
    }
}

fn written_or_unknown(database: DatabaseId, changes: Option<&Changes>) -> Vec<Bytes> {
    changes.map_or_else(
        || vec![in_database(database, &[])],
        |changes| keys::written(database, changes).collect(),
    )
}

impl Holder {
    /// Locks `keys` for a transaction with the snapshot at `index`. If it `can_restart`, it has written nothing, and
    /// its other locks are from earlier tries.
    ///
    /// # Errors
    /// Another write came first.
    pub(super) fn lock(
        &self,
        database: DatabaseId,
        keys: Vec<Bytes>,
        index: u64,
        can_restart: bool,
    ) -> Result<(), Conflict> {
        let Table { locks, recent, .. } = &mut *self.conflicts.table();
        if let Some(key) = locks.first_taken(&keys, Some(self.id)) {
            return Err(Conflict(Cause::Locked(can_restart.then(|| locks.queue(key, self.id)))));
        }
        if can_restart && !locks.held_by(self.id).is_empty() {
            let needed: BTreeSet<_> = keys.iter().collect();
            locks.release(self.id, |key| !needed.contains(key));
        }
        if keys.is_empty() {
            return Ok(());
        }
        // Also if it is too late: no further write can then get between it and its next snapshot.
        locks.take(&keys, self.id);
        let mut ranges = keys.iter().map(covered_by).chain([unknown_writes(database)]);
        match ranges.find_map(|range| recent.after(index, range)) {
            Some(position) => Err(Conflict(Cause::Newer(position.clone()))),
            None if recent.reaches_back_to(index) => Ok(()),
            None => Err(Conflict(Cause::Unknown)),
        }
    }

    /// Admits the commit of a transaction with the snapshot at `index`, if the ranges that it has `read` are unchanged.
    ///
    /// # Errors
    /// Why not.
    pub(in crate::engine) fn admit_commit(
        &self,
        writes: &[Written<'_>],
        mut read: Vec<Range<Bytes>>,
        index: u64,
        position: &Position,
    ) -> Result<(), &'static str> {
        let mut needed = Vec::new();
        let mut written = Vec::new();
        for Written { database, changes, catalog } in writes {
            needed.extend(keys::locked(*database, changes, catalog));
            written.extend(keys::written(*database, changes));
            read.push(unknown_writes(*database));
        }
        let Table { locks, recent, .. } = &mut *self.conflicts.table();
        // Only those of an index that is younger than its snapshot can be missing.
        if locks.first_taken(&needed, Some(self.id)).is_some() {
            return Err("another transaction has written the same key of a new unique index");
        }
        if !recent.reaches_back_to(index) {
            return Err(Conflict(Cause::Unknown).why());
        }
        if read.into_iter().any(|range| recent.after(index, range).is_some()) {
            return Err("what it has read was changed meanwhile");
        }
        // What it has written and then undone conflicts too, as in MongoDB.
        let needed: BTreeSet<_> = needed.iter().collect();
        written.extend(locks.held_by(self.id).iter().filter(|key| !needed.contains(key)).cloned());
        recent.add(position, written);
        Ok(())
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        let mut table = self.conflicts.table();
        table.locks.remove_holder(self.id);
        table.open.remove(&self.id);
    }
}

impl Queued {
    /// Waits for the lock. The write keeps it until it was evaluated again.
    pub async fn turn(self) -> Holder {
        drop(self.granted.await);
        self.holder
    }
}

impl Conflict {
    /// For its message.
    pub fn why(&self) -> &'static str {
        match self.0 {
            Cause::Locked(_) => "another transaction has written the same document or unique key",
            Cause::Newer(_) => "a document or unique key was written after its snapshot",
            Cause::Unknown => "too much was written since its snapshot",
        }
    }

    /// Waits until a new snapshot can avoid it.
    pub async fn resolved(self, manager: &TransactionManager) {
        match self.0 {
            Cause::Locked(Some(granted)) => drop(granted.await),
            Cause::Newer(position) => {
                let mut applied = manager.databases.applied_index();
                while position.is_after(*applied.borrow_and_update()) {
                    drop(tokio::time::timeout(REFUSAL_CHECK, applied.changed()).await);
                }
            }
            Cause::Locked(None) | Cause::Unknown => {}
        }
    }
}
