//! Members whose addresses change.

use std::collections::HashMap;

use bson::doc;
use coffer_proto::message;
use coffer_proto::v1::SetMemberAddressesRequest;
use coffer_replica::Concern;

use super::tenants::{count, eventually, insert};
use super::{ReplicaSet, limits, until};

/// Has the leader store the address of one member.
async fn set_address(set: &ReplicaSet, id: u64, address: &str) -> Result<(), tonic::Status> {
    let addresses = HashMap::from([(id, address.to_owned())]);
    set.leader()
        .await
        .admin()
        .set_member_addresses(message!(SetMemberAddressesRequest { addresses }))
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_moves_while_the_others_serve() {
    let mut set = ReplicaSet::start().await;
    let id = set.follower().await.id;
    set.kill(id);
    let address = set.give_new_address(id);
    let early = set_address(&set, id, &address).await.unwrap_err();
    assert!(early.message().contains("does not respond"), "{early:?}");
    let leader_address = set.leader().await.address.clone();
    let taken = set_address(&set, id, &leader_address).await.unwrap_err();
    assert!(taken.message().contains("two members"), "{taken:?}");

    set.start_member(id).await;
    until("the member's concern", || async { set.member(id).member.has_concern(Concern::Address) }).await;
    insert(&set.client(), "shop", vec![doc! {}]).await;
    set_address(&set, id, &address).await.unwrap();
    let last = set.leader().await.last_index();
    set.applied_everywhere(last).await;
    until("the end of the concern", || async { !set.member(id).member.has_concern(Concern::Address) }).await;
    eventually(async || set.client().admin().transfer_leader(Some(id)).await).await;
    assert_eq!(count(&set.client(), "shop").await.unwrap(), 1);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_move_at_once() {
    let mut set = ReplicaSet::start_with_quick_elections(limits()).await;
    insert(&set.client(), "shop", vec![doc! {}]).await;
    for id in 1..=3 {
        set.kill(id);
        set.give_new_address(id);
    }
    set.config.cluster.moved = true;
    for id in 1..=3 {
        set.launch(id).await;
    }
    until("the advice to remove the option", || async {
        set.members
            .iter()
            .all(|member| member.member.warnings().iter().any(|text| text.contains("cluster.moved")))
    })
    .await;
    // Each member must have applied the addresses, and stored them with its log.
    insert(&set.client(), "shop", vec![doc! {}]).await;
    let last = set.leader().await.last_index();
    set.applied_everywhere(last).await;

    set.config.cluster.moved = false;
    (1..=3).for_each(|id| set.kill(id));
    for id in 1..=3 {
        set.launch(id).await;
    }
    assert_eq!(eventually(async || count(&set.client(), "shop").await).await, 2);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_was_down_during_a_move_finds_its_peers_at_their_configured_addresses() {
    let mut set = ReplicaSet::start_with_quick_elections(limits()).await;
    insert(&set.client(), "shop", vec![doc! {}]).await;
    set.applied_everywhere(set.leader().await.last_index()).await;
    let old_members = set.config.cluster.members.clone();
    (1..=3).for_each(|id| set.kill(id));
    let new_addresses = [1, 2].map(|id| set.give_new_address(id));
    let new_members = std::mem::replace(&mut set.config.cluster.members, old_members.clone());

    // With the old addresses in its configuration too, the member can only say what it waits for.
    let waiting = set.launch(3).await;
    until("the advice", || async {
        let reason = waiting.member.condition().reason;
        reason.contains(&format!("member 1 at {}", old_members[0].address))
            && reason.contains("cluster.members")
    })
    .await;
    set.kill(3);

    set.config.cluster.members = new_members;
    set.config.cluster.moved = true;
    for id in 1..=2 {
        set.launch(id).await;
    }
    let knows_new_addresses = |id| {
        let stored = set.member(id).member.log().and_then(|log| log.known_membership());
        stored.is_some_and(|stored| {
            (1..).zip(&new_addresses).all(|(id, new)| stored.membership().get_node(&id).unwrap().addr == *new)
        })
    };
    until("the stored addresses", || async { (1..=2).all(knows_new_addresses) }).await;

    set.config.cluster.moved = false;
    let late = set.start_member(3).await;
    until("the new addresses in the log", || async { late.member.peers().values().eq(&new_addresses) }).await;
    set.stop().await;
}
