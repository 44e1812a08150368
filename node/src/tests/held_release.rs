//! A replica set that keeps the last release in force. `make upgrade` goes back to that release's programs.

use std::collections::BTreeMap;

use bson::doc;
use coffer_proto::v1::FinishUpgradeRequest;
use coffer_replica::{MemberState, new_founding, start_set};
use coffer_storage::Features;

use super::tenants::{eventually, insert};
use super::{ReplicaSet, limits, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_holds_the_older_release_until_the_upgrade_is_finished() {
    let previous = Features::PREVIOUS.release();
    let mut set = ReplicaSet::new(limits(), 1 << 30, false);
    previous.clone_into(&mut set.config.cluster.hold_release);
    let mut addresses = BTreeMap::new();
    for id in 1..=3 {
        addresses.insert(id, set.start_member(id).await.address.clone());
    }
    let first = &set.member(1).member;
    first.join_founding(new_founding(first.now_ms())).unwrap();
    start_set(&set.member(1).raft(), addresses).await.unwrap();
    until("the release in force", || async {
        set.members
            .iter()
            .all(|member| member.serving().engine.system().recorded_features() == Some(Features::PREVIOUS))
    })
    .await;

    // Only member 3 still holds the release, and it is down while a member without the option leads.
    set.config.cluster.hold_release.clear();
    for id in [1, 2] {
        set.kill(id);
        set.start_member(id).await;
        eventually(async || set.client().admin().transfer_leader(Some(id)).await).await;
        insert(&set.client(), "shop", vec![doc! {}]).await;
        let last = set.leader().await.last_index();
        set.applied_everywhere(last).await;
    }
    set.kill(3);
    insert(&set.client(), "shop", vec![doc! {}]).await;
    let finish = async |set: &ReplicaSet| {
        set.leader().await.admin().finish_upgrade(FinishUpgradeRequest::default()).await
    };
    let refused = finish(&set).await.unwrap_err();
    assert!(refused.message().contains("member 3 does not respond"), "{refused:?}");
    assert_eq!(set.leader().await.serving().features(), Features::PREVIOUS);

    previous.clone_into(&mut set.config.cluster.hold_release);
    set.start_member(3).await;
    assert!(finish(&set).await.unwrap().into_inner().was_held);
    assert_eq!(set.leader().await.serving().features(), Features::OWN);
    assert!(!finish(&set).await.unwrap().into_inner().was_held);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_starting_member_waits_while_a_peer_holds_an_unsupported_release() {
    let mut set = ReplicaSet::new(limits(), 1 << 30, false);
    set.elect(3).await;
    // Member 2 answers as a member of 0.4.0 that holds 0.3.0. Member 3 alone would complete a majority.
    let holder = set.member(2).serving().log.peer_memory().clone();
    holder.hold(Features::of(13));
    set.kill(1);
    let starting = set.launch(1).await.member.clone();
    until("the refusal", || async { starting.condition().reason.contains("member 2 holds release 0.3.0") })
        .await;
    assert_eq!(starting.condition().state, MemberState::Recovering);
    holder.hold(Features::OWN);
    set.member(1).until_serving().await;
    set.stop().await;
}
