//! The log as its users see it: with the changes that wait for the writer.

use std::{
    collections::BTreeMap,
    ops::{Bound, RangeBounds},
    sync::Arc,
};

use coffer_proto::internal::v1::{CheckpointRecord, LogState, MovedRuns, log_record::Change};

use super::{durability::Durability, recent::Recent, recovery::unreadable, stored};
use crate::{
    encrypted_fs::Segment,
    error::StorageError,
    raft_types::{LogId, StoredMembership, Vote, wire},
};

/// What the writer does, in order.
#[expect(clippy::large_enum_variant, reason = "nearly all are records")]
pub(super) enum Work {
    Record(Change),
    /// Starts a new segment, unless the newest has this number or a higher one.
    RollBefore(u64),
    /// Replaces a segment by its durable copy.
    Adopt(MovedRuns, Arc<Segment>),
}

/// The in-memory state of the log; its mutex also orders writes.
pub(super) struct KnownLog {
    /// The vote on stable storage.
    pub(super) vote: Option<Vote>,
    /// The same vote, granted by a majority, with the number of the write that records it: it is durable after the next
    /// sync.
    pub(super) confirmed: Option<(u64, Vote)>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
    /// Index of the first entry in the log, or of the next one if it is empty.
    pub(super) first: u64,
    pub(super) last: Option<LogId>,
    /// By the generation of the databases.
    pub(super) checkpoints: BTreeMap<u64, CheckpointRecord>,
    /// One more than the index that is in database files according to the checkpoint record.
    pub(super) checkpoint_end: u64,
    /// One more than the index up to which drops of databases are shredded.
    pub(super) shredded_end: u64,
    pub(super) membership: Option<StoredMembership>,
    pub(super) durability: Durability,
    /// The end of the log, cached for sending and applying.
    pub(super) recent: Recent,
    /// What the writer has not taken yet.
    pub(super) work: Vec<Work>,
    /// Bytes of the entries among it.
    pub(super) waiting_bytes: u64,
}

impl KnownLog {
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
            checkpoint_end: stored::end(checkpoints.get(&generation).and_then(|record| record.through)),
            checkpoints,
            shredded_end: state.shredded_end,
            membership: membership.transpose().map_err(unreadable)?,
            durability: Durability::new(log_id(state.last)),
            recent: Recent::default(),
            work: Vec::new(),
            waiting_bytes: 0,
        })
    }

    /// Queues a record, which is durable after the next sync.
    pub(super) fn record(&mut self, change: Change) {
        self.push(Work::Record(change));
    }

    pub(super) fn push(&mut self, work: Work) {
        self.work.push(work);
    }

    /// Removes all entries, and continues after `last`.
    pub(super) fn jump(&mut self, last: LogId) {
        self.recent.clear();
        (self.purged, self.last, self.first) = (Some(last), Some(last), last.index + 1);
        self.durability.jumped(last);
    }

    /// The part of `range` that the log contains, as a half-open range.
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

/// One more than the index; 0 for none.
pub(super) fn end(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}
