//! Makes the writes of every database durable for one checkpoint, and records where they are.
//!
//! A database's writes up to the checkpoint end up in its tables, in its backlog, or in both. A draft goes through these steps:
//! 1. *Capture*: take a copy of each backlog, and a note of the files that the copy continues. Small open databases get
//!    their unflushed sections from the log. All other open databases are flushed.
//! 2. *Store*: write the copies' new parts, mostly into one shared file.
//! 3. *Record*: sync the checkpoint record, and only then let the live backlogs follow the copies and delete unused files.
//!
//! The caller holds the checkpoint turn. No step holds the structure lock for more than one database at a time, because a drop
//! waits for that lock inside apply, and every later entry waits for the drop.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use coffer_keyring::{DataKey, DatabaseId, KeyOwner, planted};
use coffer_proto::internal::v1::{CheckpointDatabase, CheckpointRecord, command::Action};

use super::{
    DatabaseSlot, Databases, checkpoint::unflushed_bytes, for_all, note::stats_end, note_of, read_commands,
};
use crate::{
    encrypted_fs::KeySource,
    engine::records::{ADMIN, databases_of},
    error::StorageError,
    instance::{Backlog, DatabaseInstance, FixedKey, SharedFileWriter, SharedFiles, as_part},
    raft_types::{LogId, wire},
};

/// Up to this share of `Thresholds::many_databases` are flushed, which is cheaper than reading the log again.
const FLUSHED_SHARE: usize = 8;

/// A checkpoint that is being taken.
pub struct Draft<'a> {
    databases: &'a Databases,
    /// The last entry whose effects the checkpoint covers.
    through: LogId,
    /// Sorted by the databases' ids.
    entries: Vec<Entry>,
}

/// What a checkpoint records of one database.
struct Entry {
    slot: Arc<DatabaseSlot>,
    /// The key for a new range. It is not newer than `backlog`, so a rotation after the capture destroys this key too. Otherwise
    /// sections from before a conversion could outlast the conversion under a new key.
    key: Option<Arc<DataKey>>,
    /// A copy of the backlog, whose parts continue the files that `note` describes.
    backlog: Backlog,
    /// The number of parts that the live backlog had in memory when the copy was taken.
    unstored_parts: usize,
    note: CheckpointDatabase,
    /// The number of the database's own backlog files that the new record makes unnecessary.
    unused_files: u32,
}

impl Entry {
    fn new(databases: &Databases, slot: &Arc<DatabaseSlot>) -> Self {
        let key = databases.keyring.current(KeyOwner::Database(slot.id()));
        let backlog = slot.backlog().clone();
        let unstored_parts = backlog.unstored_parts();
        Self { slot: slot.clone(), key, backlog, unstored_parts, note: slot.note(), unused_files: 0 }
    }
}

impl<'a> Draft<'a> {
    /// Captures all databases for a checkpoint after the applied entry `through`. Blocks.
    ///
    /// # Errors
    /// `Cancelled` once `is_over` returns true, which is called before each flush; `Busy` if a database was found damaged, so that
    /// only the log has its newest writes; the disk fails.
    pub fn capture(
        databases: &'a Databases,
        through: LogId,
        is_over: &(impl Fn() -> bool + Sync),
    ) -> Result<Self, StorageError> {
        let mut draft = Self { databases, through, entries: Vec::new() };
        let slots = databases.slots();
        let unflushed = draft.capture_unflushed(&slots)?;
        let others = slots.into_iter().filter(|slot| !unflushed.contains_key(&slot.id()));
        let (mut open, closed): (Vec<_>, Vec<_>) = others.partition(|slot| slot.loaded().is_some());
        // Flush the largest first, since memory is the scarcest resource. The sizes are cached, because concurrent
        // writes change them, and a sort may panic if the order changes under it.
        open.sort_by_cached_key(|slot| Reverse(unflushed_bytes(slot)));
        let mut entries = for_all(&open, |slot| draft.capture_flushed(slot, is_over))?;
        for slot in &closed {
            entries.push(draft.capture_flushed(slot, is_over)?);
        }
        draft.entries = entries.into_iter().flatten().chain(unflushed.into_values()).collect();
        draft.entries.sort_by_key(|entry| entry.slot.id());
        if draft.entries.iter().any(|entry| entry.slot.damage().awaits_isolation()) {
            return Err(StorageError::Busy("a database is damaged"));
        }
        Ok(draft)
    }

