//! Converts between openraft's requests and responses and the protobuf messages of `coffer.internal.v1`.
//!
//! A `stamp` parameter is the sender's report of its own state, such as its incarnation and stored vote. The receiver
//! records the stamp for the rollback check at the sender's next start.

use coffer_proto::internal::v1 as pb;
use coffer_storage::raft::wire::{
    WireError, decode_entry, encode_entry, log_id_from_pb, log_id_to_pb, vote_from_pb, vote_to_pb,
};
use coffer_storage::raft::{LogId, TypeConfig, Vote};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest, VoteResponse,
};

/// Encodes an append request, with the leader's `stamp`. The field `needs` is left for the caller to set.
pub fn append_to_pb(request: &AppendEntriesRequest<TypeConfig>, stamp: pb::PeerStamp) -> pb::AppendRequest {
    pb::AppendRequest {
        vote: Some(vote_to_pb(&request.vote)),
        prev_log_id: request.prev_log_id.as_ref().map(log_id_to_pb),
        entries: request.entries.iter().map(|entry| encode_entry(entry).into()).collect(),
        leader_commit: request.leader_commit.as_ref().map(log_id_to_pb),
        needs: None,
        stamp: Some(stamp),
    }
}

/// Decodes an append request for openraft, without the fields `stamp` and `needs`.
///
/// # Errors
/// The vote is missing, or an entry can't be decoded.
pub fn append_from_pb(request: pb::AppendRequest) -> Result<AppendEntriesRequest<TypeConfig>, WireError> {
    let vote = required_vote("append request", request.vote.as_ref())?;
    let entries = request.entries.into_iter().map(decode_entry).collect::<Result<_, _>>()?;
    Ok(AppendEntriesRequest {
        vote,
        prev_log_id: request.prev_log_id.as_ref().map(log_id_from_pb),
        entries,
        leader_commit: request.leader_commit.as_ref().map(log_id_from_pb),
    })
}

/// Encodes the result of an append, with the follower's `stamp`. The field `is_short_of_space` is left for the caller
/// to set.
pub fn append_result_to_pb(result: &AppendResult<TypeConfig>, stamp: pb::PeerStamp) -> pb::AppendResponse {
    use pb::append_response::Result as Answer;
    let answer = match result {
        Ok(matched) => Answer::Matched(pb::AppendMatched { log_id: matched.as_ref().map(log_id_to_pb) }),
        Err(AppendError::Conflict { log_id: at, .. }) => Answer::Conflict(log_id_to_pb(at)),
        Err(AppendError::HigherVote(vote)) => Answer::HigherVote(vote_to_pb(vote)),
    };
    pb::AppendResponse { result: Some(answer), stamp: Some(stamp), is_short_of_space: false }
}

/// Decodes the result of an append for openraft: the matched log id, a conflict, or a higher vote.
///
/// # Errors
/// The response has no result.
pub fn append_result_from_pb(response: &pb::AppendResponse) -> Result<AppendResult<TypeConfig>, WireError> {
    use pb::append_response::Result as Answer;
    match response.result.as_ref() {
        Some(Answer::Matched(matched)) => Ok(Ok(matched.log_id.as_ref().map(log_id_from_pb))),
        Some(Answer::Conflict(at)) => {
            Ok(Err(AppendError::Conflict { log_id: log_id_from_pb(at), hint: None }))
        }
        Some(Answer::HigherVote(vote)) => Ok(Err(AppendError::HigherVote(vote_from_pb(vote)))),
        None => Err(WireError::Missing { what: "append response", field: "result" }),
    }
}

/// Encodes a vote or pre-vote request, with the candidate's `stamp`.
pub fn vote_request_to_pb(request: &VoteRequest<TypeConfig>, stamp: pb::PeerStamp) -> pb::VoteRequest {
    pb::VoteRequest {
        vote: Some(vote_to_pb(&request.vote)),
        last_log_id: request.last_log_id.as_ref().map(log_id_to_pb),
        leadership_transfer: request.leadership_transfer_from.is_some(),
        stamp: Some(stamp),
    }
}

/// Decodes a request for a vote. `own_vote` is the receiver's current vote, which matters only for a leadership transfer.
///
/// openraft lets a transfer override the receiver's lease only if the receiver still follows the leader that ordered the transfer. The
/// message doesn't name that leader. But the successor asks for the term right after that leader's, and a term has only one leader. So the
/// receiver follows that leader exactly if `own_vote` is committed in the term before the requested term.
///
/// # Errors
/// The message has no vote.
pub fn vote_request_from_pb(
    request: &pb::VoteRequest,
    own_vote: Option<Vote>,
) -> Result<VoteRequest<TypeConfig>, WireError> {
    let vote = required_vote("vote request", request.vote.as_ref())?;
    let ordered_transfer = |own: &Vote| {
        request.leadership_transfer
            && own.committed
            && vote.leader_id.term.checked_sub(1) == Some(own.leader_id.term)
    };
    Ok(VoteRequest {
        vote,
        last_log_id: request.last_log_id.as_ref().map(log_id_from_pb),
        leadership_transfer_from: own_vote.filter(ordered_transfer),
    })
}

/// Encodes the response to a vote or pre-vote request, with the voter's `stamp`.
pub fn vote_response_to_pb(response: &VoteResponse<TypeConfig>, stamp: pb::PeerStamp) -> pb::VoteResponse {
    pb::VoteResponse {
        vote: Some(vote_to_pb(&response.vote)),
        granted: response.vote_granted,
        last_log_id: response.last_log_id.as_ref().map(log_id_to_pb),
        stamp: Some(stamp),
    }
}

