//! Members come and go.

use std::collections::{BTreeMap, BTreeSet};

use bson::doc;
use coffer_proto::v1::{
    AddMemberRequest, KeysRequest, PromoteMemberRequest, RemoveMemberRequest, StateHashRequest,
    TransferLeaderRequest, WatchRequest,
};
use coffer_proto::wire::{error_metadata, reason as reasons};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{BasicNode, EntryPayload, Membership};
use tonic::Code;

use super::watch::watch;
use super::{ReplicaSet, insert, reason, until};
use crate::exit::Exit;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_added_promoted_and_removed() {
    let mut set = ReplicaSet::start().await;
    set.leader().await.documents().insert(insert("rows", [doc! { "_id": 1 }])).await.unwrap();
    let address = set.start_member(4).await.address.clone();
    let leader = set.leader().await;
    let mut admin = leader.admin();

    let refused = admin.add_member(AddMemberRequest { id: 2, address: address.clone() }).await.unwrap_err();
    assert_eq!(
        (refused.code(), reason(&refused).0.as_str()),
        (Code::FailedPrecondition, reasons::MEMBERSHIP)
    );
    // Another member answers at that address.
    let refused = admin.add_member(AddMemberRequest { id: 5, address: address.clone() }).await.unwrap_err();
    assert!(refused.message().contains("member 4"), "{}", refused.message());

    let added = admin.add_member(AddMemberRequest { id: 4, address }).await.unwrap().into_inner();
    assert_eq!(
        added.members.iter().map(|member| (member.id, member.voter)).collect::<Vec<_>>(),
        [(1, true), (2, true), (3, true), (4, false)]
    );
    let promoted = admin.promote_member(PromoteMemberRequest { id: 4 }).await.unwrap().into_inner();
    assert!(promoted.members.iter().all(|member| member.voter));

    let index = leader.last_index();
    set.applied_everywhere(index).await;
    let hash = StateHashRequest { database: "shop".to_owned(), at_least_index: index, ..Default::default() };
    let expected = admin.state_hash(hash.clone()).await.unwrap().into_inner();
    assert_eq!(expected.collections[0].documents, 1);
    let fourth = set.member(4).admin().state_hash(hash).await.unwrap().into_inner();
    assert_eq!(
        (fourth.database_index, &fourth.collections),
        (expected.database_index, &expected.collections)
    );
    let keys = set.member(4).admin().keys(KeysRequest {}).await.unwrap().into_inner();
    assert!(keys.encryption_enabled);
    for level in ["cmk", "master", "raft", "database"] {
        assert!(keys.keys.iter().any(|key| key.level == level && key.current), "{level}");
    }
    assert!(keys.keys.iter().any(|key| key.name == "shop"));

    let request = WatchRequest { database: "shop".to_owned(), ..WatchRequest::default() };
    let mut stream = watch(set.member(4), request).await.unwrap();
    let removed = admin.remove_member(RemoveMemberRequest { id: 4 }).await.unwrap().into_inner();
    assert_eq!(removed.members.len(), 3);
    let gone = set.member(4).address.clone();
    let refused = admin.add_member(AddMemberRequest { id: 4, address: gone }).await.unwrap_err();
    assert!(refused.message().contains("can't be reused"), "{}", refused.message());
    assert_eq!(set.member(4).until_ended().await, Exit::Foreign);
    let end = loop {
        if let Err(status) = stream.message().await.transpose().expect("the stream ends with an error") {
            break status;
        }
    };
    assert_eq!(end.code(), Code::Unavailable, "{end:?}");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_down_at_its_removal_does_not_start() {
    let mut set = ReplicaSet::start().await;
    let id = set.follower().await.id;
    set.kill(id);
    set.client().admin().remove_member(id).await.unwrap();
    let removed = set.launch(id).await;
    assert_eq!(removed.until_ended().await, Exit::Foreign);
    assert_eq!(
        removed.member.incarnation(),
        0,
        "the boot has ended before Raft and the databases were opened"
    );
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_is_removed_hands_over_first() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let request = RemoveMemberRequest { id: leader.id };
    let elsewhere = leader.admin().remove_member(request).await.unwrap_err();
    let (reason_, metadata) = reason(&elsewhere);
    assert_eq!(reason_, reasons::NOT_LEADER);
    let next = set.leader().await;
    assert_ne!(next.id, leader.id);
    assert_eq!(metadata[error_metadata::LEADER], next.address);
    let removed = next.admin().remove_member(request).await.unwrap().into_inner();
    assert_eq!(removed.members.len(), 2);
    next.documents().insert(insert("rows", [doc! { "_id": 1 }])).await.unwrap();
    assert_eq!(leader.until_ended().await, Exit::Foreign);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_voter_stays() {
    let set = ReplicaSet::start_with(1, crate::tests::limits(), 1 << 30).await;
    let only = set.leader().await;
    let refused = only.admin().remove_member(RemoveMemberRequest { id: 1 }).await.unwrap_err();
    assert!(refused.message().contains("last voter"), "{}", refused.message());
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_that_leaves_no_majority_is_refused() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let others: Vec<u64> = set.members.iter().map(|member| member.id).filter(|id| *id != leader.id).collect();
    // Its last heartbeat is recent when it fails.
    until("the member answers", || async {
        let metrics = leader.serving().raft.metrics().borrow_watched().clone();
        metrics.heartbeat.is_some_and(|heard| heard[&others[0]].is_some())
    })
    .await;
    set.member(others[0]).kill();
    let refused = leader.admin().remove_member(RemoveMemberRequest { id: others[1] }).await.unwrap_err();
    assert!(refused.message().contains("no majority"), "{refused}");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_completes_the_joint_membership_that_it_finds() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let successor = set.follower().await;
    // What a leader of release 0.3.0 leaves if it dies half-way through removing the third member.
    let voters = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([leader.id, successor.id])];
    let nodes = set.members.iter().map(|member| (member.id, BasicNode::new(&member.address)));
    let joint = Membership::new(voters.clone(), BTreeMap::from_iter(nodes)).unwrap();
    leader.raft().append_membership(joint, EntryPayload::Blank, []).await.unwrap();
    leader.admin().transfer_leader(TransferLeaderRequest { to: successor.id }).await.unwrap();
    until("the new voters alone", || async {
        successor.serving().with_view(|view| {
            view.membership().get_joint_config()[..] == voters[1..] && view.membership().nodes().count() == 2
        })
    })
    .await;
    let third = set.members.iter().find(|member| !voters[1].contains(&member.id)).unwrap();
    assert_eq!(third.until_ended().await, Exit::Foreign);
    set.stop().await;
}