    /// Captures the open databases that need no flush, because their unflushed writes fit into their backlogs.
    fn capture_unflushed(
        &self,
        slots: &[Arc<DatabaseSlot>],
    ) -> Result<BTreeMap<DatabaseId, Entry>, StorageError> {
        let databases = self.databases;
        let mut entries = BTreeMap::new();
        if !databases.backlogs().are_in_use() {
            return Ok(entries);
        }
        // A rotation can end only when no backlog needs the old key.
        let rotating = BTreeSet::from_iter(databases.keyring.rotating_databases());
        for slot in slots.iter().filter(|slot| slot.id() != ADMIN && !rotating.contains(&slot.id())) {
            let Some(instance) = slot.instance().filter(|instance| instance.is_dirty()) else { continue };
            let mut entry = Entry::new(databases, slot);
            entry.note.writes_end = instance.flushed_end();
            // Only a tenant's database can be created by its first opening.
            let has_files = entry.note.writes_end > 0 || slot.lock().is_some();
            if has_files && entry.backlog.continues(entry.note.writes_end) {
                entries.insert(slot.id(), entry);
            }
        }
        let thresholds = &databases.options.thresholds;
        if entries.len() <= thresholds.many_databases / FLUSHED_SHARE {
            return Ok(BTreeMap::new());
        }
        let fits =
            |entry: &Entry| entry.backlog.bytes_beyond(entry.note.writes_end) <= thresholds.backlog_bytes;
        let read = read_commands(
            databases.log(),
            databases.log.checkpoint_end()..=self.through.index,
            |log_id, command| {
                let Some(Action::Effects(effects)) = &command.action else {
                    // A backlog can't hold a command that each member evaluates.
                    for id in databases_of(command) {
                        if entries.get(&id).is_some_and(|entry| log_id.index >= entry.note.writes_end) {
                            entries.remove(&id);
                        }
                    }
                    return Ok(());
                };
                for section in &effects.sections {
                    let id = DatabaseId(section.database_id);
                    let Some(entry) = entries.get_mut(&id) else { continue };
                    if log_id.index >= entry.note.writes_end.max(entry.backlog.end()) {
                        entry.backlog.defer(entry.note.writes_end, log_id, command.now_ms, &as_part(section));
                    }
                    if !fits(entry) {
                        entries.remove(&id);
                    }
                }
                Ok(())
            },
        );
        match read {
            // The log of a restored directory begins after its first entry.
            Err(StorageError::Busy(_)) => entries.clear(),
            read => read?,
        }
        entries.retain(|_, entry| fits(entry) && add_statistics(entry));
        Ok(entries)
    }

    /// Captures a database after flushing it, if it is open. Returns `None` if it was dropped.
    fn capture_flushed(
        &self,
        slot: &Arc<DatabaseSlot>,
        is_over: &(impl Fn() -> bool + Sync),
    ) -> Result<Option<Entry>, StorageError> {
        // Copy the backlog before the flush. Each part in the copy then follows writes that are in files, so a crash leaves no
        // gap between a database's files and its stored backlog.
        let entry = Entry::new(self.databases, slot);
        let flush = || match slot.loaded() {
            None => Ok(slot.note()),
            Some(_) if is_over() => Err(StorageError::Cancelled),
            Some(instance) => flushed_note(slot, &instance).inspect(|note| {
                slot.advance_note(&instance, *note);
            }),
        };
        let note = match flush() {
            Ok(note) => note,
            Err(StorageError::Cancelled) => return Err(StorageError::Cancelled),
            // A drop, a lock or a shutdown may have interrupted the flush. The structure lock excludes them.
            Err(_) => {
                let _structure = self.databases.structure();
                if !self.databases.map().holds(slot) {
                    return Ok(None);
                }
                flush().map_err(|error| match slot.is_damaged() {
                    true => StorageError::Busy("a database is damaged"),
                    false => error,
                })?
            }
        };
        Ok(Some(Entry { note, ..entry }))
    }

