//! Validates the append requests that a follower receives, before openraft gets them.
//!
//! openraft trusts its callers: entries with a gap, or with an impossible term, would cause a panic or an inconsistent
//! log.

use coffer_storage::raft::{TypeConfig, Vote};
use openraft::raft::AppendEntriesRequest;

/// Why no correct leader can have sent an append request.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendFault {
    /// The request's vote is not committed, so its sender has not won an election.
    #[error("the request has no vote of an elected leader")]
    NotElected,
    /// The request's vote names a leader other than the caller.
    #[error("member {from} sent an append for leader {leader}")]
    OtherLeader {
        /// The calling member.
        from: u64,
        /// The leader that the vote names.
        leader: u64,
    },
    /// The request's vote differs from the first vote on the stream. A stream belongs to one term of one leader.
    #[error("the vote changed within one stream")]
    VoteChanged,
    /// An entry's index does not directly follow the previous entry's, or that of `prev_log_id`.
    #[error("expected the entry at index {expected}, got {found}")]
    Gap {
        /// The index that the entry should have.
        expected: u64,
        /// The index that the entry has.
        found: u64,
    },
    /// An entry's term is lower than the previous entry's, or higher than the leader's.
    #[error("the entry at index {index} has the impossible term {term}: the leader's term is {leader_term}")]
    Term {
        /// The entry's index.
        index: u64,
        /// The entry's term.
        term: u64,
        /// The leader's term.
        leader_term: u64,
    },
}

/// Validates the requests of one append stream.
#[derive(Debug)]
pub struct AppendCheck {
    /// The member that opened the stream.
    from: u64,
    /// The vote of the stream's first request, which all later requests must repeat.
    vote: Option<Vote>,
}

impl AppendCheck {
    /// Creates the validator for a stream that member `from` has opened.
    pub fn new(from: u64) -> Self {
        Self { from, vote: None }
    }

    /// Validates the next request of the stream.
    ///
    /// # Errors
    /// No correct leader can have sent the request on this stream. The `AppendFault` says why.
    pub fn check(&mut self, request: &AppendEntriesRequest<TypeConfig>) -> Result<(), AppendFault> {
        let vote = request.vote;
        if !vote.committed {
            return Err(AppendFault::NotElected);
        }
        let leader = vote.leader_id.voted_for;
        if leader != self.from {
            return Err(AppendFault::OtherLeader { from: self.from, leader });
        }
        if *self.vote.get_or_insert(vote) != vote {
            return Err(AppendFault::VoteChanged);
        }
        let leader_term = vote.leader_id.term;
        // Without `prev_log_id`, the entries begin at the start of the log.
        let (mut expected, mut least_term) =
            request.prev_log_id.map_or((0, 0), |prev| (prev.index.saturating_add(1), *prev.leader_id));
        for entry in &request.entries {
            let index = entry.log_id.index;
            let term = *entry.log_id.leader_id;
            if index != expected {
                return Err(AppendFault::Gap { expected, found: index });
            }
            if term < least_term || term > leader_term {
                return Err(AppendFault::Term { index, term, leader_term });
            }
            expected = expected.saturating_add(1);
            least_term = term;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1 as pb;
    use coffer_storage::raft::wire::{log_id_from_pb, vote_from_pb};
    use coffer_storage::raft::{Entry, LogId};
    use openraft::EntryPayload;

    use super::*;

    fn log_id((term, index): (u64, u64)) -> LogId {
        log_id_from_pb(&pb::RecordLogId { term, index })
    }

    /// Builds a request. `vote` is (term, member, committed), and log ids are (term, index).
    fn request(
        vote: (u64, u64, bool),
        prev: Option<(u64, u64)>,
        entries: &[(u64, u64)],
    ) -> AppendEntriesRequest<TypeConfig> {
        let (term, member_id, committed) = vote;
        AppendEntriesRequest {
            vote: vote_from_pb(&pb::RecordVote { term, member_id, committed }),
            prev_log_id: prev.map(log_id),
            entries: entries
                .iter()
                .map(|id| Entry { log_id: log_id(*id), payload: EntryPayload::Blank })
                .collect(),
            leader_commit: None,
        }
    }

    #[test]
    fn what_a_leader_sends_passes() {
        let mut check = AppendCheck::new(1);
        for good in [
            request((3, 1, true), None, &[(1, 0), (1, 1), (3, 2)]),
            request((3, 1, true), Some((3, 2)), &[]),
            request((3, 1, true), Some((3, 2)), &[(3, 3)]),
        ] {
            assert_eq!(check.check(&good), Ok(()));
        }
    }

    #[test]
    fn what_no_leader_can_have_sent_is_refused() {
        let faults = [
            (request((3, 1, false), None, &[]), AppendFault::NotElected),
            (request((3, 2, true), None, &[]), AppendFault::OtherLeader { from: 1, leader: 2 }),
            (request((3, 1, true), Some((3, 2)), &[(3, 4)]), AppendFault::Gap { expected: 3, found: 4 }),
            (request((3, 1, true), None, &[(3, 1)]), AppendFault::Gap { expected: 0, found: 1 }),
            (
                request((3, 1, true), Some((3, 2)), &[(2, 3)]),
                AppendFault::Term { index: 3, term: 2, leader_term: 3 },
            ),
            (
                request((3, 1, true), Some((3, 2)), &[(4, 3)]),
                AppendFault::Term { index: 3, term: 4, leader_term: 3 },
            ),
        ];
        for (bad, fault) in faults {
            assert_eq!(AppendCheck::new(1).check(&bad), Err(fault));
        }
        let mut check = AppendCheck::new(1);
        check.check(&request((3, 1, true), None, &[])).unwrap();
        assert_eq!(check.check(&request((4, 1, true), None, &[])), Err(AppendFault::VoteChanged));
    }
}