/// Decodes the response to a vote or pre-vote request for openraft.
///
/// # Errors
/// The response has no vote.
pub fn vote_response_from_pb(response: &pb::VoteResponse) -> Result<VoteResponse<TypeConfig>, WireError> {
    let vote = required_vote("vote response", response.vote.as_ref())?;
    Ok(VoteResponse {
        vote,
        vote_granted: response.granted,
        last_log_id: response.last_log_id.as_ref().map(log_id_from_pb),
    })
}

/// Encodes a request to transfer leadership.
pub fn transfer_to_pb(
    request: &TransferLeaderRequest<TypeConfig>,
    is_by_operator: bool,
) -> pb::TransferLeaderRequest {
    pb::TransferLeaderRequest {
        is_by_operator,
        from_leader: Some(vote_to_pb(request.from_leader())),
        to: *request.to_node_id(),
        last_log_id: request.last_log_id().map(log_id_to_pb),
    }
}

/// Decodes a request to transfer leadership for openraft.
///
/// # Errors
/// The request lacks the current leader's vote.
pub fn transfer_from_pb(
    request: &pb::TransferLeaderRequest,
) -> Result<TransferLeaderRequest<TypeConfig>, WireError> {
    let from = required_vote("transfer request", request.from_leader.as_ref())?;
    Ok(TransferLeaderRequest::new(from, request.to, request.last_log_id.as_ref().map(log_id_from_pb)))
}

/// Decodes a vote that a message must contain. `what` names the message in the error.
///
/// # Errors
/// `vote` is `None`.
pub fn required_vote(what: &'static str, vote: Option<&pb::RecordVote>) -> Result<Vote, WireError> {
    vote.map(vote_from_pb).ok_or(WireError::Missing { what, field: "vote" })
}

/// Returns the log id of the request's last entry, or `prev_log_id` if the request has no entries.
pub fn last_log_id(request: &AppendEntriesRequest<TypeConfig>) -> Option<LogId> {
    request.entries.last().map_or(request.prev_log_id, |entry| Some(entry.log_id))
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::Command;
    use coffer_storage::raft::{Entry, Proposal};
    use openraft::EntryPayload;

    use super::*;

    fn log_id(term: u64, index: u64) -> LogId {
        log_id_from_pb(&pb::RecordLogId { term, index })
    }

    fn vote(term: u64, member_id: u64, committed: bool) -> Vote {
        vote_from_pb(&pb::RecordVote { term, member_id, committed })
    }

    #[test]
    fn an_append_survives_the_wire() {
        let command = Proposal::new(&Command { format: 1, ..Command::default() });
        let request = AppendEntriesRequest::<TypeConfig> {
            vote: vote(3, 1, true),
            prev_log_id: Some(log_id(2, 7)),
            entries: vec![
                Entry { log_id: log_id(3, 8), payload: EntryPayload::Blank },
                Entry { log_id: log_id(3, 9), payload: EntryPayload::Normal(command) },
            ],
            leader_commit: Some(log_id(2, 6)),
        };
        assert_eq!(last_log_id(&request), Some(log_id(3, 9)));
        let back = append_from_pb(append_to_pb(&request, pb::PeerStamp::default())).unwrap();
        assert_eq!(back.vote, request.vote);
        assert_eq!(back.prev_log_id, request.prev_log_id);
        assert_eq!(back.entries, request.entries);
        assert_eq!(back.leader_commit, request.leader_commit);
    }

    #[test]
    fn every_result_survives_the_wire() {
        for result in [
            Ok(None),
            Ok(Some(log_id(1, 4))),
            Err(AppendError::Conflict { log_id: log_id(1, 2), hint: None }),
            Err(AppendError::HigherVote(vote(9, 2, false))),
        ] {
            let message = append_result_to_pb(&result, pb::PeerStamp::default());
            assert_eq!(append_result_from_pb(&message).unwrap(), result);
        }
        assert!(append_result_from_pb(&pb::AppendResponse::default()).is_err());
    }

    #[test]
    fn votes_survive_the_wire() {
        let request = VoteRequest::<TypeConfig> {
            vote: vote(4, 2, false),
            last_log_id: Some(log_id(3, 3)),
            leadership_transfer_from: Some(vote(3, 1, true)),
        };
        let message = vote_request_to_pb(&request, pb::PeerStamp::default());
        assert_eq!(vote_request_from_pb(&message, Some(vote(3, 1, true))).unwrap(), request);
        let response =
            VoteResponse::<TypeConfig> { vote: vote(4, 2, false), vote_granted: true, last_log_id: None };
        let message = vote_response_to_pb(&response, pb::PeerStamp::default());
        assert_eq!(vote_response_from_pb(&message).unwrap(), response);
        assert!(vote_request_from_pb(&pb::VoteRequest::default(), None).is_err());
    }

    #[test]
    fn a_transfer_overrides_only_the_lease_of_the_leader_that_ordered_it() {
        let candidate = Some(vote_to_pb(&vote(4, 2, false)));
        for (leadership_transfer, own_vote, overrides) in [
            (true, vote(3, 1, true), true),
            (false, vote(3, 1, true), false),
            (true, vote(3, 1, false), false),
            (true, vote(2, 3, true), false),
            (true, vote(4, 3, true), false),
        ] {
            let message = pb::VoteRequest { vote: candidate, leadership_transfer, ..Default::default() };
            let request = vote_request_from_pb(&message, Some(own_vote)).unwrap();
            assert_eq!(request.leadership_transfer_from, overrides.then_some(own_vote), "{own_vote}");
        }
    }
}
