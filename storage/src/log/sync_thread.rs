//! The thread that writes and syncs the log, once for all waiting writes, and the one that deletes segments.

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

/// Longest interval between writes of the memory of peers. It may be lost: peers can still report it themselves, and a
/// second of it is a small part of an election.
const PEER_INTERVAL: Duration = Duration::from_secs(1);

/// A waiter for a sync.
pub enum Waiter {
    /// openraft, for appended entries.
    Append {
        /// The waiting callbacks.
        callback: IOFlushed<TypeConfig>,
        /// When they were appended.
        written: Instant,
        /// How many they are.
        entries: usize,
    },
    /// An asynchronous caller.
    Task(tokio::sync::oneshot::Sender<io::Result<()>>),
    /// A blocking caller.
    Thread(mpsc::SyncSender<io::Result<()>>),
    /// Segments that are deleted once the record of their purge is durable.
    Purge,
}

impl Waiter {
    /// How many entries wait, and since when.
    fn entries(&self) -> Option<(usize, Instant)> {
        match self {
            Self::Append { written, entries, .. } => Some((*entries, *written)),
            Self::Task(_) | Self::Thread(_) | Self::Purge => None,
        }
    }

    fn complete(self, result: &Result<(), String>) {
        let result = result.clone().map_err(io::Error::other);
        match self {
            Self::Append { callback, .. } => callback.io_completed(result),
            // A caller that has disconnected needs no answer.
            Self::Task(sender) => drop(sender.send(result)),
            Self::Thread(sender) => drop(sender.send(result)),
            Self::Purge => {}
        }
    }
}

/// The state of the thread that writes.
pub(super) struct SyncThread {
    log: Arc<SharedLog>,
    appender: Appender,
    /// Wakes the thread that deletes segments.
    remove: mpsc::Sender<()>,
    peers_written: Instant,
    /// Whether records since the last sync may have left a segment without entries.
    frees_segments: bool,
}

impl SyncThread {
    pub(super) fn new(log: Arc<SharedLog>, appender: Appender, remove: mpsc::Sender<()>) -> Self {
        Self { log, appender, remove, peers_written: Instant::now(), frees_segments: false }
    }

    /// Runs until the last sender has gone. After a failure, all waiting calls get the same error.
    pub(super) fn run(mut self, queue: &mpsc::Receiver<Waiter>) {
        let mut waiting = Vec::new();
        loop {
            match queue.recv_timeout(PEER_INTERVAL) {
                Ok(waiter) => waiting.push(waiter),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => return drop(self.attempt(None)),
            }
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
                // Nothing waits for this count.
                if let Some((entries, written)) = waited.filter(|_| result.is_ok()) {
                    self.log.stages.record_many(Stage::FsyncWait, released - written, entries);
                }
            }
        }
    }

    /// Writes what is queued, unless the log has failed. With `sync`, the number of entries that wait for one.
    fn attempt(&mut self, sync: Option<usize>) -> Result<(), String> {
        if self.log.has_failed() {
            return Err(self.log.failed_error().to_string());
        }
        self.write(sync).map_err(|error| self.log.fail(&error))
    }

    fn write(&mut self, sync: Option<usize>) -> Result<(), StorageError> {
        let began = Instant::now();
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
        if std::mem::take(&mut self.frees_segments) && self.log.note_unused(self.appender.number()) {
            // If the log is being closed, the next start deletes them.
            let _ = self.remove.send(());
        }
        Ok(())
    }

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

/// Deletes unused segments. It has its own thread, because that can take longer than many syncs.
pub(super) fn remove_unused(log: &SharedLog, wanted: &mpsc::Receiver<()>) {
    while wanted.recv().is_ok() && !log.has_failed() {
        if let Err(error) = log.remove_unused() {
            log.fail(&error);
        }
    }
}
