//! The shared state of a log store's clones and its sync thread: the files, and the first failure.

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
    known_log::{KnownLog, end},
};
use crate::{error::StorageError, write_stages::WriteStages};

/// Shared by the store and its sync thread.
pub struct SharedLog {
    pub(super) files: Arc<LogFiles>,
    /// Locked before the stored state of the files.
    pub(super) state: Mutex<KnownLog>,
    /// One more than the index of the last entry on stable storage.
    pub(super) flushed_end: watch::Sender<u64>,
    /// One more than the index of the last entry that was appended.
    pub(super) appended_end: watch::Sender<u64>,
    /// Entries before this index must be purged soon, even if they are in use; 0 for none.
    pub(super) purge_wanted: AtomicU64,
    /// The same, because they contain the name of a dropped database.
    pub(super) shredding_wanted: AtomicU64,
    pub(super) failed: AtomicBool,
    pub(super) failure: watch::Sender<Option<String>>,
    pub(super) peers: PeerMemory,
    pub(super) clock: WallClock,
    /// Segments to delete.
    pub(super) unused: Mutex<Vec<u64>>,
    /// Held while some are deleted.
    pub(super) removing: Mutex<()>,
    pub(super) stages: Arc<WriteStages>,
}

impl SharedLog {
    pub(super) fn state(&self) -> MutexGuard<'_, KnownLog> {
        self.state.lock()
    }

    /// The state, to change it.
    pub(super) fn writable(&self) -> Result<MutexGuard<'_, KnownLog>, StorageError> {
        if self.has_failed() {
            return Err(StorageError::io("write the log", self.failed_error()));
        }
        Ok(self.state())
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    pub(super) fn synced(&self, mark: u64) {
        let mut state = self.state();
        state.durability.synced(mark);
        let flushed_end = end(state.durability.flushed());
        state.recent.shrink(flushed_end);
        if let Some((_, vote)) = state.confirmed.take_if(|(sequence, _)| *sequence <= mark) {
            state.vote = Some(vote);
        }
        self.show_flushed(&state);
    }

    /// Publishes the flushed position. Under the lock, so that an older value can't replace that of a truncation.
    pub(super) fn show_flushed(&self, state: &KnownLog) {
        self.flushed_end.send_replace(end(state.durability.flushed()));
    }

    /// Notes the segments that the durable state does not need. Returns whether there are any.
    pub(super) fn note_unused(&self, newest: u64) -> bool {
        let found = self.files.stored().take_unused(newest);
        let mut unused = self.unused.lock();
        unused.extend(found);
        !unused.is_empty()
    }

    /// Durably deletes the noted segments, or waits for the thread that does.
    pub(super) fn remove_unused(&self) -> Result<(), StorageError> {
        let _turn = self.removing.lock();
        let unused = std::mem::take(&mut *self.unused.lock());
        unused.iter().try_for_each(|number| self.files.dir.remove(*number, Phase::Closed))?;
        self.files.dir.sync()
    }

    /// Records the first failure; afterwards nothing is written.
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
        // Wakes those who wait for a flush that will never come.
        self.flushed_end.send_modify(|_| {});
        reason
    }

    pub(super) fn failed_error(&self) -> io::Error {
        let reason = self.failure.borrow().clone().unwrap_or_else(|| "the log has failed".to_owned());
        io::Error::other(reason)
    }
}
