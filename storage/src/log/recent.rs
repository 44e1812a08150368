//! Caches the newest entries, which replication and apply read soon after they were appended.
//!
//! Invariant: the cache is empty, or a contiguous range that ends with the last entry of the log. The cache includes
//! all entries that are not on stable storage yet, because those may not be readable from the files.
//!
//! An entry's *command* is its `Proposal`: an encoded write, which apply carries out on the databases once it is
//! committed. Commands are not encrypted in memory, except for the parts that belong to tenants. Blank entries and
//! changes of the membership have no command. "Flushed", "synced" and "on stable storage" mean the same here.

use std::collections::VecDeque;

use bytes::Bytes;
use openraft::EntryPayload;

use crate::raft_types::{Entry, Proposal};

/// Limit on the total size of cached commands. It holds some tenths of a second of writes at full speed, which is more
/// than a healthy follower lags behind. Entries that are not synced yet may exceed the limit.
const MOST_BYTES: usize = 8 << 20;

/// Limit on the number of cached entries. With small commands, the overhead of each entry matters more than
/// `MOST_BYTES`.
const MOST_ENTRIES: usize = 16 * 1024;

/// A cache of the last entries of the log.
#[derive(Default)]
pub(super) struct Recent {
    entries: VecDeque<Entry>,
    /// The total size of the commands in `entries`.
    bytes: usize,
}

impl Recent {
    /// Adds a copy of the log's next entry, and returns that copy, so that the record which the caller queues for the
    /// disk can share its bytes. Doesn't enforce the limits: `shrink` does.
    ///
    /// If the entry does not follow the last cached one, the cache is emptied first, so that it stays contiguous. That
    /// is only a safeguard and drops no unsynced entry, because the caller asserts that the log has no gap.
    pub(super) fn push(&mut self, entry: &Entry) -> &Entry {
        if self.entries.back().is_some_and(|last| last.log_id.index + 1 != entry.log_id.index) {
            self.clear();
        }
        let payload = match &entry.payload {
            // Copy the bytes: they can be a slice of a larger network message, all of which they would keep in memory.
            EntryPayload::Normal(proposal) => {
                EntryPayload::Normal(Proposal::from_bytes(Bytes::copy_from_slice(proposal.bytes())))
            }
            other => other.clone(),
        };
        let entry = Entry { log_id: entry.log_id, payload };
        self.bytes += size(&entry);
        self.entries.push_back(entry);
        &self.entries[self.entries.len() - 1]
    }

    /// Evicts the oldest entries while the cache exceeds its limits. Entries from the index `flushed_end` on always
    /// stay, because they are not on stable storage yet.
    ///
    /// Called after each sync of the log, and not after appends.
    pub(super) fn shrink(&mut self, flushed_end: u64) {
        while (self.bytes > MOST_BYTES || self.entries.len() > MOST_ENTRIES)
            && let Some(oldest) = self.entries.pop_front_if(|oldest| oldest.log_id.index < flushed_end)
        {
            self.bytes -= size(&oldest);
        }
    }

    /// Removes the entries before the index `first` after a purge. They must not linger in memory, since they may
    /// belong to a database that is being *shredded*: it was dropped, and every readable trace of it is being
    /// destroyed.
    ///
    /// This only releases the cache's references. It overwrites no bytes, and entries that `get` has returned live
    /// until their readers drop them.
    pub(super) fn purge(&mut self, first: u64) {
        while let Some(oldest) = self.entries.pop_front_if(|oldest| oldest.log_id.index < first) {
            self.bytes -= size(&oldest);
        }
    }

