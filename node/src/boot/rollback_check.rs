//! The rollback check, which decides from the peers' answers whether a member may start. This module does no I/O;
//! `peers` sends the questions.
//!
//! A member whose data directory was lost or replaced by an older copy could vote twice in one term, and lose entries
//! that it has acknowledged. No file in the directory can reveal that. So each member records the highest incarnation
//! (count of starts), vote and acknowledged log id of every peer, and a starting member compares those records with its
//! own state.
//!
//! Invariants:
//! - A single peer that remembers a later state than the member's own prevents the start.
//! - The member continues only when it and the peers that have answered are a majority. A rollback goes unnoticed only
//!   if none of those peers has recorded the later state.
//! - A replica set is initialized only if every configured member confirms that it has never belonged to one.

use std::collections::BTreeMap;

use coffer_keyring::planted;
use coffer_proto::internal::v1::PeerStamp;
use coffer_proto::internal::v1::recall_response::Answer;
use coffer_storage::rolled_back;

/// The state of one rollback check: a starting member's own state, and the answers of its peers so far.
pub(crate) struct RollbackCheck {
    /// The member's state according to its data directory.
    own: PeerStamp,
    /// The ids of the peers whose answers count towards the majority.
    peers: Vec<u64>,
    answers: BTreeMap<u64, Heard>,
}

/// A peer's answer that counts towards the majority, because the peer is unsealed and has revealed no rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Heard {
    /// The peer has no record of this member. `has_cluster` says whether the peer belongs to a replica set.
    NeverSeen { has_cluster: bool },
    /// The peer has a record of this member, which is not newer than the member's own state.
    Remembered,
}

/// Whether the rollback check has enough answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RollbackVerdict {
    /// There is no majority yet. The peers with these ids have not answered or are sealed, and must be asked again.
    Ask(Vec<u64>),
    /// A majority has answered and revealed no rollback, so the boot continues.
    GoOn,
}

/// The rollback check has failed: the data directory is older than a peer's record of this member.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "member {peer} remembers a later state of this member than its data directory has: {what}. {} This \
     member can't start, because it could vote twice and lose acknowledged writes. Replace it by a \
     member with a new id and an empty directory (`coffer member replace`). If no majority is left, see `cofferd recover`",
    if *.empty { "The directory is empty: mount the member's volume, unless that is lost." }
    else { "The directory was restored from an older copy, or lost synced writes." }
)]
pub struct RolledBack {
    /// The id of the peer that has the newer record.
    pub peer: u64,
    /// Describes the value that is newer in the peer's record: the incarnation, the vote or the last log id.
    pub what: String,
    /// Whether the directory has recorded no start at all, which means that it was lost rather than restored.
    pub empty: bool,
}

impl RollbackCheck {
    /// Begins a rollback check. `own` is the member's state according to its data directory: the incarnation before
    /// this start, the vote, and the last log id as `flushed`. `peers` are the ids of the other voters.
    pub(crate) fn new(own: PeerStamp, peers: Vec<u64>) -> Self {
        Self { own, peers, answers: BTreeMap::new() }
    }

    /// Records the answer of `peer`. The answer of a sealed peer is ignored, because that peer can't read its records.
    ///
    /// # Errors
    /// The peer remembers a later state of this member than the data directory has.
    pub(crate) fn heard(&mut self, peer: u64, answer: &Answer) -> Result<(), RolledBack> {
        let heard = match answer {
            Answer::StillSealed(_) | Answer::OtherFounding(_) => return Ok(()),
            Answer::NeverSeen(never) => Heard::NeverSeen { has_cluster: never.has_cluster },
            Answer::Remembered(stamp) => {
                // Planted: the member trusts its directory, whatever a peer remembers.
                let more = rolled_back(&self.own, stamp).filter(|_| !planted!(OldDirectoryAccepted));
                if let Some(what) = more {
                    let empty = self.own.incarnation == 0;
                    return Err(RolledBack { peer, what, empty });
                }
                Heard::Remembered
            }
        };
        self.answers.insert(peer, heard);
        Ok(())
    }

    /// Returns whether this member and the peers that have answered are a majority, and otherwise which peers to ask.
    pub(crate) fn verdict(&self) -> RollbackVerdict {
        let members = self.peers.len() + 1;
        let heard = self.peers.iter().filter(|peer| self.answers.contains_key(peer)).count() + 1;
        if heard > members / 2 { RollbackVerdict::GoOn } else { RollbackVerdict::Ask(self.silent()) }
    }

    /// Decides whether this member may initialize a new replica set. That requires every peer to have answered that it
    /// belongs to no replica set and has never seen this member.
    pub(crate) fn may_start_set(&self) -> StartSet {
        let known =
            self.answers.iter().find(|(_, heard)| !matches!(heard, Heard::NeverSeen { has_cluster: false }));
        if let Some((peer, _)) = known {
            return StartSet::Exists { peer: *peer };
        }
        match self.silent() {
            silent if silent.is_empty() => StartSet::Now,
            silent => StartSet::Ask(silent),
        }
    }