    /// Makes the backlogs durable, and records the checkpoint. Blocks.
    ///
    /// # Errors
    /// `Cancelled` if the databases were closed meanwhile; the disk fails.
    pub fn record(mut self, shared_files: &mut SharedFiles) -> Result<(), StorageError> {
        let databases = self.databases;
        self.store(shared_files)?;
        let ranges = || self.entries.iter().flat_map(|entry| entry.backlog.shared());
        let note = |entry: &Entry| {
            // The note of a tenant's backlog has the times of the database's sections, also without any part.
            let has_backlog = entry.slot.lock().is_some() || entry.backlog.has_stored_parts();
            CheckpointDatabase { backlog: has_backlog.then(|| entry.backlog.note()), ..entry.note }
        };
        let generation = databases.keyring.generation().0;
        let through = Some(wire::log_id_to_pb(&self.through));
        // Raft resets the log only some time after a snapshot was installed. Until an entry follows the snapshot, a start must
        // still know that the log may end before `through`.
        let installed = databases
            .log
            .checkpoint(generation)
            .is_some_and(|last| last.installed && last.through == through);
        let record = CheckpointRecord {
            format: wire::FORMAT,
            through,
            databases: self.entries.iter().map(note).collect(),
            installed,
            shared_backlogs: ranges().map(|range| range.record).collect(),
        };
        // The record belongs to the live generation: the set of database directories that a snapshot replaces as a whole.
        databases.log.write_checkpoint(generation, &record)?;
        // Delete files only now: the previous record, which a crash would have left, lists them.
        for entry in &self.entries {
            // An image links as many of the database's own files as the live backlog has, under the structure lock.
            let _structure = (entry.unused_files > 0).then(|| databases.structure());
            entry.slot.backlog().follow(&entry.backlog, entry.unstored_parts);
            for number in 0..entry.unused_files {
                databases.backlog_files(entry.slot.id()).remove(number)?;
            }
        }
        shared_files.retain(ranges());
        // The record is durable, so allow the log to be purged up to `through`.
        databases.log.use_checkpoint(&record);
        databases.set_checkpoint(self.through.index);
        Ok(())
    }

    /// Removes from each backlog what the database's files have, and writes the other parts that are in memory.
    fn store(&mut self, shared_files: &mut SharedFiles) -> Result<(), StorageError> {
        let databases = self.databases;
        // Planted: the backlog counts as applied although the database's files lack it.
        let files_end = |entry: &Entry| {
            if planted!(TenantBacklogDeletedEarly) { u64::MAX } else { entry.note.writes_end }
        };
        for entry in &mut self.entries {
            let end = files_end(entry);
            entry.backlog.trim(end);
        }
        // Without encryption, only deleting a shared file removes the sections of a dropped database.
        let has_drop = || {
            databases.keyring.tombstones().iter().any(|(_, index)| *index >= databases.log.checkpoint_end())
        };
        let wasteful = match !databases.keyring.encryption_enabled() && has_drop() {
            true => shared_files.numbers(),
            false => shared_files.wasteful(self.entries.iter().flat_map(|entry| entry.backlog.shared())),
        };
        let (can_share, are_in_use) =
            (databases.backlogs().can_be_shared(), databases.backlogs().are_in_use());
        let mut file = shared_files.begin(databases.opener.disk(), &databases.backlogs().dir());
        for entry in &mut self.entries {
            let backlog = &entry.backlog;
            let bytes = backlog.shared_bytes() + backlog.unstored_bytes();
            // The backlog of a locked tenant or of a damaged database can grow to gigabytes, which shared files would copy again
            // and again.
            let can_grow = entry.slot.lock().is_some() || entry.slot.is_damaged();
            let is_large = can_grow && bytes > 2 * databases.options.thresholds.backlog_bytes;
            let is_shared = can_share && !is_large && (are_in_use || !backlog.shared().is_empty());
            if bytes > 0 && !is_shared && can_grow && store_own(databases, entry)? {
                // The new file follows the earlier ones by its number, so those stay too.
                continue;
            }
            if bytes > 0 {
                share(databases, entry, &wasteful, &mut file)?;
            }
            let end = files_end(entry);
            entry.unused_files = entry.backlog.trim_own_files(end);
        }
        file.finish()
    }
}

