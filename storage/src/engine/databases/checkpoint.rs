//! Flushes databases: for checkpoints, to free memory, and to close databases that are idle or locked.
//!
//! A *checkpoint* records that the effects of all entries up to some index are in files, so that the log can be purged
//! up to there, and recovery can start there.
//!
//! [`Draft`] makes the writes durable and records them.
//!
//! Terms:
//! - A database's *slot* exists whether its RocksDB *instance* is open or not. `slot.loaded()` returns any open
//!   instance, and `slot.instance()` only one that is not locked.
//! - A *note* summarizes a database's files: their log position `writes_end`, and the statistics `closed_stats`, which
//!   answer questions while the database is closed. A database with *pending work*, such as an index build, gets no
//!   statistics, and so is kept open, and opened without waiting for a request.
//! - Positions whose names end in `end` are exclusive: one more than the last log index. `checkpoint_index` is
//!   inclusive.
//! - A tenant's database is *locked* while this member can't serve it, mostly for lack of the tenant's key.
//!   `slot.lock()` takes no mutex: it returns the `Lock` that every tenant's database has, locked or not.
//! - A database's *backlog* has committed writes that its files may lack, one *part* for each log entry. New parts are in
//!   memory until a checkpoint stores them in a file.
//! - A database is *damaged* if its files are corrupted or unreadable. The database then counts as locked, and its
//!   instance as closed. *Isolating* it rebuilds its backlog from the log.
//! - The *structure lock* is a mutex that keeps other threads from dropping, closing or replacing a database.
//! - `planted!` marks a deliberate bug that tests must detect. It is always false outside chaos builds.