    /// The ids of the peers that have given no answer that counts.
    fn silent(&self) -> Vec<u64> {
        self.peers.iter().copied().filter(|peer| !self.answers.contains_key(peer)).collect()
    }
}

/// Whether a member may initialize a new replica set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StartSet {
    /// The member may initialize the replica set: all peers have confirmed that none exists.
    Now,
    /// The peers with these ids must answer first, because one of them may already belong to a replica set.
    Ask(Vec<u64>),
    /// A replica set exists already, and must not be initialized again.
    Exists {
        /// The id of a peer that belongs to the replica set or remembers this member.
        peer: u64,
    },
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::{NeverSeen, RecordLogId, RecordVote, StillSealed};

    use super::*;

    fn stamp(incarnation: u64, term: u64, index: u64) -> PeerStamp {
        PeerStamp {
            incarnation,
            vote: Some(RecordVote { term, member_id: 1, committed: true }),
            flushed: Some(RecordLogId { term, index }),
            feature: 0,
        }
    }

    fn never(has_cluster: bool) -> Answer {
        Answer::NeverSeen(NeverSeen { has_cluster })
    }

    fn sealed() -> Answer {
        Answer::StillSealed(StillSealed { reason: String::new() })
    }

    #[test]
    fn a_majority_with_itself_is_enough() {
        let mut rule = RollbackCheck::new(stamp(3, 5, 10), vec![2, 3]);
        assert_eq!(rule.verdict(), RollbackVerdict::Ask(vec![2, 3]));
        rule.heard(2, &sealed()).unwrap();
        assert_eq!(rule.verdict(), RollbackVerdict::Ask(vec![2, 3]));
        rule.heard(3, &Answer::Remembered(stamp(3, 5, 9))).unwrap();
        assert_eq!(rule.verdict(), RollbackVerdict::GoOn);
        let mut five = RollbackCheck::new(stamp(3, 5, 10), vec![2, 3, 4, 5]);
        five.heard(2, &never(true)).unwrap();
        assert_eq!(five.verdict(), RollbackVerdict::Ask(vec![3, 4, 5]));
        five.heard(4, &never(true)).unwrap();
        assert_eq!(five.verdict(), RollbackVerdict::GoOn);
        let mut even = RollbackCheck::new(stamp(3, 5, 10), vec![2]);
        assert_eq!(even.verdict(), RollbackVerdict::Ask(vec![2]));
        even.heard(2, &never(true)).unwrap();
        assert_eq!(even.verdict(), RollbackVerdict::GoOn);
        assert_eq!(RollbackCheck::new(PeerStamp::default(), vec![]).verdict(), RollbackVerdict::GoOn);
    }

    #[test]
    fn an_answer_of_somebody_else_does_not_count() {
        let mut rule = RollbackCheck::new(PeerStamp::default(), vec![2, 3]);
        rule.heard(9, &never(false)).unwrap();
        assert_eq!(rule.verdict(), RollbackVerdict::Ask(vec![2, 3]));
    }

    #[test]
    fn one_peer_that_remembers_more_stops_it() {
        for remembered in [stamp(4, 5, 10), stamp(3, 6, 10), stamp(3, 5, 11)] {
            let mut rule = RollbackCheck::new(stamp(3, 5, 10), vec![2, 3]);
            rule.heard(2, &Answer::Remembered(stamp(3, 5, 10))).unwrap();
            let refused = rule.heard(3, &Answer::Remembered(remembered)).unwrap_err();
            assert_eq!(refused.peer, 3);
            assert!(refused.to_string().contains("new id"), "{refused}");
            assert!(!refused.empty);
        }
    }

    #[test]
    fn a_lost_directory_is_told_as_such() {
        let mut rule = RollbackCheck::new(PeerStamp::default(), vec![2, 3]);
        let refused = rule.heard(2, &Answer::Remembered(stamp(1, 1, 1))).unwrap_err();
        assert!(refused.empty);
        assert!(refused.to_string().contains("empty"), "{refused}");
    }

    #[test]
    fn a_set_is_started_when_everybody_says_that_there_is_none() {
        let mut rule = RollbackCheck::new(PeerStamp::default(), vec![2, 3]);
        rule.heard(2, &never(false)).unwrap();
        assert_eq!(rule.may_start_set(), StartSet::Ask(vec![3]));
        rule.heard(3, &never(false)).unwrap();
        assert_eq!(rule.may_start_set(), StartSet::Now);
        rule.heard(3, &never(true)).unwrap();
        assert_eq!(rule.may_start_set(), StartSet::Exists { peer: 3 });
        assert_eq!(RollbackCheck::new(PeerStamp::default(), vec![]).may_start_set(), StartSet::Now);
    }
}
