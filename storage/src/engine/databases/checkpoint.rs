//! Flushes databases: to record how far they are, and to close those that are idle or locked.
//!
//! A flush can take seconds, and there can be thousands. So databases are flushed first, and the lock of the structure is taken
//! only afterwards, for those that have changed hands meanwhile. Otherwise a drop would wait for it, and all entries behind the drop.

use std::{
    cmp::Reverse,
    collections::HashMap,
    sync::{Arc, Weak, atomic::Ordering},
    time::Instant,
};

use coffer_keyring::{DatabaseId, planted};
use coffer_proto::internal::v1::{CheckpointDatabase, CheckpointRecord};

use super::{DatabaseSlot, Databases, Lock, for_all, note_of};
use crate::{
    engine::records::ADMIN,
    error::StorageError,
    instance::{Backlog, DatabaseInstance},
    raft_types::wire,
};

/// Number of idle checks, one a minute, after which a database is closed.
const IDLE_CHECKS: u32 = 5;

/// The same while too many are open, and how many are closed at a time then.
const CROWDED_CHECKS: u32 = 2;
const CLOSED_AT_ONCE: usize = 256;

/// The instances that a checkpoint has flushed before it took the lock of the structure.
type Flushed = HashMap<DatabaseId, Weak<DatabaseInstance>>;

impl Databases {
    /// Everything up to this index is in database files; 0 before the first checkpoint.
    pub fn checkpoint_index(&self) -> u64 {
        self.checkpoint.load(Ordering::Acquire)
    }

    pub(crate) fn set_checkpoint(&self, index: u64) {
        self.checkpoint.store(index, Ordering::Release);
    }

    /// Flushes every database with unflushed writes, and records the id that was applied at the start. Returns whether
    /// there was anything to record. Blocks.
    ///
    /// # Errors
    /// The disk fails: the member must stop.
    pub(crate) fn checkpoint(&self) -> Result<bool, StorageError> {
        self.checkpoint_unless(|| false)
    }

    /// Whether the disk can take all unflushed writes. A flush that finds no space would end the member.
    pub(crate) fn has_room_for_flush(&self) -> bool {
        self.space.free() >= self.opener.write_buffer_usage() as u64
    }

    /// Asks for a checkpoint soon. After a copy or a restart, thousands of tenants can ask at once.
    pub(in crate::engine) fn request_checkpoint(&self) {
        self.wants_checkpoint.store(true, Ordering::Release);
    }

    /// Whether a checkpoint was requested since the last call.
    pub(crate) fn take_checkpoint_request(&self) -> bool {
        self.wants_checkpoint.swap(false, Ordering::AcqRel)
    }

    /// A checkpoint during shutdown, so that the next start need not replay flushed entries. Returns false if there was
    /// nothing to record or `until` passed first, which loses nothing. Blocks until then, plus one flush.
    ///
    /// # Errors
    /// The disk fails.
    pub fn last_checkpoint(&self, until: Instant) -> Result<bool, StorageError> {
        self.checkpoint_unless(|| Instant::now() >= until)
    }

    /// A checkpoint that is given up once `is_over`, which is asked before each flush.
    pub(crate) fn checkpoint_unless(&self, is_over: impl Fn() -> bool + Sync) -> Result<bool, StorageError> {
        loop {
            self.isolate_damaged()?;
            match self.try_checkpoint(&is_over) {
                Err(StorageError::Busy(_)) => {}
                result => return result,
            }
        }
    }

