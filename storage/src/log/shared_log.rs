//! The state that all clones of a `LogStore` share with the log's background threads.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::{
    PeerMemory, WallClock,
    appender::LogFiles,
    directory::Phase,
    disk_delay::DiskDelay,
    known_log::{KnownLog, end},
};
use crate::{error::StorageError, write_stages::WriteStages};

/// The log's files, its state in memory, and its first failure. Shared by the `LogStore` and its background threads.
pub struct SharedLog {
    pub(super) files: Arc<LogFiles>,
    /// The log as its users see it. Whoever needs both locks takes this one before `LogFiles::stored`.
    pub(super) state: Mutex<KnownLog>,
    /// One more than the index of the last entry on stable storage.
    pub(super) flushed_end: watch::Sender<u64>,
    /// One more than the index of the last entry that was appended. Truncations do not lower it until the next append.
    pub(super) appended_end: watch::Sender<u64>,
    /// Entries before this index must be purged even if a peer needs them, because the log is far too large; 0 for
    /// none.
    pub(super) purge_wanted: AtomicU64,
    /// Entries before this index must be purged even if a peer needs them, because they may contain data that must be
    /// shredded; 0 for none.
    pub(super) shredding_wanted: AtomicU64,
    /// Whether the log has failed. Cheaper to check than `failure`.
    pub(super) failed: AtomicBool,
    /// The reason for the first failure, for those who wait for one.
    pub(super) failure: watch::Sender<Option<String>>,
    pub(super) peers: PeerMemory,
    pub(super) clock: WallClock,
    /// The numbers of the segments that are no longer needed and wait to be deleted.
    pub(super) unused: Mutex<Vec<u64>>,
    /// Held while segments are deleted, so that `remove_unused` also waits for deletions that another thread has begun.
    pub(super) removing: Mutex<()>,
    pub(super) stages: Arc<WriteStages>,
    pub(super) disk_delay: Mutex<DiskDelay>,
}

impl SharedLog {
    /// Locks the log's state, even if the log has failed.
    pub(super) fn state(&self) -> MutexGuard<'_, KnownLog> {
        self.state.lock()
    }

    /// Locks the log's state in order to change it. Returns an error if the log has failed, since the change would
    /// never be written.
    pub(super) fn writable(&self) -> Result<MutexGuard<'_, KnownLog>, StorageError> {
        if self.has_failed() {
            return Err(StorageError::io("write the log", self.failed_error()));
        }
        Ok(self.state())
    }

    /// Whether `fail` was called.
    pub(super) fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    /// Records that all writes up to the sequence number `mark` are on stable storage. Advances the flushed position
    /// and the durable vote, evicts synced entries from an overfull cache, and wakes the tasks that wait for a flush.
    pub(super) fn synced(&self, mark: u64) {
        let mut state = self.state();
        state.durability.synced(mark);
        let flushed_end = end(state.durability.flushed());
        state.recent.shrink(flushed_end);
        let first_unflushed = flushed_end.max(state.first);
        assert!(
            first_unflushed >= end(state.last)
                || state.recent.first().is_some_and(|cached| cached <= first_unflushed),
            "an entry stays in memory until it is on stable storage"
        );
        if let Some((_, vote)) = state.confirmed.take_if(|(sequence, _)| *sequence <= mark) {
            state.vote = Some(vote);
        }
        self.publish_flushed(&state);
    }

    /// Publishes the flushed position to the tasks that wait for it. The caller holds the lock of `state`, so that an
    /// outdated position cannot overwrite the lower one that a truncation has published.
    pub(super) fn publish_flushed(&self, state: &KnownLog) {
        let flushed_end = end(state.durability.flushed());
        assert!(flushed_end <= end(state.last), "the flushed position never lies beyond the end of the log");
        self.flushed_end.send_replace(flushed_end);
    }

    /// Lists the segments without entries, except `newest`, for deletion. Returns whether any segment waits to be
    /// deleted.
    ///
    /// Call this only right after a sync, when the records that made the segments unused are durable.
    pub(super) fn note_unused(&self, newest: u64) -> bool {
        let found = self.files.stored().take_unused(newest);
        let mut unused = self.unused.lock();
        unused.extend(found);
        !unused.is_empty()
    }

    /// Deletes the segments that `note_unused` has listed, and syncs the directory. If another thread is deleting some
    /// of them, waits for that thread first, so all listed segments are gone on return.
    pub(super) fn remove_unused(&self) -> Result<(), StorageError> {
        let _turn = self.removing.lock();
        let unused = std::mem::take(&mut *self.unused.lock());
        unused.iter().try_for_each(|number| self.files.dir.remove(*number, Phase::Closed))?;
        self.files.dir.sync()
    }

    /// Marks the log as failed, after which nothing more is written. Only the reason for the first failure is kept.
    /// Returns the text of `error`.
    pub(super) fn fail(&self, error: &StorageError) -> String {
        let reason = error.to_string();
        self.failed.store(true, Ordering::Release);
        self.failure.send_if_modified(|known| {
            let first = known.is_none();
            if first {
                *known = Some(reason.clone());
            }
            first
        });
        // Wake the tasks in `wait_flushed`, which would otherwise wait for a flush that never comes.
        self.flushed_end.send_modify(|_| {});
        reason
    }

    /// An I/O error with the reason for the log's first failure.
    pub(super) fn failed_error(&self) -> io::Error {
        let reason = self.failure.borrow().clone().unwrap_or_else(|| "the log has failed".to_owned());
        io::Error::other(reason)
    }
}
