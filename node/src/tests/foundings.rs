//! Members that start on empty directories, beside a replica set that has data.

use std::assert_matches;
use std::fs;

use bson::doc;
use coffer_replica::MemberState;
use tonic::Request;

use super::tenants::{count, eventually, insert};
use super::{ReplicaSet, limits, until};
use crate::boot::{BootError, check_may_be_empty};
use crate::exit::Exit;

/// Kills a member, and sets its directory aside as an unmounted volume would be.
fn unmount(set: &mut ReplicaSet, id: u64) {
    set.kill(id);
    fs::rename(set.data_dir(id), set.data_dir(id).with_extension("volume")).unwrap();
}

/// Kills a member, and gives it the directory back that [`unmount`] has set aside.
fn mount(set: &mut ReplicaSet, id: u64) {
    set.kill(id);
    fs::remove_dir_all(set.data_dir(id)).unwrap();
    fs::rename(set.data_dir(id).with_extension("volume"), set.data_dir(id)).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_founding_stops_when_the_volumes_come_back_in_turn() {
    let mut set = ReplicaSet::start().await;
    let application = set.client();
    insert(&application, "shop", vec![doc! {}]).await;
    let real = set.leader().await.member.founding().unwrap();
    (1..=3).for_each(|id| unmount(&mut set, id));
    set.elect(3).await;
    assert!(real.prevails_over(&set.leader().await.member.founding().unwrap()));
    for member in &set.members {
        let mut request = Request::new(super::insert("c", [doc! {}]));
        real.add_to(request.metadata_mut());
        let refused = member.documents().insert(request).await.unwrap_err();
        assert!(refused.message().contains("another replica set with the same id"), "{refused:?}");
    }
    // The empty replica set gets a longer log and later votes than the real one.
    for _ in 0..3 {
        eventually(async || set.client().admin().transfer_leader(None).await).await;
        insert(&set.client(), "shop", vec![doc! {}, doc! {}]).await;
    }

    mount(&mut set, 1);
    set.launch(1).await;
    for id in [2, 3] {
        assert_eq!(set.member(id).until_ended().await, Exit::Foreign);
        assert!(set.member(id).member.expelled().await.to_string().contains("mount its volume"));
    }
    assert_eq!(
        set.member(1).member.state(),
        MemberState::Recovering,
        "the real member waits for its own peers"
    );

    // A supervisor starts a member of the empty replica set again.
    set.kill(2);
    assert_eq!(set.launch(2).await.until_ended().await, Exit::Foreign);
    for id in [2, 3] {
        mount(&mut set, id);
        set.start_member(id).await;
    }
    assert_eq!(eventually(async || count(&application, "shop").await).await, 1);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_member_of_a_grown_set_does_not_lead_a_second_set() {
    let mut set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let client = set.client();
    insert(&client, "shop", vec![doc! {}]).await;
    for id in [2, 3] {
        let address = set.start_member(id).await.address.clone();
        client.admin().add_member(id, &address).await.unwrap();
        eventually(async || client.admin().promote_member(id).await).await;
    }
    let last = set.leader().await.last_index();
    set.applied_everywhere(last).await;

    unmount(&mut set, 1);
    let exit = set.launch(1).await.until_ended().await;
    // A call of the real replica set can arrive before the member has founded its own.
    assert_matches!(exit, Exit::Foreign | Exit::RolledBack);
    assert_eq!(eventually(async || count(&set.client(), "shop").await).await, 1);
    mount(&mut set, 1);
    set.start_member(1).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_emptied_members_give_no_majority_to_the_member_that_remembers_them() {
    let mut set = ReplicaSet::start().await;
    eventually(async || set.client().admin().transfer_leader(Some(1)).await).await;
    insert(&set.client(), "shop", vec![doc! {}]).await;
    let last = set.leader().await.last_index();
    set.applied_everywhere(last).await;
    until("the stamps of both followers", || async {
        let log = set.member(1).serving().log.clone();
        [2, 3].into_iter().all(|id| log.peer_memory().stamp_of(id).is_some_and(|stamp| stamp.vote.is_some()))
    })
    .await;
    set.kill(1);
    for id in [2, 3] {
        unmount(&mut set, id);
    }
    // The two pass each other's rollback check.
    set.launch(2).await;
    set.start_member(3).await;
    set.member(2).until_serving().await;

    set.start_member(1).await;
    for id in [2, 3] {
        assert_eq!(set.member(id).until_ended().await, Exit::RolledBack);
    }
    for id in [2, 3] {
        mount(&mut set, id);
        set.start_member(id).await;
    }
    assert_eq!(eventually(async || count(&set.client(), "shop").await).await, 1);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_founding_is_forbidden_by_a_marker_or_an_option() {
    let mut set = ReplicaSet::new(limits(), 1 << 30, false);
    let markers = set.folder().join("markers");
    set.config.cluster.marker_dir.clone_from(&markers);
    set.elect(1).await;
    until("the marker", || async { markers.join(format!("{}-1", set.cluster)).exists() }).await;

    let is_refused = |member_id, marker_dir: &std::path::Path, may_found| {
        let mut config = set.config.clone();
        config.cluster.member_id = member_id;
        config.cluster.marker_dir = marker_dir.to_owned();
        config.cluster.may_found = may_found;
        matches!(check_may_be_empty(&config), Err(BootError::Empty { .. }))
    };
    assert!(is_refused(1, &markers, true) && is_refused(1, "".as_ref(), false));
    assert!(!is_refused(1, "".as_ref(), true), "released configurations found a replica set");
    assert!(!is_refused(4, &markers, false), "a new member joins with an empty directory");

    // Neither keeps a member with data from starting.
    set.kill(1);
    set.config.cluster.may_found = false;
    set.start_member(1).await;
    set.stop().await;
}