    /// Fails with `Busy` if a database is found damaged meanwhile, because the log must keep that database's newest writes.
    fn try_checkpoint(&self, is_over: &(impl Fn() -> bool + Sync)) -> Result<bool, StorageError> {
        // Read first: the flushed data includes at least this.
        let Some(through) = self.applied() else { return Ok(false) };
        let flushed = self.flush_ahead(is_over)?;
        let _structure = self.structure();
        // After the databases are closed, the flush would cover nothing.
        if self.is_closed() || through.index < self.checkpoint_index() {
            return Ok(false);
        }
        let mut record = CheckpointRecord {
            format: wire::FORMAT,
            through: Some(wire::log_id_to_pb(&through)),
            databases: Vec::new(),
            installed: false,
        };
        let mut open = Vec::new();
        let slots = self.slots();
        // Before the flushes: the parts in these views then follow writes that are in files.
        let backlogs: Vec<_> =
            slots.iter().filter_map(|slot| Some((slot.clone(), slot.lock()?.backlog().clone()))).collect();
        for slot in slots {
            // A backlog can follow writes from after the early flush, or have been applied since.
            let flushed_end = slot.note().writes_end;
            let has_backlog = slot.lock().is_some_and(|lock| lock.backlog().end() > flushed_end);
            let early = flushed.get(&slot.id()).filter(|_| !has_backlog).map(Weak::as_ptr);
            match slot.loaded().filter(|instance| early != Some(Arc::as_ptr(instance))) {
                Some(instance) => open.push((slot, instance)),
                None => record.databases.push(slot.note()),
            }
        }
        let notes = for_all(&open, |(slot, instance)| match is_over() {
            true => Err(StorageError::Cancelled),
            false => flushed_note(slot, instance)
                .map(|note| slot.advance_note(instance, note).then_some(note))
                .or_else(|error| if instance.is_closed() { Ok(None) } else { Err(error) }),
        });
        match notes {
            Err(StorageError::Cancelled) => return Ok(false),
            notes => record.databases.extend(notes?.into_iter().flatten()),
        }
        if backlogs.iter().any(|(slot, _)| slot.lock().is_some_and(Lock::awaits_isolation)) {
            return Err(StorageError::Busy("a database is damaged"));
        }
        record.databases.sort_by_key(|database| database.database_id);
        let mut applied_files = Vec::new();
        for (slot, backlog) in backlogs {
            if let Ok(at) = record.databases.binary_search_by_key(&slot.id().0, |note| note.database_id) {
                applied_files
                    .push((slot.id(), self.note_backlog(&slot, backlog, &mut record.databases[at])?));
            }
        }
        self.log.write_checkpoint(self.keyring.generation().0, &record)?;
        for (id, count) in applied_files {
            (0..count).try_for_each(|number| self.backlog_files(id).remove(number))?;
        }
        self.log.use_checkpoint(&record);
        self.set_checkpoint(through.index);
        Ok(true)
    }

    /// Flushes the open databases and updates their notes, without the lock of the structure. A database that fails is left
    /// out, and fails again under the lock unless it was only closed meanwhile.
    fn flush_ahead(&self, is_over: &(impl Fn() -> bool + Sync)) -> Result<Flushed, StorageError> {
        let mut open = self.slots();
        open.retain(|slot| slot.instance().is_some());
        // The largest first, since memory is the scarcest resource.
        // Cached, because writes change the keys meanwhile, and a sort panics on an order that changes.
        open.sort_by_cached_key(|slot| Reverse(unflushed_bytes(slot)));
        let flush = |slot: &Arc<DatabaseSlot>| {
            let instance = slot.instance().filter(|_| !is_over())?;
            let note = flushed_note(slot, &instance).ok()?;
            slot.advance_note(&instance, note).then(|| (slot.id(), Arc::downgrade(&instance)))
        };
        Ok(for_all(&open, |slot| Ok(flush(slot)))?.into_iter().flatten().collect())
    }

    /// The number of databases that a restart would have to open, because they were written since the last checkpoint.
    pub(crate) fn written_since_checkpoint(&self) -> usize {
        let end = self.log.checkpoint_end();
        self.slots().iter().filter(|slot| slot.writes_end() > end).count()
    }

    /// Makes a `view` of a backlog durable and adds it to the database's `note`, unless the database's own files have
    /// it all. Returns how many of its files can be deleted once that note is recorded.
    fn note_backlog(
        &self,
        slot: &DatabaseSlot,
        mut view: Backlog,
        note: &mut CheckpointDatabase,
    ) -> Result<u32, StorageError> {
        // Planted: the database counts as having it.
        let is_applied = planted!(TenantBacklogDeletedEarly) || view.end() <= note.writes_end;
        let (files, count) = match is_applied {
            true => (view.note().files, view.clear()),
            false => (0, view.store(&self.backlog_files(slot.id()))?),
        };
        slot.lock().iter().for_each(|lock| lock.backlog().follow(&view, count));
        note.backlog = Some(view.note());
        Ok(files)
    }

    /// Checks all databases, and returns those that have been idle for a while.
    pub(crate) fn idle(&self) -> Vec<DatabaseId> {
        let slots = self.slots();
        let idle = slots.iter().filter(|slot| slot.id() != ADMIN);
        idle.filter(|slot| slot.count_idle_check().is_some_and(|checks| checks > IDLE_CHECKS))
            .map(|slot| slot.id())
            .collect()
    }

    /// Closes a database until the next access. Returns false if it is in use or has pending work. Blocks.
    ///
    /// # Errors
    /// The disk fails: the member must stop.
    pub(crate) fn close_idle(&self, id: DatabaseId) -> Result<bool, StorageError> {
        let Ok(slot) = self.map().get(id) else { return Ok(false) };
        self.flush(&slot)?;
        let _structure = self.structure();
        close_idle(&slot)
    }

