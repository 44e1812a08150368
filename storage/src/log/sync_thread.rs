//! The log's two background threads.
//!
//! The sync thread writes all queued records and syncs them once for all waiting callers (group commit). The second
//! thread deletes segments that are no longer needed.

use std::{
    io,
    sync::{Arc, mpsc},
    time::{Duration, Instant},
};

use coffer_keyring::planted;
use coffer_proto::internal::v1::log_record::Change;
use openraft::storage::IOFlushed;

use super::{appender::Appender, known_log::Work, shared_log::SharedLog};
use crate::{error::StorageError, raft_types::TypeConfig, write_stages::Stage};

/// How often changes of the `PeerMemory` are written, and how long the sync thread sleeps when nobody requests a sync.
///
/// These records are not synced for their own sake, so a crash can lose the last ones. That is acceptable, because
/// running peers report their positions again.
const PEER_INTERVAL: Duration = Duration::from_secs(1);

/// A request for a sync, with the way to notify the requester of the result.
pub enum Waiter {
    /// openraft waits for appended entries to become durable.
    Append {
        /// Reports the result to openraft.
        callback: IOFlushed<TypeConfig>,
        /// When the entries were appended in memory, for metrics.
        written: Instant,
        /// The number of appended entries, for metrics.
        entries: usize,
    },
    /// An asynchronous task waits for the result.
    Task(tokio::sync::oneshot::Sender<io::Result<()>>),
    /// A blocked thread waits for the result.
    Thread(mpsc::SyncSender<io::Result<()>>),
    /// Nobody waits. The sync makes the record of a purge durable, after which the purged segments can be deleted.
    Purge,
}

impl Waiter {
    /// For an append, the number of its entries and the time at which they were appended. `None` for other waiters.
    fn entries(&self) -> Option<(usize, Instant)> {
        match self {
            Self::Append { written, entries, .. } => Some((*entries, *written)),
            Self::Task(_) | Self::Thread(_) | Self::Purge => None,
        }
    }

    /// Notifies the waiter of the result of the sync.
    fn complete(self, result: &Result<(), String>) {
        let result = result.clone().map_err(io::Error::other);
        match self {
            Self::Append { callback, .. } => callback.io_completed(result),
            // Sending fails only if the caller has stopped waiting, and then needs no answer.
            Self::Task(sender) => drop(sender.send(result)),
            Self::Thread(sender) => drop(sender.send(result)),
            Self::Purge => {}
        }
    }
}

/// The state of the thread that writes and syncs the log.
pub(super) struct SyncThread {
    log: Arc<SharedLog>,
    appender: Appender,
    /// Wakes the thread that deletes segments.
    remove: mpsc::Sender<()>,
    /// When the `PeerMemory` was last checked for changes to write.
    peers_written: Instant,
    /// Whether a record since the last sync may have left a segment without entries. If so, unused segments are looked
    /// for after the next sync.
    frees_segments: bool,
}

impl SyncThread {
    pub(super) fn new(log: Arc<SharedLog>, appender: Appender, remove: mpsc::Sender<()>) -> Self {
        Self { log, appender, remove, peers_written: Instant::now(), frees_segments: false }
    }

    /// Writes and syncs the log for the waiters from `queue`, until the queue is closed. After a failure, nothing more
    /// is written, and every waiter gets an error.
    pub(super) fn run(mut self, queue: &mpsc::Receiver<Waiter>) {
        let mut waiting = Vec::new();
        loop {
            match queue.recv_timeout(PEER_INTERVAL) {
                Ok(waiter) => waiting.push(waiter),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                // The store was dropped. Write what is still queued; nobody waits for a sync.
                Err(mpsc::RecvTimeoutError::Disconnected) => return drop(self.attempt(None)),
            }
            // Collect the waiters before taking the queued records. Each waiter queued its records before it was sent,
            // so this sync covers them.
            waiting.extend(queue.try_iter());
            let entries = waiting.iter().filter_map(Waiter::entries).map(|(entries, _)| entries).sum();
            let sync = (!waiting.is_empty()).then_some(entries);
            // Planted: callbacks run before the sync.
            if planted!(FlushedBeforeSync) && self.attempt(None).is_ok() {
                let mark = self.log.state().durability.mark();
                self.log.synced(mark);
                waiting.drain(..).for_each(|waiter| waiter.complete(&Ok(())));
            }
            let result = self.attempt(sync);
            let released = Instant::now();
            for waiter in waiting.drain(..) {
                let waited = waiter.entries();
                waiter.complete(&result);
                // Update the metric after the notification, so that it does not delay the waiter.
                if let Some((entries, written)) = waited.filter(|_| result.is_ok()) {
                    self.log.stages.record_many(Stage::FsyncWait, released - written, entries);
                }
            }
        }
    }

