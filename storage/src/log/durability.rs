//! Tracks which entries of the log are on stable storage.
//!
//! Each queued write gets a sequence number. The sync thread notes the last number (the *mark*) when it takes the
//! queue, and reports that mark after its sync. Writes that were queued during the sync have higher numbers, and so do
//! not count as flushed. Log indexes could not serve as marks, because they are reused after a truncation.
//!
//! This module does no I/O. The *queue* has the log records that are not written yet, and the *sync thread*
//! (`sync_thread.rs`) writes them to the log's files and syncs those. "Flushed", "synced" and "on stable storage" mean
//! the same here.

use std::collections::VecDeque;

use crate::raft_types::LogId;

/// An append that is not known to be synced yet.
struct Written {
    /// The sequence number of the append.
    sequence: u64,
    /// The last entry of the append, lowered if a truncation has removed that entry since.
    last: LogId,
}

/// The log's flushed position, and the appends that wait for a sync. Protected by the mutex of `KnownLog`, the log's
/// state in memory, which also has the queue.
#[derive(Default)]
pub struct Durability {
    /// The sequence number of the last write.
    sequence: u64,
    /// The appends that wait for a sync, oldest first.
    pending: VecDeque<Written>,
    /// The last entry on stable storage.
    flushed: Option<LogId>,
}

impl Durability {
    /// Creates the tracker for a log that ends at `last` and is completely synced. Called when the log is opened, after
    /// recovery has synced everything that it read.
    pub fn new(last: Option<LogId>) -> Self {
        Self { sequence: 0, pending: VecDeque::new(), flushed: last }
    }

    /// Records a queued write, and returns its sequence number. `last` is the last entry of an append, or `None` for a
    /// write without entries, such as a vote.
    ///
    /// The write is durable once `synced` gets a mark that is at least the returned number. A caller that doesn't wait
    /// for the sync, as when it saves a committed vote, keeps the number to compare it with later marks.
    pub fn wrote(&mut self, last: Option<LogId>) -> u64 {
        self.sequence += 1;
        if let Some(last) = last {
            self.pending.push_back(Written { sequence: self.sequence, last });
        }
        self.sequence
    }

    /// The sequence number of the last write. Take it before a sync, and pass it to `synced` afterwards.
    pub fn mark(&self) -> u64 {
        self.sequence
    }

    /// Records that all entries after `last` were removed, so that they never count as flushed, even if a sync that
    /// includes them is still running. Returns the sequence number of the truncation.
    pub fn truncated(&mut self, last: Option<LogId>) -> u64 {
        let end = last.map_or(0, |id| id.index + 1);
        if self.flushed.is_some_and(|flushed| flushed.index >= end) {
            self.flushed = last;
        }
        // A pending append may have lost only its later entries. The entries up to `last` still become flushed with its
        // sync.
        self.pending.retain_mut(|written| match last {
            _ if written.last.index < end => true,
            Some(last) => {
                written.last = last;
                true
            }
            None => false,
        });
        self.wrote(None)
    }

    /// Records that a snapshot, a restore or a purge has emptied the log, which now ends at `last`. A purge that leaves
    /// entries doesn't call this. Returns the sequence number of this change.
    ///
    /// `last` counts as flushed at once, because its effects are already durable in the files of the databases: the log
    /// is never purged beyond a checkpoint.
    pub fn jumped(&mut self, last: LogId) -> u64 {
        self.pending.clear();
        self.flushed = Some(last);
        self.wrote(None)
    }

    /// Records that all writes up to the sequence number `mark` are synced, and advances the flushed position.
    pub fn synced(&mut self, mark: u64) {
        while let Some(written) = self.pending.front() {
            if written.sequence > mark {
                break;
            }
            self.flushed = Some(written.last);
            self.pending.pop_front();
        }
    }

    /// Whether no append waits for a sync. Votes and truncations may still be unsynced, and an append whose entries
    /// were truncated can count as waiting until its sync.
    ///
    /// `save_vote` may return without a sync only if this is true, because openraft assumes that all entries before a
    /// saved vote are stored.
    pub fn is_all_flushed(&self) -> bool {
        self.pending.is_empty()
    }

    /// The id of the last entry on stable storage, or `None` if there is none. A truncation can lower it. The member
    /// applies entries only up to this position, and the cache of recent entries keeps all later ones.
    pub fn flushed(&self) -> Option<LogId> {
        self.flushed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft_types::wire::log_id_from_pb;
    use coffer_proto::internal::v1::RecordLogId;

    fn id(term: u64, index: u64) -> LogId {
        log_id_from_pb(&RecordLogId { term, index })
    }

    #[test]
    fn flushed_follows_the_sync_and_not_the_write() {
        let mut log = Durability::new(None);
        log.wrote(Some(id(1, 5)));
        let mark = log.mark();
        log.wrote(Some(id(1, 9)));
        assert_eq!(log.flushed(), None);
        log.synced(mark);
        assert_eq!(log.flushed(), Some(id(1, 5)));
        log.synced(log.mark());
        assert_eq!(log.flushed(), Some(id(1, 9)));
    }

    #[test]
    fn a_truncation_takes_back_what_was_flushed_and_what_is_under_way() {
        let mut log = Durability::new(Some(id(1, 10)));
        log.wrote(Some(id(1, 12)));
        let mark = log.mark();
        log.truncated(Some(id(1, 7)));
        log.wrote(Some(id(2, 8)));
        log.synced(mark);
        assert_eq!(log.flushed(), Some(id(1, 7)), "index 12 of term 1 is gone");
        log.synced(log.mark());
        assert_eq!(log.flushed(), Some(id(2, 8)));
    }

    #[test]
    fn the_part_of_a_write_that_is_not_truncated_is_flushed_with_it() {
        let mut log = Durability::new(Some(id(1, 10)));
        log.wrote(Some(id(1, 20)));
        log.truncated(Some(id(1, 15)));
        assert_eq!(log.flushed(), Some(id(1, 10)));
        log.synced(log.mark());
        assert_eq!(log.flushed(), Some(id(1, 15)));
        log.wrote(Some(id(1, 17)));
        log.truncated(None);
        log.synced(log.mark());
        assert_eq!(log.flushed(), None);
    }

    #[test]
    fn a_snapshot_counts_as_flushed() {
        let mut log = Durability::new(Some(id(1, 10)));
        log.wrote(Some(id(1, 12)));
        log.jumped(id(3, 50));
        log.synced(log.mark());
        assert_eq!(log.flushed(), Some(id(3, 50)));
    }
}