use std::{
    cmp::Reverse,
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use coffer_keyring::{DatabaseId, planted};
use coffer_proto::internal::v1::CheckpointDatabase;

use super::{DatabaseSlot, Databases, checkpoint_draft::Draft, for_all, note_of};
use crate::{engine::records::ADMIN, error::StorageError, instance::DatabaseInstance};

/// A flush that could wait is left to the next checkpoint if it would make RocksDB rewrite more than this many times its bytes.
/// Otherwise a few index builds or small `$out`s with pauses between them would rewrite the whole database.
const MAX_REWRITTEN_PER_FLUSHED: u64 = 4;

/// A database is closed when it has been unused for more than this many idle checks, which run once a minute.
const IDLE_CHECKS: u32 = 5;

/// While too many databases are open, one may be closed when it has been unused for more than this many calls of
/// `close_beyond`.
const CROWDED_CHECKS: u32 = 2;
/// The most databases that one call of `close_beyond` closes.
const CLOSED_AT_ONCE: usize = 256;

impl Databases {
    /// The log index of the last checkpoint: the effects of all entries up to it are in files. 0 before the first
    /// checkpoint.
    pub fn checkpoint_index(&self) -> u64 {
        self.checkpoint.load(Ordering::Acquire)
    }

    /// Sets the index that `checkpoint_index` returns, in memory only and without any check. Called after a checkpoint
    /// is recorded, by recovery, and when a snapshot is installed.
    pub(crate) fn set_checkpoint(&self, index: u64) {
        self.checkpoint.store(index, Ordering::Release);
    }

    /// Takes a checkpoint: makes all unflushed writes durable in tables or in backlogs, and records the
    /// entry that was applied when the call began. Blocks.
    ///
    /// Returns false if nothing was recorded: no entry is applied yet, the databases are closed, or a later checkpoint
    /// exists.
    ///
    /// The *checkpointer*, a background task, calls this on request, and when the log since the last checkpoint is too
    /// large, is five minutes old, or has written too many databases. Restores, repairs and key rotations call it too.
    ///
    /// # Errors
    /// The disk fails: the member must stop.
    pub(crate) fn checkpoint(&self) -> Result<bool, StorageError> {
        self.checkpoint_unless(|| false)
    }

    /// Whether the disk has room for all unflushed writes. Check this before flushing, because a flush that finds no
    /// space stops the member.
    ///
    /// No function in this file checks this itself. The checkpointer, the task that closes idle databases and the
    /// sender of a copy do so before they flush.
    pub(crate) fn has_room_for_flush(&self) -> bool {
        self.space.free() >= self.opener.write_buffer_usage() as u64
    }

    /// Asks the checkpointer for a checkpoint soon, and returns at once. Called after a tenant's stored backlog was
    /// applied, because only a checkpoint deletes the backlog's files. Requests share one checkpoint, because thousands
    /// of tenants can ask at once after a restart, or after this member has received a copy of the leader's databases.
    pub(in crate::engine) fn request_checkpoint(&self) {
        self.wants_checkpoint.store(true, Ordering::Release);
    }

    /// Returns whether a checkpoint was requested since the last call, and clears the request.
    pub(crate) fn take_checkpoint_request(&self) -> bool {
        self.wants_checkpoint.swap(false, Ordering::AcqRel)
    }

    /// Takes a checkpoint during shutdown, so that the next start has fewer entries to replay. Blocks at most until
    /// `until`, plus the flushes that are running then.
    ///
    /// Returns false if there was nothing to record, or if `until` passed first. That loses nothing, because the log
    /// has all writes.
    ///
    /// # Errors
    /// The disk fails.
    pub fn last_checkpoint(&self, until: Instant) -> Result<bool, StorageError> {
        self.checkpoint_unless(|| Instant::now() >= until)
    }

    /// Takes a checkpoint, but gives up and returns false once `is_over` returns true. `is_over` is called before each
    /// flush.
    pub(crate) fn checkpoint_unless(&self, is_over: impl Fn() -> bool + Sync) -> Result<bool, StorageError> {
        loop {
            // A damaged database can't be flushed. Isolating it moves its unflushed writes to its backlog, which the
            // checkpoint makes durable.
            self.isolation().isolate_damaged()?;
            match self.try_checkpoint(&is_over) {
                Err(StorageError::Busy(_)) => {}
                result => return result,
            }
        }
    }

    /// Makes one attempt at a checkpoint, and returns whether it was recorded.
    ///
    /// # Errors
    /// `Busy` if a database was found damaged meanwhile: only the log has its newest writes, so the caller must isolate
    /// it and retry. Any other error means that the disk has failed.
    fn try_checkpoint(&self, is_over: &(impl Fn() -> bool + Sync)) -> Result<bool, StorageError> {
        let mut shared_files = self.checkpoint_turn();
        // Read the applied id before flushing, so that the flushed data includes at least this entry.
        let Some(through) = self.applied() else { return Ok(false) };
        if through.index < self.checkpoint_index() {
            return Ok(false);
        }
        self.sharing.deferred_bytes.store(0, Ordering::Relaxed);
        let recorded = Draft::capture(self, through, is_over).and_then(|draft| match self.is_closed() {
            // After `close` there are no slots, so the record would claim writes that were never flushed.
            true => Err(StorageError::Cancelled),
            false => draft.record(&mut shared_files),
        });
        match recorded {
            Err(StorageError::Cancelled) => Ok(false),
            recorded => recorded.map(|()| true),
        }
    }

    /// The number of databases that a restart would have to open, because they were written since the last checkpoint.
    ///
    /// The checkpointer takes a checkpoint when there are too many, to keep a restart short.
    pub(crate) fn written_since_checkpoint(&self) -> usize {
        let end = self.log.checkpoint_end();
        self.slots().iter().filter(|slot| slot.writes_end() > end).count()
    }

    /// Counts one idle check for every open database except the admin database, and returns those that have been unused
    /// for more than `IDLE_CHECKS` checks. Call this once a minute.
    pub(crate) fn idle(&self) -> Vec<DatabaseId> {
        let slots = self.slots();
        let idle = slots.iter().filter(|slot| slot.id() != ADMIN);
        idle.filter(|slot| slot.count_idle_check().is_some_and(|checks| checks > IDLE_CHECKS))
            .map(|slot| slot.id())
            .collect()
    }

    /// Flushes a database and closes it until the next access. Returns false if the database is not open, is in use or
    /// has pending work. Blocks.
    ///
    /// # Errors
    /// The disk fails: the member must stop.
    pub(crate) fn close_idle(&self, id: DatabaseId) -> Result<bool, StorageError> {
        let Ok(slot) = self.map().get(id) else { return Ok(false) };
        // Flush before taking the structure lock, so that little is left to flush under it.
        self.flush(&slot)?;
        let _structure = self.structure();
        self.flush(&slot)?;
        close_as_it_is(&slot)
    }

    /// As [`Self::close_idle`], but without the flush if the database's backlog has all its unflushed writes. That is so when the
    /// database was only read since its opening or since the last checkpoint.
    ///
    /// # Errors
    /// The disk fails: the member must stop.
    pub(crate) fn evict(&self, id: DatabaseId) -> Result<bool, StorageError> {
        let Ok(slot) = self.map().get(id) else { return Ok(false) };
        if self.needs_flush_to_close(&slot) {
            return self.close_idle(id);
        }
        let _structure = self.structure();
        close_as_it_is(&slot)
    }

    fn needs_flush_to_close(&self, slot: &DatabaseSlot) -> bool {
        slot.instance().is_some_and(|instance| {
            let files_end = instance.flushed_end();
            // Only a tenant's database can be created by its first opening.
            let can_be_reopened = files_end > 0 || slot.lock().is_some();
            let is_covered = can_be_reopened && slot.backlog().covers(files_end, instance.writes_end());
            instance.is_dirty() && !(is_covered && self.backlogs().are_in_use())
        })
    }

    /// Closes the least recently used databases if more than `most` are open, not counting the admin database. One call
    /// closes at most `CLOSED_AT_ONCE`, and spares those that were used recently, so more than `most` can stay open.
    /// Blocks.
    ///
    /// A background task calls this four times a second while too many databases are open, and a restore calls it as it
    /// goes.
    ///
    /// # Errors
    /// The disk fails: the member must stop.
    pub(crate) fn close_beyond(&self, most: usize) -> Result<(), StorageError> {
        let mut open = self.slots();
        open.retain(|slot| slot.id() != ADMIN && slot.instance().is_some());
        let Some(excess) = open.len().checked_sub(most).filter(|excess| *excess > 0) else { return Ok(()) };
        let mut unused: Vec<_> = open.into_iter().map(|slot| (slot.count_crowded_check(), slot)).collect();
        unused.retain(|(checks, _)| *checks > CROWDED_CHECKS);
        unused.sort_by_key(|(checks, _)| Reverse(*checks));
        unused.truncate(excess.min(CLOSED_AT_ONCE));
        for_all(
            &unused,
            |(_, slot)| if self.needs_flush_to_close(slot) { self.flush(slot) } else { Ok(()) },
        )?;
        for (_, slot) in unused {
            self.evict(slot.id())?;
            // Reset the count, so that a database that must stay open doesn't take another's place in the next call.
            slot.note_use();
        }
        Ok(())
    }

    /// Flushes a database that was just locked, updates its note, and removes the instance from the slot, so that the
    /// tenant's key can leave the memory. Blocks.
    ///
    /// Returns the removed instance, which is not closed yet: when a tenant is locked, the caller withdraws the key
    /// first and then closes the instance, so that its readers see a lock and not a drop. Returns `None` if the
    /// database is not open or is damaged. A damaged database is left to [`super::Isolation::isolate_damaged`].
    ///
    /// # Errors
    /// The disk fails: the member must stop.
    pub(in crate::engine) fn unload(
        &self,
        slot: &DatabaseSlot,
    ) -> Result<Option<Arc<DatabaseInstance>>, StorageError> {
        let _structure = self.structure();
        let Some(instance) = slot.loaded().filter(|instance| !instance.is_closed()) else { return Ok(None) };
        // Unlike `is_closed`, `check_open` also fails if the tenant's key was withdrawn. That happens here only in the
        // engine of a restore, which borrows the key from the live engine. Such a database can't be flushed, and is of
        // no further use.
        if instance.check_open().is_err() {
            return Ok(slot.unload());
        }
        // Planted: writes in memory count as flushed.
        let flushed =
            if planted!(TenantLockWithoutFlush) { Ok(instance.writes_end()) } else { instance.flush() };
        let writes_end = match flushed {
            Err(_) if instance.is_damaged() => return Ok(None),
            flushed => flushed?,
        };
        // If the statistics can't be read, record a note without them, which only makes the database open sooner.
        // Failing here would let an unreadable record keep the tenant's key in memory.
        let bare =
            CheckpointDatabase { database_id: slot.id().0, writes_end, ..CheckpointDatabase::default() };
        let note = note_of(&instance).unwrap_or(bare);
        // Stop compactions now: as soon as the structure lock is released, the files may be hard-linked into an image
        // (the form in which snapshots and backups carry a tenant's database), and must not change meanwhile.
        instance.end_background_work();
        slot.set_note(CheckpointDatabase { tables: instance.table_count(), ..note });
        Ok(slot.unload())
    }

    /// Flushes the database with the most unflushed bytes. Tests use this to put one database's files ahead of the
    /// other databases and of the checkpoint. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn flush_largest(&self) -> Result<(), StorageError> {
        self.largest_first().first().map_or(Ok(()), |(_, slot)| self.flush(slot))
    }

    /// Flushes the database with the most unflushed bytes among those that have at least `min_bytes`, and whose flush causes no
    /// compaction of many times as much. Blocks.
    ///
    /// The checkpointer calls this when writes pause, because files are quicker to scan than memtables.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn flush_during_pause(&self, min_bytes: u64) -> Result<(), StorageError> {
        let is_worth_flushing = |(bytes, slot): &(u64, Arc<DatabaseSlot>)| {
            let rewritten = || slot.instance().map_or(0, |instance| instance.bytes_rewritten_after_flush());
            *bytes >= min_bytes && rewritten() <= bytes * MAX_REWRITTEN_PER_FLUSHED
        };
        self.largest_first().into_iter().find(is_worth_flushing).map_or(Ok(()), |(_, slot)| self.flush(&slot))
    }

    /// Flushes the databases with the most unflushed bytes, as many as it takes to free about `bytes` of memory.
    /// Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn free_write_buffers(&self, mut bytes: u64) -> Result<(), StorageError> {
        let mut largest = self.largest_first();
        largest.retain(|(size, _)| {
            let is_needed = bytes > 0;
            bytes = bytes.saturating_sub(*size);
            is_needed
        });
        for_all(&largest, |(_, slot)| self.flush(slot)).map(drop)
    }

    /// The databases that have unflushed writes, each with the size of those writes in bytes, the largest first.
    fn largest_first(&self) -> Vec<(u64, Arc<DatabaseSlot>)> {
        let mut dirty: Vec<_> = self.slots().into_iter().map(|slot| (unflushed_bytes(&slot), slot)).collect();
        dirty.retain(|(size, _)| *size > 0);
        dirty.sort_by_key(|(size, _)| Reverse(*size));
        dirty
    }

    /// Flushes a database if it is open and not locked, without updating its note. A flush that fails because the
    /// database was dropped, locked or found damaged meanwhile, or because the member shuts down, is not an error. So
    /// `Ok` doesn't prove that the writes are in files.
    pub(crate) fn flush(&self, slot: &DatabaseSlot) -> Result<(), StorageError> {
        let Some(instance) = slot.instance() else { return Ok(()) };
        match instance.flush() {
            // `instance.is_closed()` is also true for a damaged database.
            Err(error) if !instance.is_closed() && !slot.is_locked() && !self.is_closed() => Err(error),
            _ => Ok(()),
        }
    }
}

