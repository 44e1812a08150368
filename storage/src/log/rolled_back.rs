//! Detects that a member's data directory was rolled back to an older state.
//!
//! Peers record the highest incarnation (count of starts), vote and flushed log id of each member. A member whose own
//! state is older than such a record must not start: it could vote twice in one term, or it has lost acknowledged
//! entries.
//!
//! Log ids are compared only if the votes are equal. A member that has since voted for a newer leader may rightly have
//! a shorter log, because that leader can truncate entries that never reached a majority.

use coffer_proto::internal::v1::{PeerStamp, RecordLogId, RecordVote};

/// Compares a starting member's `own` state with what a peer has `remembered` about it. If the peer remembers a later
/// state, returns a description of the difference for the error message. Returns `None` if there is no sign of a
/// rollback.
///
/// `own.incarnation` must be the value before this start increments it, and `own.flushed` the last log id on stable
/// storage.
pub fn rolled_back(own: &PeerStamp, remembered: &PeerStamp) -> Option<String> {
    if own.incarnation < remembered.incarnation {
        return Some(format!(
            "it was started {} times, but this directory has recorded {}",
            remembered.incarnation, own.incarnation
        ));
    }
    let own_vote = vote_order(own.vote.as_ref());
    let remembered_vote = vote_order(remembered.vote.as_ref());
    if own_vote < remembered_vote {
        return Some(format!(
            "it voted in term {}, but this directory's last vote is in term {}",
            remembered_vote.0, own_vote.0
        ));
    }
    let own_log = log_order(own.flushed.as_ref());
    let remembered_log = log_order(remembered.flushed.as_ref());
    if own_vote == remembered_vote && own_log < remembered_log {
        return Some(format!(
            "it acknowledged log index {} of term {}, but this directory's log ends at index {} of term {}",
            remembered_log.1, remembered_log.0, own_log.1, own_log.0
        ));
    }
    None
}

/// The sort key of a vote: its term, then whether a majority has granted it, then the candidate's id. `None` sorts
/// lowest.
pub fn vote_order(vote: Option<&RecordVote>) -> (u64, bool, u64) {
    vote.map_or((0, false, 0), |vote| (vote.term, vote.committed, vote.member_id))
}

/// The sort key of a log id: its term, then its index. `None` sorts lowest.
pub fn log_order(id: Option<&RecordLogId>) -> (u64, u64) {
    id.map_or((0, 0), |id| (id.term, id.index))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(incarnation: u64, term: u64, committed: bool, log: (u64, u64)) -> PeerStamp {
        PeerStamp {
            incarnation,
            vote: Some(RecordVote { term, member_id: 1, committed }),
            flushed: Some(RecordLogId { term: log.0, index: log.1 }),
            feature: 0,
        }
    }

    #[test]
    fn the_same_or_more_is_no_way_back() {
        let own = stamp(3, 7, true, (7, 100));
        assert_eq!(rolled_back(&own, &own), None);
        assert_eq!(rolled_back(&own, &stamp(2, 6, true, (6, 400))), None);
        assert_eq!(rolled_back(&own, &PeerStamp::default()), None);
    }

    #[test]
    fn each_of_the_three_shows_a_way_back() {
        let own = stamp(3, 7, true, (7, 100));
        for (remembered, word) in [
            (stamp(4, 7, true, (7, 100)), "started"),
            (stamp(3, 8, false, (7, 100)), "voted"),
            (stamp(3, 7, true, (7, 101)), "acknowledged"),
        ] {
            let why = rolled_back(&own, &remembered).expect("less is known than remembered");
            assert!(why.contains(word), "{why}");
        }
    }

    #[test]
    fn a_newer_vote_allows_a_shorter_log() {
        // The member truncated its log for the leader of term 8, and stopped before that leader's entries arrived.
        assert_eq!(rolled_back(&stamp(3, 8, true, (7, 90)), &stamp(3, 7, true, (7, 100))), None);
    }

    #[test]
    fn an_empty_directory_under_a_known_id_is_a_way_back() {
        assert!(rolled_back(&PeerStamp::default(), &stamp(1, 1, true, (1, 1))).is_some());
    }
}