/// Moves the ranges and the parts in memory of a backlog into one more file of the database's own. Returns false, and
/// changes nothing, if a range is damaged.
fn store_own(databases: &Databases, entry: &mut Entry) -> Result<bool, StorageError> {
    let files = databases.backlog_files(entry.slot.id());
    // A drop must not delete the directory and the key meanwhile.
    let _structure = databases.structure();
    if !databases.map().holds(&entry.slot) {
        // The record must stay complete, unless the keystore has recorded a drop.
        return if databases.is_closed() { Err(StorageError::Cancelled) } else { Ok(true) };
    }
    if let Err(error) = entry.backlog.unshare(&files, 0) {
        return absorb(databases, &entry.slot, error).map(|()| false);
    }
    entry.backlog.store(&files).map(|()| true)
}

/// Writes the parts in memory of a backlog to `file`, merged with the ranges that should move.
fn share(
    databases: &Databases,
    entry: &mut Entry,
    wasteful: &BTreeSet<u64>,
    file: &mut SharedFileWriter,
) -> Result<(), StorageError> {
    let id = entry.slot.id();
    if entry.key.is_none() && databases.keyring.encryption_enabled() {
        // The database was dropped before the capture.
        return if databases.keyring.tombstone(id).is_some() { Ok(()) } else { Err(StorageError::Cancelled) };
    }
    let lasting = entry.backlog.lasting_ranges(wasteful);
    if lasting < entry.backlog.shared().len() {
        // Ranges that can't be read stay where they are.
        match entry.backlog.unshare(&databases.backlog_files(id), lasting) {
            Ok(()) => entry.backlog.trim(entry.note.writes_end),
            Err(error) => absorb(databases, &entry.slot, error)?,
        }
    }
    let key = entry.key.clone().map(FixedKey::new);
    entry.backlog.share(id, key.as_ref().map(|key| key as &dyn KeySource), file)
}

/// Deals with the failure to read a range. Returns the error only if it is neither damage nor the result of a drop.
fn absorb(databases: &Databases, slot: &Arc<DatabaseSlot>, error: StorageError) -> Result<(), StorageError> {
    if !databases.map().holds(slot) {
        return Ok(());
    }
    // An interrupted repair may have destroyed the key of the range.
    if databases.isolation().check_no_repair_marker(slot.id()).is_err_and(|marker| slot.absorbs(&marker)) {
        return Ok(());
    }
    if !error.is_corruption() && !error.is_bad_sector() {
        return Err(error);
    }
    if !databases.backlogs().heal(slot) {
        slot.absorbs(&error);
    }
    Ok(())
}

/// Adds the present statistics to the note of an open database that is not flushed, and stores the note in the slot. Returns
/// false if the database must be flushed after all: it has pending work, or was closed or locked meanwhile.
fn add_statistics(entry: &mut Entry) -> bool {
    let Some(instance) = entry.slot.instance() else { return false };
    let noted = entry.slot.note();
    let present = if stats_end(&noted) == instance.writes_end() { Ok(noted) } else { note_of(&instance) };
    let Ok(present) = present else { return false };
    entry.note =
        CheckpointDatabase { writes_end: entry.note.writes_end, stats_end: stats_end(&present), ..present };
    present.closed_stats.is_some() && entry.slot.advance_note(&instance, entry.note)
}

/// Flushes a database, and returns the note that describes its files. The slot's note is reused if nothing was written
/// since it was taken.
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
        // The note must state the flushed position, since the instance may already have later writes in memory.
        Ok(CheckpointDatabase { writes_end, ..note_of(instance)? })
    }
}