    /// Closes some of the databases that were used least recently, if more than `most` are open. Blocks.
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
        for_all(&unused, |(_, slot)| self.flush(slot))?;
        for (_, slot) in unused {
            let _structure = self.structure();
            close_idle(&slot)?;
            // One that must stay open lets the others go first.
            slot.note_use();
        }
        Ok(())
    }

    /// Flushes the instance of a database that was locked, and takes it out. A damaged one is left to
    /// [`Self::isolate_damaged`]. Blocks.
    ///
    /// # Errors
    /// The disk fails: the member must stop.
    pub(in crate::engine) fn unload(
        &self,
        slot: &DatabaseSlot,
    ) -> Result<Option<Arc<DatabaseInstance>>, StorageError> {
        let _structure = self.structure();
        let Some(instance) = slot.loaded().filter(|instance| !instance.is_closed()) else { return Ok(None) };
        // A restored one whose borrowed key was withdrawn is of no further use.
        if instance.check_open().is_err() {
            return Ok(slot.unload());
        }
        // Planted: what is in memory counts as flushed.
        let flushed =
            if planted!(TenantLockWithoutFlush) { Ok(instance.writes_end()) } else { instance.flush() };
        let writes_end = match flushed {
            Err(_) if instance.is_damaged() => return Ok(None),
            flushed => flushed?,
        };
        // Without statistics it is only opened sooner, so that an unreadable record keeps no key in memory.
        let bare =
            CheckpointDatabase { database_id: slot.id().0, writes_end, ..CheckpointDatabase::default() };
        slot.set_note(note_of(&instance).unwrap_or(bare));
        // An image may link its files as soon as the lock is free.
        instance.end_background_work();
        Ok(slot.unload())
    }

    /// Flushes the largest database, so that it is ahead of the others and of the checkpoint. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn flush_largest(&self) -> Result<(), StorageError> {
        self.flush_largest_from(0)
    }

    /// Flushes the largest database, if its unflushed writes take at least so many bytes. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub(crate) fn flush_largest_from(&self, bytes: u64) -> Result<(), StorageError> {
        let largest = self.largest_first().into_iter().next().filter(|(size, _)| *size >= bytes);
        largest.map_or(Ok(()), |(_, slot)| self.flush(&slot))
    }

    /// Flushes the largest databases, until about `bytes` of memory are freed. Blocks.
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

    /// The databases with unflushed writes, each with their size.
    fn largest_first(&self) -> Vec<(u64, Arc<DatabaseSlot>)> {
        let mut dirty: Vec<_> = self.slots().into_iter().map(|slot| (unflushed_bytes(&slot), slot)).collect();
        dirty.retain(|(size, _)| *size > 0);
        dirty.sort_by_key(|(size, _)| Reverse(*size));
        dirty
    }

    /// Flushes a database if it is open. A drop or a lock that aborts the flush is no error.
    pub(crate) fn flush(&self, slot: &DatabaseSlot) -> Result<(), StorageError> {
        let Some(instance) = slot.instance() else { return Ok(()) };
        match instance.flush() {
            Err(error) if !instance.is_closed() && !slot.is_locked() && !self.is_closed() => Err(error),
            _ => Ok(()),
        }
    }
}

fn unflushed_bytes(slot: &DatabaseSlot) -> u64 {
    slot.instance().filter(|instance| instance.is_dirty()).map_or(0, |instance| instance.memory())
}

/// The caller holds `structure`.
fn close_idle(slot: &DatabaseSlot) -> Result<bool, StorageError> {
    let Some(instance) = slot.instance() else { return Ok(false) };
    match instance.flush().and_then(|_| note_of(&instance)) {
        Ok(note) => {
            drop(instance);
            Ok(note.closed_stats.is_some() && slot.close_idle(note))
        }
        Err(_) if instance.is_closed() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Flushes a database, and returns the note that describes its files.
fn flushed_note(
    slot: &DatabaseSlot,
    instance: &Arc<DatabaseInstance>,
) -> Result<CheckpointDatabase, StorageError> {
    // Planted: data in memory counts as flushed.
    let writes_end =
        if planted!(CheckpointBeforeFlush) { instance.writes_end() } else { instance.flush()? };
    let note = slot.note();
    if note.writes_end == writes_end {
        Ok(note)
    } else {
        Ok(CheckpointDatabase { writes_end, ..note_of(instance)? })
    }
}
