//! Reads log entries from the segments and the cache of recent entries, up to a limit in bytes.
//!
//! A read has two steps. The entries are *pinned* under the log's lock, without any I/O, and then read without the
//! lock.

use coffer_proto::internal::v1::{LogEntry, StoredEntry, log_record::Change};
use openraft::EntryPayload;
use prost::Message;

use super::{
    appender::LogFiles,
    recent::Recent,
    recovery::{decode, unreadable},
    stored::PinnedRun,
};
use crate::{
    encrypted_fs::SegmentReader,
    error::StorageError,
    raft_types::{Entry, Proposal, wire},
};

/// A range of entries as it was at one moment. Later truncations and purges do not change what `read` returns.
pub(super) struct PinnedEntries {
    /// The locations of the older entries, which must be read from segments.
    runs: Vec<PinnedRun>,
    /// The entries that follow `runs`, taken from the cache of recent entries.
    held: Vec<Entry>,
    /// The approximate limit on the bytes that `read` returns.
    budget: u64,
}

impl PinnedEntries {
    /// Pins the entries `start..end`, up to about `budget` bytes but at least one entry. The caller must hold the lock
    /// of the log's state, which `recent` belongs to.
    ///
    /// # Errors
    /// `RolledBack` if an entry of the range is neither in a segment nor in the cache.
    pub(super) fn new(
        files: &LogFiles,
        recent: &Recent,
        (start, end): (u64, u64),
        budget: u64,
    ) -> Result<Self, StorageError> {
        let mut pinned = Self { runs: Vec::new(), held: Vec::new(), budget };
        let mut next = start;
        // Use the segments only for entries before the cached ones. For later indexes, the segments may lag behind, and
        // still have entries that were truncated.
        let stored_end = recent.first().map_or(end, |first| first.min(end));
        if next < stored_end {
            let stored = files.stored();
            let bytes = stored.bytes_from(start);
            for run in stored.pin(start, stored_end) {
                if run.start != next {
                    break;
                }
                next = run.end;
                pinned.runs.push(run);
                if bytes - stored.bytes_from(next) > budget {
                    return Ok(pinned);
                }
            }
        }
        if next < end {
            pinned.held = recent.get(next, end, budget).ok_or_else(|| lacks(next))?;
        }
        Ok(pinned)
    }

    /// Reads the pinned entries in order, up to about the budget but at least one. Blocks if some are in segments.
    ///
    /// # Errors
    /// The disk fails, or a segment is corrupted.
    pub(super) fn read(self) -> Result<Vec<Entry>, StorageError> {
        if self.runs.is_empty() {
            return Ok(self.held);
        }
        let held = self.held.iter().map(|entry| Ok(wire::entry_to_pb(entry)));
        let mut entries = Vec::new();
        let mut used = 0;
        for entry in self.runs.iter().flat_map(entries_of).chain(held) {
            let entry = entry?;
            used += entry.encoded_len() as u64;
            if used > self.budget && !entries.is_empty() {
                break;
            }
            entries.push(wire::entry_from_pb(entry).map_err(unreadable)?);
        }
        Ok(entries)
    }

    /// Reads all pinned entries with [omitted](Proposal::omitted) commands, and holds only one command in memory at a time. Blocks if some
    /// entries are in segments.
    ///
    /// # Errors
    /// The disk fails, or a segment is corrupted.
    pub(super) fn read_without_commands(self) -> Result<Vec<Entry>, StorageError> {
        let stored = self.runs.iter().flat_map(entries_of);
        let stored = stored.map(|entry| wire::entry_from_pb(entry?).map_err(unreadable));
        let omit_command = |mut entry: Entry| {
            if let EntryPayload::Normal(proposal) = &mut entry.payload {
                *proposal = Proposal::omitted();
            }
            entry
        };
        stored.chain(self.held.into_iter().map(Ok)).map(|entry| entry.map(omit_command)).collect()
    }
}

/// Reads the entries `run.start..run.end` from their segment. The caller must stop at the first error, because the
/// position of the reader is then undefined.
pub(super) fn entries_of(run: &PinnedRun) -> impl Iterator<Item = Result<LogEntry, StorageError>> + use<> {
    let mut reader = SegmentReader::at(run.segment.clone(), run.offset);
    (run.start..run.end).map(move |index| {
        // Reading starts at the beginning of the run, so skip earlier entries, and other records such as votes.
        loop {
            let Change::Entry(StoredEntry { entry: Some(entry), .. }) = decode(reader.next_written()?)?
            else {
                continue;
            };
            match entry.log_id.map(|id| id.index) {
                Some(found) if found < index => {}
                Some(found) if found == index => return Ok(entry),
                _ => return Err(lacks(index)),
            }
        }
    })
}

/// The error for an entry that the log should contain but does not.
pub(crate) fn lacks(index: u64) -> StorageError {
    StorageError::RolledBack { what: format!("the log lacks entry {index}") }
}
