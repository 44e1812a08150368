//! Decides when small databases keep their writes in backlogs, and applies a backlog when its database is opened.
//!
//! Opening or flushing a RocksDB instance costs milliseconds and several syncs, however little was written. So a member with many
//! databases does neither for a few small writes:
//! - Apply *defers* the sections of a closed database: they wait in its backlog until somebody reads the database, or the
//!   backlog has grown too large.
//! - A checkpoint stores such backlogs, and the unflushed sections of small open databases, in one shared file.

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{BacklogPart, CheckpointDatabase, SealedSection};
use prost::Message;

use super::{DatabaseSlot, Databases, LatePin};
use crate::{
    engine::records::ADMIN,
    error::StorageError,
    instance::{DatabaseInstance, SharedFiles},
};

/// A database whose tables take fewer bytes is small.
const SMALL_BYTES: u64 = 1 << 20;

/// How much of a backlog is in memory while a database is opened. A database that was damaged can have a backlog of any size.
const REPLAY_BYTES: usize = 8 << 20;

/// Writes consecutive parts of a backlog to an instance, without publishing them. Apply supplies the function.
pub type Replay = fn(&Databases, &Arc<DatabaseInstance>, &[BacklogPart]) -> Result<(), StorageError>;

/// Whether this member may use shared backlog files.
#[derive(Default)]
pub(super) struct Sharing {
    /// False in an engine whose directory is read or copied by other means afterwards, as in a restore.
    is_allowed: AtomicBool,
    /// The size of the sections that were deferred since the last checkpoint began. They are in memory until a checkpoint ends.
    pub(super) deferred_bytes: AtomicU64,
}

/// The backlogs of a member's databases.
#[derive(Clone, Copy)]
pub struct Backlogs<'a>(pub(super) &'a Databases);

/// Whether the database that `note` describes is small.
fn is_small(note: &CheckpointDatabase) -> bool {
    note.closed_stats.is_none_or(|stats| stats.size_on_disk < SMALL_BYTES)
}

