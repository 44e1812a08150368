//! What confirms a leader before a linearizable read.

use bson::doc;
use coffer_proto::internal::v1 as pb;
use coffer_proto::internal::v1::raft_client::RaftClient;
use coffer_proto::v1::{CountRequest, ReadConcern};
use tonic::{Code, Status};

use super::{ReplicaSet, TestMember, insert, limits, until};

/// A leader with one document, a follower, and a member that is cut off. Nobody starts an election or a round of heartbeats.
async fn quiet(set: &ReplicaSet) -> [&TestMember; 3] {
    set.members.iter().for_each(|member| member.raft().runtime_config().elect(false));
    let leader = set.leader().await;
    let follower = set.follower().await;
    leader.documents().insert(insert("rows", [doc! {}])).await.unwrap();
    set.applied_everywhere(leader.last_index()).await;
    leader.raft().runtime_config().heartbeat(false);
    let absent = set.members.iter().find(|member| ![leader.id, follower.id].contains(&member.id)).unwrap();
    absent.kill();
    [leader, follower, absent]
}

async fn count(member: &TestMember) -> Result<u64, Status> {
    let request = CountRequest {
        database: "shop".to_owned(),
        collection: "rows".to_owned(),
        read_concern: ReadConcern::Linearizable.into(),
        ..CountRequest::default()
    };
    Ok(member.documents().count(request).await?.into_inner().count)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_needs_one_followers_stored_vote_and_no_heartbeat() {
    let set = ReplicaSet::start_with_quick_elections(limits()).await;
    let [leader, follower, _] = quiet(&set).await;
    // Raft's task is held, so the follower answers no heartbeat. A shutdown of Raft would end the whole member.
    let (held, is_held) = tokio::sync::oneshot::channel();
    let (release, released) = std::sync::mpsc::channel::<()>();
    let raft = follower.raft();
    let hold = raft.external_request(move |_| {
        held.send(()).unwrap();
        tokio::task::block_in_place(|| released.recv().unwrap_err());
    });
    let read = async {
        is_held.await.unwrap();
        until("a read", || async { count(leader).await.is_ok_and(|count| count == 1) }).await;
        drop(release);
    };
    tokio::join!(hold, read).0.unwrap();
    follower.kill();
    assert_eq!(count(leader).await.unwrap_err().code(), Code::Unavailable);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_has_not_heard_of_a_later_vote_answers_no_read() {
    let set = ReplicaSet::start_with_quick_elections(limits()).await;
    let [leader, follower, candidate] = quiet(&set).await;
    assert_eq!(count(leader).await.unwrap(), 1);
    let request = pb::VoteRequest {
        vote: Some(pb::RecordVote { term: leader.term() + 1, member_id: candidate.id, committed: false }),
        last_log_id: Some(pb::RecordLogId { term: leader.term() + 1, index: leader.last_index() }),
        leadership_transfer: true,
        stamp: None,
    };
    let request = candidate.member.route(follower.id).request(request);
    assert!(RaftClient::new(follower.channel()).vote(request).await.unwrap().into_inner().granted);
    assert_eq!(count(leader).await.unwrap_err().code(), Code::Unavailable);
    set.stop().await;
}
