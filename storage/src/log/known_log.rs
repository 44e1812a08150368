//! The state of the log as its users see it, including the changes that are still queued for the sync thread.
//!
//! `stored.rs` has the counterpart: the state according to the records that have reached the segments.

use std::{
    collections::BTreeMap,
    ops::{Bound, RangeBounds},
    sync::Arc,
};

use coffer_proto::internal::v1::{CheckpointRecord, FoundingRecord, LogState, MovedRuns, log_record::Change};
use openraft::EntryPayload;

use super::{durability::Durability, recent::Recent, recovery::unreadable, stored};
use crate::{
    encrypted_fs::Segment,
    error::StorageError,
    raft_types::{Entry, LogId, StoredMembership, Vote, wire},
};

/// An item in the queue of the sync thread, which performs the items in order.
#[expect(clippy::large_enum_variant, reason = "nearly all are records")]
pub(super) enum Work {
    /// Appends a record to the newest segment.
    Record(Change),
    /// Starts a new segment if the number of the newest one is below this number.
    RollBefore(u64),
    /// Registers the durable copy of a segment, and appends the record that moves the runs to that copy.
    Adopt(MovedRuns, Arc<Segment>),
}

/// The in-memory state of the log. A change and its record are added under the same mutex, so records reach the files
/// in the order of the changes.
pub(super) struct KnownLog {
    /// The last vote that is on stable storage.
    pub(super) vote: Option<Vote>,
    /// A pending record which says that a majority has granted `vote`: the sequence number of its write, and the vote
    /// in that form. Replaces `vote` once the write is synced.
    pub(super) confirmed: Option<(u64, Vote)>,
    /// The last committed log id that openraft has saved.
    pub(super) committed: Option<LogId>,
    /// The last entry that was purged, or replaced by a snapshot.
    pub(super) purged: Option<LogId>,
    /// The index of the first entry in the log, or of the next entry if the log is empty.
    pub(super) first: u64,
    /// The last entry, whether synced or not. Equal to `purged` if the log is empty.
    pub(super) last: Option<LogId>,
    /// An entry from which on the log has only commands of one term, so that those entries can be listed without a read. `None` until
    /// this process appends a command, and after each entry without a command.
    pub(super) commands_from: Option<LogId>,
    /// The last checkpoint record for each generation of the databases.
    pub(super) checkpoints: BTreeMap<u64, CheckpointRecord>,
    /// The index before which all entries are in database files according to the checkpoint record, and so may be
    /// purged.
    pub(super) checkpoint_end: u64,
    /// The index before which all drops of databases are shredded.
    pub(super) shredded_end: u64,
    /// The last membership that this member has applied.
    pub(super) membership: Option<StoredMembership>,
    /// The founding that the log belongs to.
    pub(super) founding: FoundingRecord,
    /// Tracks which entries are on stable storage.
    pub(super) durability: Durability,
    /// The last entries of the log, cached for replication and apply.
    pub(super) recent: Recent,
    /// The queue of items that the sync thread has not taken yet.
    pub(super) work: Vec<Work>,
    /// The total size of the entries in `work`.
    pub(super) waiting_bytes: u64,
}

impl KnownLog {
    /// Creates the in-memory state from the `state` that recovery has read and made durable. `generation` is the live
    /// generation of the databases, whose checkpoint record limits purges.
    ///
    /// # Errors
    /// The stored membership is invalid.
    pub(super) fn new(state: &LogState, generation: u64) -> Result<Self, StorageError> {
        let log_id = |id: Option<_>| id.as_ref().map(wire::log_id_from_pb);
        let checkpoints: BTreeMap<_, _> = state
            .checkpoints
            .iter()
            .map(|checkpoint| (checkpoint.generation, checkpoint.record.clone().unwrap_or_default()))
            .collect();
        let membership = state.membership.as_ref().map(wire::stored_membership_from_pb);
        Ok(Self {
            vote: state.vote.as_ref().map(wire::vote_from_pb),
            confirmed: None,
            committed: log_id(state.committed),
            purged: log_id(state.purged),
            first: state.first,
            last: log_id(state.last),
            commands_from: None,
            checkpoint_end: stored::end(checkpoints.get(&generation).and_then(|record| record.through)),
            checkpoints,
            shredded_end: state.shredded_end,
            membership: membership.transpose().map_err(unreadable)?,
            founding: state.founding.clone().unwrap_or_default(),
            durability: Durability::new(log_id(state.last)),
            recent: Recent::default(),
            work: Vec::new(),
            waiting_bytes: 0,
        })
    }

    /// Makes `entry` the last entry of the log.
    pub(super) fn extend_to(&mut self, entry: &Entry) {
        let id = entry.log_id;
        self.last = Some(id);
        let continued =
            self.commands_from.filter(|from| from.leader_id == id.leader_id && from.index <= id.index);
        self.commands_from =
            matches!(entry.payload, EntryPayload::Normal(_)).then(|| continued.unwrap_or(id));
    }

    /// Queues a record for the sync thread. This requests no sync; the record becomes durable with the next one.
    pub(super) fn record(&mut self, change: Change) {
        self.push(Work::Record(change));
    }

    /// Queues an item for the sync thread, without waking that thread.
    pub(super) fn push(&mut self, work: Work) {
        self.work.push(work);
    }

    /// Removes all entries, so that the log counts as purged up to `last` and continues after it. The caller queues the
    /// matching record.
    pub(super) fn jump(&mut self, last: LogId) {
        self.recent.clear();
        (self.purged, self.last, self.first) = (Some(last), Some(last), last.index + 1);
        self.durability.jumped(last);
    }

    /// Limits `range` to the entries that the log contains, and returns the bounds `(start, end)` with `end` exclusive.
    /// If the log has no entry of the range, `start` is at least `end`.
    pub(super) fn part_of(&self, range: &impl RangeBounds<u64>) -> (u64, u64) {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let after = match range.end_bound() {
            Bound::Included(last) => last.saturating_add(1),
            Bound::Excluded(after) => *after,
            Bound::Unbounded => u64::MAX,
        };
        (start.max(self.first), after.min(end(self.last)))
    }
}

/// The index that follows `id`, or 0 for `None`.
pub(super) fn end(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}
