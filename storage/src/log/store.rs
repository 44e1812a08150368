//! The log store: opening, sizes, checkpoints, and information for other modules.

use std::{
    io,
    ops::RangeBounds,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
        mpsc,
    },
    thread::JoinHandle,
};

use coffer_keyring::{KeyOwner, Keyring};
use coffer_proto::internal::v1::{
    CheckpointRecord, GenerationCheckpoint, PeerKeys, PeerRecord, log_record::Change,
};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::{
    PeerMemory, WallClock,
    directory::{LogDirectory, Phase, remove_other_logs},
    known_log::{KnownLog, end},
    reader::{PinnedEntries, lacks},
    recovery,
    shared_log::SharedLog,
    sync_thread::{self, SyncThread, Waiter},
};
use crate::legacy;
use crate::{
    StorageOptions,
    encrypted_fs::KeySource,
    error::StorageError,
    instance::RingKeys,
    raft_types::{Entry, LogId, StoredMembership, Vote, wire},
    write_stages::{WriteStages, WriteTrace},
};

/// The log of this member. Cheap to clone; all clones share it.
#[derive(Clone)]
pub struct LogStore {
    pub(super) inner: Arc<SharedLog>,
    syncing: Arc<Syncing>,
}

/// The threads and their queues. The last clone of a store stops them, and waits: the files are then closed.
struct Syncing {
    queue: Option<mpsc::Sender<Waiter>>,
    /// The sync thread, which must end first.
    threads: Vec<JoinHandle<()>>,
}

impl LogStore {
    /// Opens the log in its live directory, or creates it if this member has never completed a start. Deletes
    /// directories of other generations, which an interrupted change of encryption left, and migrates a log of the first
    /// format.
    ///
    /// # Errors
    /// The files are corrupted or encrypted under other keys, or the disk fails.
    pub fn open(options: &StorageOptions, keyring: &Keyring) -> Result<Self, StorageError> {
        // A start is counted after its log is open, and before any vote or acknowledgement. A log that may still be
        // created therefore contains no promises.
        let is_first = keyring.incarnation().0 == 0;
        // Before anything is deleted: the keystore may be an old one, and another directory the real log.
        if !is_first && !Self::exists(options, keyring)? {
            return Err(recovery::missing());
        }
        let path = options.raft_dir(keyring.raft_generation());
        remove_other_logs(options, &path)?;
        let keys = keyring
            .encryption_enabled()
            .then(|| Arc::new(RingKeys::new(keyring.clone(), KeyOwner::Raft)) as Arc<dyn KeySource>);
        let dir = || LogDirectory::new(options, path.clone(), keys.clone());
        legacy::log::migrate(options, &dir()?, is_first)?;
        let (files, appender) = recovery::open(dir()?, is_first)?;
        legacy::log::remove_instance(&files.dir)?;
        let state = KnownLog::new(&files.stored().state, keyring.generation().0)?;
        let peers = PeerMemory::new(files.stored().state.peers.clone());
        let inner = Arc::new(SharedLog {
            files,
            flushed_end: watch::Sender::new(end(state.last)),
            appended_end: watch::Sender::new(end(state.last)),
            state: Mutex::new(state),
            purge_wanted: AtomicU64::new(0),
            shredding_wanted: AtomicU64::new(0),
            failed: AtomicBool::new(false),
            failure: watch::Sender::new(None),
            peers,
            clock: WallClock::new(options.clock.clone()),
            unused: Mutex::default(),
            removing: Mutex::default(),
            stages: Arc::new(WriteStages::new()),
        });
        let (queue, receiver) = mpsc::channel();
        let (remove, to_remove) = mpsc::channel();
        let writer = SyncThread::new(inner.clone(), appender, remove);
        let shared = inner.clone();
        let threads = vec![
            thread("log-sync", move || writer.run(&receiver))?,
            thread("log-purge", move || sync_thread::remove_unused(&shared, &to_remove))?,
        ];
        let syncing = Arc::new(Syncing { queue: Some(queue), threads });
        let log = Self { inner, syncing };
        log.align(keyring.generation().0)?;
        Ok(log)
    }