    /// Calls `write` unless the log has failed, and marks the log as failed if the call returns an error. The error is
    /// the reason as text, which can be cloned for each waiter.
    fn attempt(&mut self, sync: Option<usize>) -> Result<(), String> {
        if self.log.has_failed() {
            return Err(self.log.failed_error().to_string());
        }
        self.log.disk_delay.lock().begin(Instant::now());
        let written = self.write(sync);
        self.log.disk_delay.lock().end(Instant::now(), sync.is_some());
        written.map_err(|error| self.log.fail(&error))
    }

    /// Writes all queued records, and the changes of the `PeerMemory` if they are due.
    ///
    /// If `sync` is `Some`, also syncs the segment, advances the flushed position, and has unused segments deleted. The
    /// value is the number of entries that wait for this sync, and is used only for metrics.
    fn write(&mut self, sync: Option<usize>) -> Result<(), StorageError> {
        let began = Instant::now();
        // Take the queue and the mark under one lock, so that the mark covers exactly the records written here.
        let (work, mark) = {
            let mut state = self.log.state();
            state.waiting_bytes = 0;
            (std::mem::take(&mut state.work), state.durability.mark())
        };
        work.into_iter().try_for_each(|work| self.carry_out(work))?;
        if began - self.peers_written >= PEER_INTERVAL {
            self.peers_written = began;
            let changed = self.log.peers.take_changed();
            changed.into_iter().try_for_each(|peer| self.carry_out(Work::Record(Change::Peer(peer))))?;
        }
        let Some(entries) = sync else { return self.appender.write() };
        self.appender.sync()?;
        self.log.synced(mark);
        self.log.stages.synced(began.elapsed(), entries);
        // Segments may be deleted only after the sync. Before it, a crash could lose the record that made them unused,
        // and recovery would find them missing.
        if std::mem::take(&mut self.frees_segments) && self.log.note_unused(self.appender.number()) {
            // Sending fails only if the deleting thread has ended. The next start then deletes the segments.
            let _ = self.remove.send(());
        }
        Ok(())
    }

    /// Performs one item of the queue. First starts a new segment if the current one is full, or if the item asks for
    /// that.
    fn carry_out(&mut self, work: Work) -> Result<(), StorageError> {
        if self.appender.is_full() || matches!(work, Work::RollBefore(end) if self.appender.number() < end) {
            self.appender.roll()?;
            self.frees_segments = true;
        }
        let change = match work {
            Work::RollBefore(_) => return Ok(()),
            Work::Record(change) => change,
            Work::Adopt(moved, segment) => {
                self.appender.adopt(moved.to_segment, segment);
                Change::Moved(moved)
            }
        };
        self.frees_segments |=
            matches!(change, Change::Truncated(_) | Change::Purged(_) | Change::Reset(_) | Change::Moved(_));
        self.appender.append(change)
    }
}

/// Deletes the unused segments after each message on `wanted`, until that channel is closed or the log fails. This runs
/// on its own thread, because deleting a large file can take longer than many syncs.
pub(super) fn remove_unused(log: &SharedLog, wanted: &mpsc::Receiver<()>) {
    while wanted.recv().is_ok() && !log.has_failed() {
        if let Err(error) = log.remove_unused() {
            log.fail(&error);
        }
    }
}
