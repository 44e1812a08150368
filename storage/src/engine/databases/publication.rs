//! What readers see: the applied id, and the versions of the databases that contain its effects.
//!
//! Invariant: both change in one step.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering},
};

use coffer_keyring::{DatabaseId, planted};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::{Databases, ReadSnapshot, snapshot::ReadSnapshots};
use crate::{
    ClusterTime,
    engine::{
        records::ClusterClock,
        state::{ReadState, State},
    },
    error::StorageError,
    instance::DatabaseInstance,
    raft_types::{LogId, StoredMembership},
};

/// How far this member is.
#[derive(Clone, Default)]
pub struct Applied {
    /// The last entry whose effect is readable.
    pub log_id: Option<LogId>,
    /// The last membership among those entries.
    pub membership: StoredMembership,
}

#[derive(Default)]
pub(super) struct Publication {
    applied: Mutex<Applied>,
    applied_index: watch::Sender<u64>,
    clock: Arc<ClusterClock>,
    /// Locked after `applied`.
    snapshots: Mutex<ReadSnapshots>,
    /// The entry after which somebody wants a snapshot. Locked after `applied`.
    awaited: Mutex<Option<(u64, oneshot::Sender<Arc<ReadSnapshot>>)>>,
    /// The last entry that has begun to create or drop databases; after a start, at least the last that has dropped one.
    names_index: AtomicU64,
    /// The number of changes to the replica set's own records since the start.
    system_changes: watch::Sender<u64>,
    /// Whether such a change is written, but not published.
    has_system_change: AtomicBool,
    /// The same two for users and roles, which take long to read again.
    user_changes: AtomicU64,
    has_user_change: AtomicBool,
}

impl Databases {
    /// The last entry whose effect is readable.
    pub fn applied(&self) -> Option<LogId> {
        self.applied_state().log_id
    }

    /// An index that is not behind anything that a request has seen, including that a database exists or doesn't: this
    /// shows before its entry is published.
    pub fn visible_index(&self) -> u64 {
        self.publication.names_index.load(Ordering::Acquire).max(self.published_index())
    }

    /// The cluster times of entries.
    pub fn clock(&self) -> &Arc<ClusterClock> {
        &self.publication.clock
    }

    /// That of [`Self::visible_index`].
    pub fn cluster_time(&self) -> ClusterTime {
        self.clock().time_of(self.visible_index())
    }

    /// The index of [`Self::applied`]; 0 for none.
    pub fn published_index(&self) -> u64 {
        *self.publication.applied_index.borrow()
    }

    /// Index of the last entry whose effect is readable; changes wake the receiver.
    pub fn applied_index(&self) -> watch::Receiver<u64> {
        self.publication.applied_index.subscribe()
    }

    /// Applied id and membership.
    pub fn applied_state(&self) -> Applied {
        self.publication.applied.lock().clone()
    }

    /// The published state of a database, which is opened if necessary.
    ///
    /// # Errors
    /// As [`Self::instance`].
    pub(crate) fn state(&self, id: DatabaseId) -> Result<State, StorageError> {
        Ok(self.published(self.instance(id)?))
    }

    /// The state that a query has `given`, or else as [`Self::state`].
    pub(crate) fn state_or(&self, given: Option<ReadState>, id: DatabaseId) -> Result<State, StorageError> {
        given.map_or_else(|| self.state(id), |given| Ok(given.0))
    }

    /// The published state of an open database.
    pub(crate) fn published(&self, instance: Arc<DatabaseInstance>) -> State {
        let applied = self.publication.applied.lock();
        let version = instance.published();
        let index = applied.log_id.map_or(0, |id| id.index);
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
        let applied = self.publication.applied.lock();
        let index = applied.log_id.map_or(0, |id| id.index).min(at.unwrap_or(u64::MAX));
        self.publication.snapshots.lock().take(index)
    }

