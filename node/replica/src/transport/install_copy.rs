//! Validates a copy that a leader has sent, and has Raft install the copy as a snapshot.

use std::time::Instant;

use coffer_proto::internal::v1::{RecordVote, SnapshotHeader};
use coffer_storage::raft::wire::{log_id_from_pb, vote_to_pb};
use coffer_storage::raft::{LogId, Raft, Snapshot, Vote};
use openraft::async_runtime::watch::WatchReceiver;
use tonic::Status;

use super::convert;

/// Has Raft install a staged copy from the leader with `vote`, and returns this member's vote. `began` is
/// the start of the transfer, for the log message.
///
/// # Errors
/// `FAILED_PRECONDITION` if the snapshot contradicts committed entries, and `UNAVAILABLE` if Raft has stopped.
pub(super) async fn install(
    raft: &Raft,
    vote: Vote,
    snapshot: Snapshot,
    began: Instant,
) -> Result<RecordVote, Status> {
    check_against_log(raft, &vote, snapshot.meta.last_log_id)?;
    let response = raft
        .install_full_snapshot(vote, snapshot)
        .await
        .map_err(|fatal| Status::unavailable(format!("Raft has stopped: {fatal}")))?;
    tracing::info!(
        peer = vote.leader_id.voted_for,
        seconds = began.elapsed().as_secs_f64(),
        "snapshot received and given to Raft"
    );
    Ok(vote_to_pb(&response.vote))
}

/// Checks that a correct leader with the id `from` can have sent this header of a copy.
///
/// # Errors
/// A description of the field that is missing or impossible.
pub(super) fn check_header(header: &SnapshotHeader, from: u64) -> Result<(), &'static str> {
    let vote = convert::required_vote("snapshot header", header.vote.as_ref())
        .map_err(|_| "the snapshot's header has no vote")?;
    if !vote.committed || vote.leader_id.voted_for != from {
        return Err("the snapshot's vote is not that of the sending leader");
    }
    let last =
        header.last_log_id.as_ref().map(log_id_from_pb).ok_or("the snapshot's header has no log id")?;
    if *last.leader_id > vote.leader_id.term {
        return Err("the snapshot's last term is after the leader's term");
    }
    let membership = header.membership.as_ref().ok_or("the snapshot's header has no membership")?;
    let membership_at = membership.log_id.as_ref().map(log_id_from_pb);
    if membership_at > Some(last) {
        return Err("the snapshot's membership is newer than its last log id");
    }
    Ok(())
}

/// Refuses a snapshot whose `last` log id openraft would treat as a violation of Raft's guarantees, and panic on. That
/// is a snapshot without a log id, one from a term after the leader's, or one that has a later term than this member's
/// committed log id but no higher index, and so would replace committed entries.
fn check_against_log(raft: &Raft, vote: &Vote, last: Option<LogId>) -> Result<(), Status> {
    let committed = raft.metrics().borrow_watched().local_committed;
    let contradicts = match (last, committed) {
        (None, _) => true,
        (Some(last), _) if *last.leader_id > vote.leader_id.term => true,
        (Some(last), Some(committed)) => last > committed && last.index <= committed.index,
        (Some(_), None) => false,
    };
    if contradicts {
        return Err(Status::failed_precondition(
            "the snapshot conflicts with entries that this member knows to be committed: its sender has a \
             different history",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::{RecordLogId, RecordStoredMembership};

    use super::*;

    fn header() -> SnapshotHeader {
        SnapshotHeader {
            format: 1,
            vote: Some(RecordVote { term: 3, member_id: 1, committed: true }),
            last_log_id: Some(RecordLogId { term: 3, index: 10 }),
            membership: Some(RecordStoredMembership {
                format: 1,
                log_id: Some(RecordLogId { term: 1, index: 0 }),
                membership: None,
            }),
            feature: 1,
            databases: 0,
        }
    }

    #[test]
    fn only_the_elected_leader_sends_snapshots_of_its_own_time() {
        assert_eq!(check_header(&header(), 1), Ok(()));
        assert!(check_header(&header(), 2).is_err());
        let changes: [fn(&mut SnapshotHeader); 6] = [
            |header| header.vote = None,
            |header| header.vote.as_mut().unwrap().committed = false,
            |header| header.last_log_id = None,
            |header| header.last_log_id.as_mut().unwrap().term = 4,
            |header| header.membership = None,
            |header| {
                let membership = header.membership.as_mut().unwrap();
                membership.log_id = Some(RecordLogId { term: 3, index: 11 });
            },
        ];
        for (number, change) in changes.into_iter().enumerate() {
            let mut header = header();
            change(&mut header);
            assert!(check_header(&header, 1).is_err(), "change {number}");
        }
    }
}