    /// The index of the oldest cached entry; `None` if the cache is empty. The log's reader takes entries before this
    /// index from the files, and all others from the cache.
    pub(super) fn first(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.log_id.index)
    }

    /// Removes the entries from the index `end` on, when the log is truncated because they conflict with the leader's.
    pub(super) fn truncate(&mut self, end: u64) {
        while let Some(last) = self.entries.pop_back_if(|last| last.log_id.index >= end) {
            self.bytes -= size(&last);
        }
    }

    /// Removes all entries. Called when a snapshot, a restore or a purge empties the log.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Returns the entries `start..end`, or as many of the first ones as fit into `budget` bytes of commands, but at
    /// least one. Returns `None` if the range is empty or not completely cached.
    ///
    /// The log's reader splits its range at `first`, and asks here only for the cached part. It treats `None` as an
    /// error and doesn't fall back on the files, which may lack these entries or still have truncated ones.
    pub(super) fn get(&self, start: u64, end: u64, budget: u64) -> Option<Vec<Entry>> {
        let first = self.first()?;
        let from = usize::try_from(start.checked_sub(first)?).ok()?;
        let to = usize::try_from(end.checked_sub(first)?).ok()?;
        if from >= to || to > self.entries.len() {
            return None;
        }
        let mut found = Vec::with_capacity((to - from).min(1024));
        let mut used = 0;
        for entry in self.entries.range(from..to) {
            used += size(entry) as u64;
            if used > budget && !found.is_empty() {
                break;
            }
            found.push(entry.clone());
        }
        Some(found)
    }
}

/// The size of an entry's command in bytes; 0 for an entry without a command.
fn size(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(proposal) => proposal.bytes().len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft_types::wire::log_id_from_pb;
    use coffer_proto::internal::v1::RecordLogId;

    fn entry(index: u64, bytes: usize) -> Entry {
        let log_id = log_id_from_pb(&RecordLogId { term: 1, index });
        Entry { log_id, payload: EntryPayload::Normal(Proposal::from_bytes(vec![7; bytes].into())) }
    }

    fn indexes(found: Option<Vec<Entry>>) -> Option<Vec<u64>> {
        found.map(|entries| entries.iter().map(|entry| entry.log_id.index).collect())
    }

    #[test]
    fn it_gives_whole_ranges_or_nothing() {
        let mut recent = Recent::default();
        assert_eq!(indexes(recent.get(0, 1, 1)), None);
        for index in 5..10 {
            recent.push(&entry(index, 10));
        }
        assert_eq!(indexes(recent.get(5, 10, 1000)), Some(vec![5, 6, 7, 8, 9]));
        assert_eq!(indexes(recent.get(7, 9, 1000)), Some(vec![7, 8]));
        assert_eq!(indexes(recent.get(7, 10, 20)), Some(vec![7, 8]), "as much as the budget allows");
        assert_eq!(indexes(recent.get(7, 10, 1)), Some(vec![7]), "but one");
        for (start, end) in [(4, 6), (8, 11), (9, 9), (12, 13)] {
            assert_eq!(indexes(recent.get(start, end, 1000)), None, "{start}..{end}");
        }
        recent.truncate(8);
        assert_eq!(indexes(recent.get(5, 9, 1000)), None);
        recent.push(&entry(8, 10));
        assert_eq!(indexes(recent.get(5, 9, 1000)), Some(vec![5, 6, 7, 8]));
        // After a snapshot, the log continues at another index.
        recent.push(&entry(100, 10));
        assert_eq!(
            (indexes(recent.get(8, 9, 1000)), indexes(recent.get(100, 101, 1))),
            (None, Some(vec![100]))
        );
    }

    #[test]
    fn it_holds_a_bounded_number_of_bytes() {
        let mut recent = Recent::default();
        for index in 0..20 {
            recent.push(&entry(index, 1 << 20));
            recent.shrink(index + 1);
            assert!(recent.bytes <= MOST_BYTES);
        }
        assert_eq!(recent.entries.len(), MOST_BYTES >> 20);
        recent.push(&entry(20, MOST_BYTES + 1));
        recent.shrink(20);
        assert_eq!(recent.first(), Some(20), "it is not on stable storage yet");
        recent.shrink(21);
        assert_eq!((recent.entries.len(), recent.bytes), (0, 0), "one that is larger is read from the log");
        recent.push(&entry(21, 1));
        assert_eq!(indexes(recent.get(21, 22, 1)), Some(vec![21]));
    }
}