    /// A snapshot of all databases right after the entry `index`, or now if this member has passed that. The next call cancels it.
    pub fn snapshot_after(&self, index: u64) -> oneshot::Receiver<Arc<ReadSnapshot>> {
        let (reply, snapshot) = oneshot::channel();
        let applied = self.publication.applied.lock();
        *self.publication.awaited.lock() = Some((index, reply));
        self.take_awaited_snapshot(applied.log_id);
        snapshot
    }

    /// Whether the entry `index` must be published before the next one is applied.
    pub(in crate::engine) fn is_awaited(&self, index: u64) -> bool {
        self.publication.awaited.lock().as_ref().is_some_and(|(awaited, _)| *awaited == index)
    }

    fn take_awaited_snapshot(&self, applied: Option<LogId>) {
        let index = applied.map_or(0, |id| id.index);
        let awaited = self.publication.awaited.lock().take_if(|(awaited, _)| *awaited <= index);
        if let Some((_, reply)) = awaited {
            let snapshot = self.publication.snapshots.lock().take(index);
            drop(reply.send(snapshot));
        }
    }

    /// Makes `log_id` the applied id, and all writes to `written` readable, in one step.
    pub(crate) fn publish(
        &self,
        log_id: Option<LogId>,
        membership: Option<StoredMembership>,
        written: &[Arc<DatabaseInstance>],
    ) {
        let mut applied = self.publication.applied.lock();
        let end = log_id.map_or(0, |id| id.index + 1);
        assert!(
            written.iter().all(|instance| instance.writes_end() <= end),
            "no reader sees a write before its index"
        );
        let replaced: Vec<_> = written.iter().map(|instance| instance.publish()).collect();
        let mut snapshots = self.publication.snapshots.lock();
        written.iter().zip(&replaced).for_each(|(instance, version)| snapshots.keep(instance, version));
        drop(snapshots);
        applied.log_id = log_id;
        self.take_awaited_snapshot(log_id);
        if let Some(membership) = membership {
            applied.membership = membership;
        }
        // Before the index: who waits for an entry must find that its system record has changed.
        if self.publication.has_system_change.swap(false, Ordering::Relaxed) {
            self.wake_system_watchers(self.publication.has_user_change.swap(false, Ordering::Relaxed));
        }
        // Under the lock, so that no reader of the new versions finds an older index here.
        self.publication.applied_index.send_replace(log_id.map_or(0, |id| id.index));
        drop(applied);
    }

    /// The last entry that has begun to create or drop a database.
    pub(crate) fn names_index(&self) -> u64 {
        self.publication.names_index.load(Ordering::Acquire)
    }

    /// Notes that the entry `index` creates or drops a database. Called before the name changes.
    pub(crate) fn note_name_change(&self, index: u64) {
        self.publication.names_index.fetch_max(index, Ordering::Release);
    }

    /// Notes that the next publication changes a system record.
    pub(in crate::engine) fn note_system_change(&self, is_of_users: bool) {
        self.publication.has_system_change.store(true, Ordering::Relaxed);
        self.publication.has_user_change.fetch_or(is_of_users, Ordering::Relaxed);
    }

    pub(crate) fn wake_system_watchers(&self, have_users_changed: bool) {
        self.publication.user_changes.fetch_add(have_users_changed.into(), Ordering::Release);
        self.publication.system_changes.send_modify(|count| *count += 1);
    }

    pub(in crate::engine) fn user_change_count(&self) -> u64 {
        self.publication.user_changes.load(Ordering::Acquire)
    }

    pub(in crate::engine) fn system_changes(&self) -> watch::Receiver<u64> {
        self.publication.system_changes.subscribe()
    }

    pub(in crate::engine) fn system_change_count(&self) -> u64 {
        *self.publication.system_changes.borrow()
    }

    /// Releases what snapshots keep of databases that were dropped, replaced or locked.
    pub(crate) fn forget_closed_versions(&self) {
        self.publication.snapshots.lock().forget_closed();
    }
}
