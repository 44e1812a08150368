//! Members that are stopped together, and who takes over from whom.

use std::time::Duration;

use coffer_proto::v1::TransferLeaderRequest;
use coffer_replica::{HandOverError, Ineligible, hand_over};

use super::{ReplicaSet, TestMember, until};
use crate::announce::announce_stopping;

/// Longer than a test may run, so that one fails if it waits for it.
const LIMIT: Duration = Duration::from_secs(3600);

/// One attempt gives up soon, which a busy machine can miss.
async fn notify_until_heard(stopping: &TestMember, leader: &TestMember) {
    until("the leader knows who stops", || async {
        announce_stopping(&stopping.member, &stopping.serving().log).await;
        leader.serving().log.peer_memory().is_stopping(stopping.id)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_hands_over_to_a_member_that_stops() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let serving = leader.serving();
    let unfit = Ineligible::known(&serving.engine, &serving.log);
    let followers: Vec<_> = set.members.iter().filter(|member| member.id != leader.id).collect();
    notify_until_heard(followers[0], leader).await;
    let named = TransferLeaderRequest { to: followers[0].id };
    let refused = leader.admin().transfer_leader(named).await.unwrap_err();
    assert!(refused.message().contains("is stopping and can't become the leader"), "{refused:?}");

    // Both: there is no other member to wait for.
    notify_until_heard(followers[1], leader).await;
    let alone = hand_over(&serving.raft, None, &unfit, LIMIT).await;
    assert_eq!(alone, Err(HandOverError::AllStopping));
    drop(serving);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_stops_learns_who_stops_too() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let followers: Vec<_> = set.members.iter().filter(|member| member.id != leader.id).collect();
    // One is shutting down without having told the others yet, the other one has exited.
    followers[0].member.begin_stopping();
    followers[1].kill();
    let serving = leader.serving();
    let peers = serving.log.peer_memory();
    until("the leader knows of both", || async {
        announce_stopping(&leader.member, &serving.log).await;
        followers.iter().all(|follower| peers.is_stopping(follower.id))
    })
    .await;
    let unfit = Ineligible::known(&serving.engine, &serving.log);
    assert_eq!(hand_over(&serving.raft, None, &unfit, LIMIT).await, Err(HandOverError::AllStopping));
    drop(serving);
    set.stop().await;
}

/// Asked to stop when it was chosen already, a successor takes nothing over, and the next one does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_successor_that_is_asked_to_stop_is_replaced() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let followers: Vec<_> = set.members.iter().filter(|member| member.id != leader.id).collect();
    let serving = leader.serving();
    let unfit = Ineligible::known(&serving.engine, &serving.log);
    // It refuses, and the leader hears why only afterwards.
    followers[0].member.begin_stopping();
    let late = notify_until_heard(followers[0], leader);
    // The transfer is polled first, and chooses before the news is sent.
    let (taken, ()) = tokio::join!(biased; hand_over(&serving.raft, None, &unfit, LIMIT), late);
    assert_eq!(taken, Ok(followers[1].id));
    drop(serving);
    set.stop().await;
}
