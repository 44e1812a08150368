//! Reads log entries, with a limit in bytes.

use std::io;

use coffer_proto::internal::v1::{LogEntry, StoredEntry, log_record::Change};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use prost::Message;

use super::{
    LogStore,
    appender::LogFiles,
    recent::Recent,
    recovery::{decode, unreadable},
    stored::PinnedRun,
};
use crate::{
    encrypted_fs::SegmentReader,
    error::StorageError,
    raft_types::{Entry, wire},
};

/// Bytes of entries in memory while a range is applied.
const STREAM_BUDGET: u64 = 4 << 20;

/// Entries at the time of a call under the lock of the log's state: later truncations and purges don't affect them.
pub(super) struct PinnedEntries {
    /// The older ones, in segments.
    runs: Vec<PinnedRun>,
    /// Those after them, in memory.
    held: Vec<Entry>,
    budget: u64,
}

impl PinnedEntries {
    /// Pins `start..end`, up to about `budget` bytes but at least one entry.
    ///
    /// # Errors
    /// The log lacks one of them.
    pub(super) fn new(
        files: &LogFiles,
        recent: &Recent,
        (start, end): (u64, u64),
        budget: u64,
    ) -> Result<Self, StorageError> {
        let mut pinned = Self { runs: Vec::new(), held: Vec::new(), budget };
        let mut next = start;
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

    /// Reads them.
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
}

/// Reads the entries of a run. The caller stops at the first error.
pub(super) fn entries_of(run: &PinnedRun) -> impl Iterator<Item = Result<LogEntry, StorageError>> + use<> {
    let mut reader = SegmentReader::at(run.segment.clone(), run.offset);
    (run.start..run.end).map(move |index| {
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

pub(crate) fn lacks(index: u64) -> StorageError {
    StorageError::RolledBack { what: format!("the log lacks entry {index}") }
}

/// Streams `start..end` with a few MiB in memory.
pub(super) fn stream(
    log: LogStore,
    start: u64,
    end: u64,
) -> impl Stream<Item = Result<Entry, io::Error>> + Send {
    stream::try_unfold(start, move |next| {
        let batch = if next < end { log.read_entries(next, end, STREAM_BUDGET) } else { Ok(Vec::new()) };
        let step = batch.map_err(io::Error::from).map(|entries| {
            let after = next + entries.len() as u64;
            (!entries.is_empty()).then(|| (stream::iter(entries.into_iter().map(Ok)), after))
        });
        std::future::ready(step)
    })
    .try_flatten()
    .boxed()
}