    /// Whether the live directory contains a log of either format.
    ///
    /// # Errors
    /// The disk fails.
    pub fn exists(options: &StorageOptions, keyring: &Keyring) -> Result<bool, StorageError> {
        let dir = LogDirectory::new(options, options.raft_dir(keyring.raft_generation()), None)?;
        let has_segment = dir.segments()?.iter().any(|(_, phase)| *phase == Phase::Open);
        Ok(has_segment || dir.names()?.iter().any(|name| name == legacy::log::CURRENT))
    }

    /// The vote on stable storage.
    pub fn vote(&self) -> Option<Vote> {
        self.inner.state().vote
    }

    /// The last entry, synced or not; the purged log id if the log is empty.
    pub fn last_log_id(&self) -> Option<LogId> {
        self.inner.state().last
    }

    /// The last entry on stable storage.
    pub fn flushed(&self) -> Option<LogId> {
        self.inner.state().durability.flushed()
    }

    /// The last committed log id that was saved.
    pub fn committed(&self) -> Option<LogId> {
        self.inner.state().committed
    }

    /// The last log id that was purged.
    pub fn purged(&self) -> Option<LogId> {
        self.inner.state().purged
    }

    /// Bytes of the entries in the log's files.
    pub fn bytes(&self) -> u64 {
        self.bytes_from(0)
    }

    /// Bytes of those from `start` on, accurate to a run of entries.
    pub fn bytes_from(&self, start: u64) -> u64 {
        let first = self.inner.state().first;
        self.inner.files.stored().bytes_from(start.max(first))
    }

    /// The last index to purge, so that about `keep` bytes of entries and everything from `limit` on stay; `None` if
    /// there is nothing to purge.
    pub fn purge_target(&self, keep: u64, limit: u64) -> Option<u64> {
        let first = end(self.purged());
        let stored = self.inner.files.stored();
        // The first entry that must stay.
        let mut low = first;
        let mut high = limit;
        while low < high {
            let middle = low + (high - low) / 2;
            if stored.bytes_from(middle + 1) >= keep { low = middle + 1 } else { high = middle }
        }
        (low > first).then(|| low - 1)
    }

    /// The last membership that this member applied, known before any database is open.
    pub fn known_membership(&self) -> Option<StoredMembership> {
        self.inner.state().membership.clone()
    }

    /// Saves the applied membership.
    ///
    /// # Errors
    /// The disk fails.
    pub fn save_membership(&self, membership: &StoredMembership) -> Result<(), StorageError> {
        let mut state = self.inner.writable()?;
        state.record(Change::Membership(wire::stored_membership_to_pb(membership)));
        state.membership = Some(membership.clone());
        Ok(())
    }

    /// Starts to measure a write that is proposed now.
    pub fn trace_write(&self) -> Arc<WriteTrace> {
        WriteTrace::begin(self.inner.stages.clone())
    }

    /// The metrics of write stages.
    pub(crate) fn stages(&self) -> &WriteStages {
        &self.inner.stages
    }

    /// The memory of peers.
    pub fn peer_memory(&self) -> &PeerMemory {
        &self.inner.peers
    }

    /// The clock by which this member dates entries when it leads.
    pub fn wall_clock(&self) -> &WallClock {
        &self.inner.clock
    }

    /// The public keys of peers, as last written.
    pub fn peer_keys(&self) -> PeerKeys {
        self.inner.files.stored().state.peers.iter().find_map(|peer| peer.keys.clone()).unwrap_or_default()
    }