impl Backlogs<'_> {
    /// Lets this engine use shared files.
    pub fn allow_sharing(self) {
        self.0.sharing.is_allowed.store(true, Ordering::Release);
    }

    /// Makes the next checkpoint leave no shared file, and no backlog of a database that belongs to no tenant. No entry may be
    /// applied meanwhile. Blocks.
    ///
    /// # Errors
    /// A database can't be opened or flushed.
    pub fn end_sharing(self) -> Result<(), StorageError> {
        self.0.sharing.is_allowed.store(false, Ordering::Release);
        for slot in self.0.slots().iter().filter(|slot| slot.lock().is_none() && slot.is_behind()) {
            self.0.reopen(slot)?;
            self.0.close_idle(slot.id())?;
        }
        Ok(())
    }

    /// Whether a checkpoint may write shared files.
    pub fn can_be_shared(self) -> bool {
        self.0.sharing.is_allowed.load(Ordering::Acquire)
    }

    /// Whether small writes go to backlogs. A member with few databases opens and flushes them all at little cost.
    pub fn are_in_use(self) -> bool {
        self.0.count() > self.0.options.thresholds.many_databases && self.can_be_shared()
    }

    /// The directory of the shared files of the live generation.
    pub fn dir(self) -> PathBuf {
        self.0.options.generation_dir(self.0.keyring.generation().0).join(SharedFiles::DIR)
    }

    /// As `Databases::instance`, for a write by apply. Such a write doesn't count as a use of a small database. So a follower
    /// closes that database after some minutes without a read, and collects further writes in the backlog.
    pub fn instance_to_write(self, id: DatabaseId) -> Result<Arc<DatabaseInstance>, StorageError> {
        if id != ADMIN && self.are_in_use() {
            let slot = self.0.map().get(id)?;
            if let Some(instance) = slot.instance().filter(|_| is_small(&slot.note())) {
                slot.note_write();
                return Ok(instance);
            }
        }
        self.0.instance(id)
    }

    /// Whether a section of `bytes` can wait in the backlog of a database that is closed or locked. The caller has checked
    /// [`Self::are_in_use`]. A section that `frees_space` waits only in a small database, where there is little to free.
    pub fn has_room(self, slot: &DatabaseSlot, bytes: usize, frees_space: bool) -> bool {
        let note = slot.note();
        let waiting = slot.backlog().bytes_beyond(note.writes_end);
        waiting + bytes as u64 <= self.0.options.thresholds.backlog_bytes
            && (!frees_space || is_small(&note))
            && !slot.has_work()
    }

    /// Counts a deferred section of `bytes`, and requests a checkpoint if such sections take too much memory. They take the
    /// place of memtables, so they get half of the write buffers' budget.
    pub fn note_deferred(self, bytes: usize) {
        let before = self.0.sharing.deferred_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        if before + bytes as u64 > self.0.options.write_buffer_bytes as u64 / 2 {
            self.0.request_checkpoint();
        }
    }

    /// Whether a locked database must be opened before it is unlocked, because a later opening could not be quick or could fail.
    pub fn must_open_to_unlock(self, slot: &DatabaseSlot) -> bool {
        let newest =
            SealedSection { key_version: slot.backlog().note().key_version, ..SealedSection::default() };
        let has_key =
            || slot.lock().and_then(|lock| lock.key_state.key()).is_some_and(|key| key.opens(&newest));
        slot.has_work() || (slot.is_behind() && !has_key())
    }

    /// Applies and publishes the backlog of `slot` in `instance`, which is being opened. On the way, each of the `views` and each
    /// read snapshot gets the state that the database had at its moment.
    ///
    /// # Errors
    /// The backlog is damaged or incomplete, or the disk fails.
    pub(super) fn catch_up(
        self,
        slot: &DatabaseSlot,
        instance: &Arc<DatabaseInstance>,
        views: &[Arc<LatePin>],
    ) -> Result<(), StorageError> {
        let backlog = slot.backlog().clone();
        if backlog.end() <= instance.writes_end() {
            return views.iter().try_for_each(|view| view.pin(instance));
        }
        let snapshots = self.0.snapshots_for_backlog(backlog.end());
        let mut stops = Vec::from_iter(snapshots.iter().map(|snapshot| snapshot.index() + 1));
        stops.extend(views.iter().map(|view| view.closed_end()).chain([backlog.end()]));
        stops.sort_unstable();
        stops.dedup();
        let mut stops = stops.into_iter().peekable();
        let write = |due: &mut Vec<BacklogPart>| (self.0.replay)(self.0, instance, &std::mem::take(due));
        let reach = |stop: u64, due: &mut Vec<BacklogPart>| {
            write(due)?;
            drop(instance.publish());
            for snapshot in snapshots.iter().filter(|snapshot| snapshot.index() + 1 == stop) {
                snapshot.keep_published(instance);
            }
            views.iter().filter(|view| view.closed_end() == stop).try_for_each(|view| view.pin(instance))
        };
        let mut due = Vec::new();
        let mut read_bytes = 0;
        backlog.read(&self.0.backlog_files(slot.id()), instance.writes_end(), |part| {
            while let Some(stop) = stops.next_if(|stop| part.log_id.is_some_and(|id| id.index >= *stop)) {
                reach(stop, &mut due)?;
            }
            due.push(part.clone());
            read_bytes += part.encoded_len();
            if read_bytes > REPLAY_BYTES {
                read_bytes = 0;
                write(&mut due)?;
            }
            Ok(())
        })?;
        stops.try_for_each(|stop| reach(stop, &mut due))?;
        instance.check_reaches(backlog.end())
    }

    /// Verifies the checksums of a database's ranges in shared files. Needs no key. Returns their size. Blocks.
    ///
    /// # Errors
    /// A range is damaged, or the disk fails.
    pub fn verify(self, slot: &DatabaseSlot) -> Result<u64, StorageError> {
        let mut backlog = slot.backlog().only_stored();
        backlog.trim(slot.note().writes_end);
        backlog.shared().iter().try_for_each(|range| range.read_stored().map(drop))?;
        Ok(backlog.shared_bytes())
    }

    /// Makes the ranges of an open database unnecessary, by flushing the database. Returns false if the database is not open, so
    /// that only a peer can replace a damaged range. Blocks.
    pub fn heal(self, slot: &DatabaseSlot) -> bool {
        let is_flushed = slot.instance().is_some_and(|instance| instance.flush().is_ok());
        if is_flushed {
            self.0.request_checkpoint();
        }
        is_flushed
    }
}