/// The size of a database's memtables; 0 if it is closed, is locked or has no unflushed writes.
pub(super) fn unflushed_bytes(slot: &DatabaseSlot) -> u64 {
    slot.instance().filter(|instance| instance.is_dirty()).map_or(0, |instance| instance.memory())
}

/// Closes a database without a flush, unless it is in use, has pending work, or has writes that only its memtable has. Returns
/// whether this call has closed the database. The caller holds the structure lock.
fn close_as_it_is(slot: &DatabaseSlot) -> Result<bool, StorageError> {
    let Some(instance) = slot.instance() else { return Ok(false) };
    match instance.check_open().and_then(|()| note_of(&instance)) {
        Ok(mut note) => {
            if instance.is_dirty() {
                (note.stats_end, note.writes_end) = (note.writes_end, instance.flushed_end());
            }
            // The slot closes the instance only if nobody else holds a reference, so release this one first.
            drop(instance);
            // A note without statistics means that the database has pending work, or is the admin database.
            Ok(note.closed_stats.is_some() && slot.close_idle(note))
        }
        Err(_) if instance.is_closed() => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use bson::{Binary, doc, spec::BinarySubtype};
    use coffer_keyring::DatabaseId;
    use rand::RngExt;

    use crate::testing::{
        TestNode,
        commands::{create_database, insert},
    };

    #[test]
    fn a_pause_flushes_unless_a_small_flush_would_rewrite_a_large_database() {
        let dir = tempfile::tempdir().unwrap();
        let mut random = coffer_testkit::seeded();
        let mut node = TestNode::open(dir.path(), 1);
        node.append(openraft::EntryPayload::Blank);
        let db = node.run(create_database("shop")).database_id;
        let mut ids = 0..;
        let mut is_flushed_after = |kib: usize| {
            let mut bytes = vec![0_u8; kib << 10];
            random.fill(&mut bytes[..]);
            let noise = Binary { subtype: BinarySubtype::Generic, bytes };
            node.run(insert(db, "c", &[doc! {"_id": ids.next().unwrap(), "noise": noise}]));
            node.engine.databases().flush_during_pause(64 << 10).unwrap();
            !node.engine.databases().state(DatabaseId(db)).unwrap().instance.is_dirty()
        };
        assert!(!is_flushed_after(1), "too little to flush");
        assert!(is_flushed_after(4000) && is_flushed_after(100) && is_flushed_after(100));
        assert!(!is_flushed_after(100), "the fourth file would start a compaction");
        assert!(is_flushed_after(1500));
    }
}