    /// Replaces them, and syncs. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn write_peer_keys(&self, keys: PeerKeys) -> Result<(), StorageError> {
        let record = PeerRecord { format: wire::FORMAT, keys: Some(keys), ..PeerRecord::default() };
        self.inner.writable()?.record(Change::Peer(record));
        self.sync_records()
    }

    /// Becomes `Some(reason)` after an I/O error: the process must exit then.
    pub fn failed(&self) -> watch::Receiver<Option<String>> {
        self.inner.failure.subscribe()
    }

    /// Marks the member as failed, as after an I/O error: called when entries can't be applied.
    pub fn fail(&self, reason: &str) {
        self.inner.fail(&StorageError::io(reason.to_owned(), io::ErrorKind::Other.into()));
    }

    /// Waits until the entry `index` is on stable storage on this member. Returns the index of the first entry that is
    /// not.
    ///
    /// # Errors
    /// The log has failed.
    pub async fn wait_flushed(&self, index: u64) -> io::Result<u64> {
        let inner = &self.inner;
        let mut flushed = inner.flushed_end.subscribe();
        let reached = flushed
            .wait_for(|flushed| *flushed > index || inner.has_failed())
            .await
            .map_err(io::Error::other)?;
        if *reached > index { Ok(*reached) } else { Err(inner.failed_error()) }
    }

    /// Waits until an entry after `index` has been appended.
    pub async fn wait_appended_after(&self, index: u64) {
        // The sender lives as long as this store.
        drop(self.inner.appended_end.subscribe().wait_for(|end| *end > index + 1).await);
    }

    /// Syncs everything written so far, including truncations. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn sync(&self) -> io::Result<()> {
        let (sender, receiver) = mpsc::sync_channel(1);
        self.enqueue(Waiter::Thread(sender))?;
        receiver.recv().map_err(io::Error::other)?
    }

    /// As [`Self::sync`].
    pub(crate) fn sync_records(&self) -> Result<(), StorageError> {
        self.sync().map_err(|error| StorageError::io("sync the log", error))
    }

    /// The checkpoint record of a generation.
    pub fn checkpoint(&self, generation: u64) -> Option<CheckpointRecord> {
        self.inner.state().checkpoints.get(&generation).cloned()
    }

    /// Writes the checkpoint record of a generation, and syncs it. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn write_checkpoint(&self, generation: u64, record: &CheckpointRecord) -> Result<(), StorageError> {
        {
            let mut state = self.inner.writable()?;
            state.record(Change::Checkpoint(GenerationCheckpoint {
                generation,
                record: Some(record.clone()),
            }));
            state.checkpoints.insert(generation, record.clone());
        }
        self.sync().map_err(|error| StorageError::io("sync the checkpoint record", error))
    }

    /// Makes `record` the limit for purging the log.
    pub fn use_checkpoint(&self, record: &CheckpointRecord) {
        let mut state = self.inner.state();
        state.checkpoint_end = record.through.as_ref().map_or(0, |id| id.index + 1);
    }

    /// One more than the index up to which the log may be purged.
    pub fn checkpoint_end(&self) -> u64 {
        self.inner.state().checkpoint_end
    }

    /// Entries before this index must be purged, because the log far exceeds its limit, or because they belong to a
    /// database that was dropped some time ago. A peer that still needs them is too slow and gets a snapshot. 0 for
    /// none.
    pub fn purge_wanted(&self) -> u64 {
        let inner = &self.inner;
        inner.purge_wanted.load(Ordering::Relaxed).max(inner.shredding_wanted.load(Ordering::Relaxed))
    }

    /// Sets which entries must be purged.
    pub(crate) fn want_purge(&self, before: u64) {
        self.inner.purge_wanted.store(before, Ordering::Relaxed);
    }

    /// Sets which entries must be purged because of dropped databases.
    pub(crate) fn want_shredding(&self, before: u64) {
        self.inner.shredding_wanted.store(before, Ordering::Relaxed);
    }

    /// Whether the memory of a member has been written.
    #[cfg(test)]
    pub(crate) fn has_peer_record(&self, member: u64) -> bool {
        self.inner.files.stored().state.peers.iter().any(|peer| peer.member_id == member)
    }

    /// Removes the records of all generations but `live`.
    ///
    /// # Errors
    /// The disk fails.
    pub fn forget_checkpoints_except(&self, live: u64) -> Result<(), StorageError> {
        let mut state = self.inner.writable()?;
        state.record(Change::LiveGeneration(live));
        state.checkpoints.retain(|generation, _| *generation == live);
        Ok(())
    }

    /// Removes all entries: a snapshot that ends at `last` has replaced them. Blocks until this is on stable storage.
    ///
    /// # Errors
    /// The disk fails.
    pub fn reset(&self, last: LogId) -> Result<(), StorageError> {
        {
            let mut state = self.inner.writable()?;
            state.record(Change::Reset(wire::log_id_to_pb(&last)));
            state.jump(last);
            self.inner.show_flushed(&state);
        }
        self.sync_records()
    }

    /// Reads the entries `start..end`, up to about `budget` bytes but at least one.
    ///
    /// # Errors
    /// An entry is missing or unreadable.
    pub fn read_entries(&self, start: u64, end: u64, budget: u64) -> Result<Vec<Entry>, StorageError> {
        let pinned = self.pin(&(start..end), budget)?;
        let entries = pinned.read()?;
        if start < end && entries.first().is_none_or(|first| first.log_id.index != start) {
            return Err(lacks(start));
        }
        Ok(entries)
    }

    /// Reads the part of `range` that the log currently contains, up to about `budget` bytes.
    pub(crate) fn read_present(
        &self,
        range: impl RangeBounds<u64>,
        budget: u64,
    ) -> Result<Vec<Entry>, StorageError> {
        self.pin(&range, budget)?.read()
    }

    /// Pins the part of `range` that the log currently contains.
    pub(super) fn pin(
        &self,
        range: &impl RangeBounds<u64>,
        budget: u64,
    ) -> Result<PinnedEntries, StorageError> {
        let state = self.inner.state();
        PinnedEntries::new(&self.inner.files, &state.recent, state.part_of(range), budget)
    }

    /// Whether the log contains this entry on stable storage, or everything up to it is in database files there.
    ///
    /// # Errors
    /// The log cannot be read.
    pub fn has_flushed(&self, id: LogId) -> Result<bool, StorageError> {
        let state = self.inner.state();
        // Purged entries were committed: their index identifies them in every log.
        if end(state.purged) > id.index {
            return Ok(true);
        }
        if end(state.durability.flushed()) <= id.index {
            return Ok(false);
        }
        if state.durability.flushed() == Some(id) || state.last == Some(id) {
            return Ok(true);
        }
        let pinned = PinnedEntries::new(&self.inner.files, &state.recent, (id.index, id.index + 1), 0)?;
        drop(state);
        Ok(pinned.read()?.first().is_some_and(|entry| entry.log_id == id))
    }

    /// Syncs the log before a shutdown. Its files are closed with its last clone.
    ///
    /// # Errors
    /// The last sync fails.
    pub fn close(&self) -> Result<(), StorageError> {
        self.sync_records()
    }

    /// Adjusts the log to a snapshot that was activated just before the process ended, so that all users see the right
    /// end of the log.
    fn align(&self, generation: u64) -> Result<(), StorageError> {
        let Some(record) = self.checkpoint(generation) else { return Ok(()) };
        let through = record.through.as_ref().map(wire::log_id_from_pb);
        match through {
            Some(through) if record.installed && end(self.last_log_id()) <= through.index => {
                self.reset(through)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn enqueue(&self, waiter: Waiter) -> io::Result<()> {
        let ended = || io::Error::other("the log's sync thread has exited");
        self.syncing.queue.as_ref().ok_or_else(ended)?.send(waiter).map_err(|_| ended())
    }

    pub(super) async fn synced(&self) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        self.enqueue(Waiter::Task(sender))?;
        receiver.await.map_err(io::Error::other)?
    }
}

fn thread(name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, StorageError> {
    let started = std::thread::Builder::new().name(name.to_owned()).spawn(run);
    started.map_err(|error| StorageError::io(format!("start the thread {name}"), error))
}

impl Drop for Syncing {
    fn drop(&mut self) {
        // The threads end with their queues.
        drop(self.queue.take());
        for thread in self.threads.drain(..) {
            drop(thread.join());
        }
    }
}
