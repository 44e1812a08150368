//! What a member takes from its peers, and what it does not.

use std::assert_matches;

use coffer_keyring::{ClusterId, MemberId};
use coffer_proto::internal::v1 as pb;
use coffer_proto::internal::v1::raft_client::RaftClient;
use coffer_proto::internal::v1::recall_response::Answer;
use coffer_replica::transport::{PeerAnswer, Route, ask_peer_record};
use coffer_replica::{Member, MemberIdentity};
use coffer_storage::FEATURE;
use coffer_storage::Features;
use futures::stream;
use tonic::transport::Channel;
use tonic::{Code, Request};

use super::{ReplicaSet, limits, until};

fn identity(cluster: &ClusterId, member: u64) -> MemberIdentity {
    MemberIdentity {
        cluster_id: cluster.clone(),
        member_id: MemberId(member),
        address: "127.0.0.1:1".to_owned(),
    }
}

fn raft_client(address: &str) -> RaftClient<Channel> {
    RaftClient::new(Channel::from_shared(format!("http://{address}")).unwrap().connect_lazy())
}

fn append(vote: (u64, u64, bool), entries: Vec<bytes::Bytes>) -> pb::AppendRequest {
    let (term, member_id, committed) = vote;
    pb::AppendRequest {
        vote: Some(pb::RecordVote { term, member_id, committed }),
        entries,
        ..pb::AppendRequest::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_of_another_set_or_for_another_member_are_refused_before_anything_is_read() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let member = &set.members[0];
    let mut client = raft_client(&member.address);
    let term = member.term();
    let vote = pb::VoteRequest {
        vote: Some(pb::RecordVote { term: term + 10, member_id: 9, committed: false }),
        ..pb::VoteRequest::default()
    };
    let other = ClusterId::generate();
    let refused = client.vote(Route::new(&identity(&other, 9), 1).request(vote)).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    assert!(refused.message().contains(other.as_str()), "{}", refused.message());
    let refused = client.vote(Route::new(&identity(&set.cluster, 9), 2).request(vote)).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    let refused = client.vote(Route::new(&identity(&set.cluster, 1), 1).request(vote)).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    let refused = client.vote(Request::new(vote)).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    // A vote for another member.
    let refused = client
        .vote(Route::new(&identity(&set.cluster, 8), 1).of_founding(member.member.founding()).request(vote))
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    assert_eq!(member.term(), term, "no refused call moved the term");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_append_ends_its_stream_after_the_answers_before_it() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let member = &set.members[0];
    let mut client = raft_client(&member.address);
    // A leader of an old term: it is answered, and hears of the higher vote.
    let old = append((0, 9, true), Vec::new());
    let request = Route::new(&identity(&set.cluster, 9), 1)
        .of_founding(set.members[0].member.founding())
        .request(stream::iter([old]));
    let mut answers = client.append(request).await.unwrap().into_inner();
    let answer = answers.message().await.unwrap().unwrap();
    assert_matches!(answer.result, Some(pb::append_response::Result::HigherVote(_)));
    assert!(answer.stamp.is_some_and(|stamp| stamp.incarnation == 1 && stamp.flushed.is_none()));
    assert!(answers.message().await.unwrap().is_none());

    let junk = bytes::Bytes::from_static(b"junk");
    for (broken, code) in [
        (pb::AppendRequest::default(), Code::InvalidArgument),
        (append((0, 9, true), vec![junk]), Code::InvalidArgument),
        (append((0, 9, false), Vec::new()), Code::FailedPrecondition),
        (append((0, 8, true), Vec::new()), Code::FailedPrecondition),
    ] {
        let request = Route::new(&identity(&set.cluster, 9), 1)
            .of_founding(set.members[0].member.founding())
            .request(stream::iter([broken]));
        let mut answers = client.append(request).await.unwrap().into_inner();
        assert_eq!(answers.message().await.unwrap_err().code(), code);
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_copy_is_refused_and_leaves_the_member_as_it_was() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let member = &set.members[0];
    let mut client = raft_client(&member.address);
    let generation = member.serving().keyring.generation();
    let applied = member.serving().engine.databases().applied();
    let finish = pb::CopyStep { step: Some(pb::copy_step::Step::Finish(pb::SnapshotHeader::default())) };
    for (messages, code) in [
        (Vec::new(), Code::Aborted),
        (vec![finish], Code::FailedPrecondition),
        (vec![pb::CopyStep::default()], Code::InvalidArgument),
    ] {
        let request = Route::new(&identity(&set.cluster, 9), 1)
            .of_founding(set.members[0].member.founding())
            .request(stream::iter(messages));
        let refused = client.copy(request).await.unwrap_err();
        assert_eq!(refused.code(), code, "{refused:?}");
    }
    // Installing a snapshot starts a new generation. The applied id may grow, because a leader writes its own records.
    assert_eq!(member.serving().keyring.generation(), generation);
    assert!(member.serving().engine.databases().applied() >= applied);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peers_remember_each_other_and_answer_before_they_serve() {
    let mut set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let follower = set.follower().await;
    until("the follower has heard what the leader flushed", || async {
        let answer = ask_peer_record(
            &leader.member,
            follower.id,
            &follower.address,
            std::time::Duration::from_secs(5),
        )
        .await
        .unwrap()
        .record;
        matches!(answer, Answer::Remembered(stamp) if stamp.incarnation == 1 && stamp.flushed.is_some())
    })
    .await;
    until("the leader knows what all members know", || async {
        leader.serving().features() == Features::OWN
    })
    .await;
    let stranger = Member::new(identity(&set.cluster, 77), limits());
    let limit = std::time::Duration::from_secs(5);
    let stranger = ask_peer_record(&stranger, follower.id, &follower.address, limit);
    assert_matches!(
        stranger.await.unwrap(),
        PeerAnswer { record: Answer::NeverSeen(_), feature: FEATURE, .. }
    );

    let leader = leader.member.clone();
    let address = set.start_sealed_member(8).await.address.clone();
    let answer = ask_peer_record(&leader, 8, &address, std::time::Duration::from_secs(5)).await;
    assert_matches!(answer.unwrap(), PeerAnswer { record: Answer::StillSealed(_), feature: FEATURE, .. });
    let vote = pb::VoteRequest {
        vote: Some(pb::RecordVote { term: 1, member_id: 1, committed: false }),
        ..pb::VoteRequest::default()
    };
    let route = Route::new(&identity(&set.cluster, 1), 8);
    let refused = raft_client(&address).vote(route.request(vote)).await.unwrap_err();
    assert!(refused.message().starts_with("member 1 runs a release before 0.4.0"), "{refused:?}");
    let request = route.of_founding(leader.founding()).request(vote);
    assert_eq!(raft_client(&address).vote(request).await.unwrap_err().code(), Code::Unavailable);
    set.stop().await;
}
