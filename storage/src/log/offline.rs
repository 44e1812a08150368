//! Changes of the log that are made while Raft is not running: by the repair of damaged databases, and by the recovery from a survivor.
//!
//! Invariant: each change is one that a leader could have ordered, so the log is valid for Raft after a crash at any point.

use coffer_proto::internal::v1::RecordVote;
use futures::executor::block_on;
use openraft::storage::{IOFlushed, RaftLogStorage};

use super::{LogStore, known_log::end};
use crate::{
    error::StorageError,
    raft_types::{Entry, LogId, wire},
};

impl LogStore {
    /// The id of the entry `index`; `None` if the log doesn't reach so far, or has purged a later entry. Blocks.
    ///
    /// # Errors
    /// The entry can't be read.
    pub fn id_at(&self, index: u64) -> Result<Option<LogId>, StorageError> {
        if let Some(purged) = self.purged().filter(|purged| purged.index == index) {
            return Ok(Some(purged));
        }
        Ok(self.read_present(index..=index, 0)?.first().map(|entry| entry.log_id))
    }

    /// Prepares the log for `id`, an entry that the replica set is known to have committed. Removes this log's entries from that index on if
    /// they differ, and raises the vote to the entry's term. Returns whether the log already has the entry. Blocks.
    ///
    /// # Errors
    /// `id` contradicts an entry that this member knows to be committed, or the disk fails.
    pub fn make_way_for(&self, id: LogId) -> Result<bool, StorageError> {
        if end(self.purged()) > id.index + 1 || self.id_at(id.index)? == Some(id) {
            return Ok(true);
        }
        if end(self.committed()).max(end(self.purged())) > id.index {
            let why = format!("its entry {} differs from the one that this member has committed", id.index);
            return Err(StorageError::Snapshot(why));
        }
        self.raise_term(*id.leader_id)?;
        if end(self.last_log_id()) > id.index {
            let previous = id.index.checked_sub(1).map(|index| self.id_at(index)).transpose()?.flatten();
            block_on(self.clone().truncate_after(previous)).map_err(failed("truncate the log"))?;
        }
        Ok(false)
    }

    /// Appends `entry`, which must follow the log's last entry, and records it as committed. [`Self::sync`] makes both durable. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn append_committed(&self, entry: Entry) -> Result<(), StorageError> {
        let id = entry.log_id;
        self.raise_term(*id.leader_id)?;
        let mut log = self.clone();
        block_on(log.append([entry], IOFlushed::noop())).map_err(failed("append to the log"))?;
        block_on(log.save_committed(Some(id))).map_err(failed("commit an entry"))
    }

    /// Makes the stored vote one of `term` or later, so that no election falls behind the log. The new vote is for nobody. Blocks.
    ///
    /// # Errors
    /// The disk fails.
    pub fn raise_term(&self, term: u64) -> Result<(), StorageError> {
        if self.vote().is_some_and(|vote| vote.leader_id.term >= term) {
            return Ok(());
        }
        let vote = wire::vote_from_pb(&RecordVote { term, member_id: 0, committed: false });
        block_on(self.clone().save_vote(&vote)).map_err(failed("save the vote"))
    }
}

fn failed(what: &'static str) -> impl FnOnce(std::io::Error) -> StorageError {
    move |error| StorageError::io(what, error)
}
