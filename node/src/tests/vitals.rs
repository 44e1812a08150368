//! Leaders that step aside, and what members say when no majority confirms a leader.

use std::time::{Duration, Instant};

use bson::doc;
use coffer_proto::v1::{RaftRole, StatusRequest};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use super::{ReplicaSet, TestMember, limits, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_resume_while_the_leaders_disk_hangs_and_an_alert_names_the_disk() {
    let set = ReplicaSet::start_on_simulated_disks().await;
    let rows = set.client().database("shop").collection("rows");
    rows.insert_one(doc! {}).await.unwrap();
    let sick = set.leader().await.id;
    set.disks[&sick].hold_syncs("");
    let began = Instant::now();
    // The driver still sends this write to the sick leader.
    rows.insert_one(doc! {}).await.unwrap();
    eprintln!("the write took {:?}", began.elapsed());

    let names_the_disk = |member: &TestMember| {
        let directory = set.folder().join(sick.to_string()).display().to_string();
        let mut alerts = member.keys.alerts.open().into_iter().filter(|alert| alert.kind == "disk_slow");
        alerts.any(|alert| alert.text.contains(&format!("member {sick}")) && alert.text.contains(&directory))
    };
    let others = || set.members.iter().filter(|member| member.id != sick);
    until("the successor's alert", || async { others().any(names_the_disk) }).await;
    set.disks[&sick].release_syncs();
    until("the end of the alert", || async { !others().any(names_the_disk) }).await;
    assert_eq!(rows.count(&doc! {}, Default::default()).await.unwrap().count, 2);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_stays_and_raises_an_alert_while_all_disks_hang() {
    let set = ReplicaSet::start_on_simulated_disks().await;
    let rows = set.client().database("shop").collection("rows");
    rows.insert_one(doc! {}).await.unwrap();
    let leader = set.leader().await;
    let term = leader.term();
    set.disks.values().for_each(|disk| disk.hold_syncs(""));
    let release = async {
        let has_hung_long = |member: &TestMember| member.serving().log.disk_delay() > Duration::from_secs(6);
        until("a long wait for all disks", || async { set.members.iter().all(has_hung_long) }).await;
        until("the alert", || async { leader.has_alert("disk_slow") }).await;
        set.disks.values().for_each(|disk| disk.release_syncs());
    };
    tokio::join!(rows.insert_one(doc! {}), release).0.unwrap();
    assert_eq!(set.leader().await.term(), term);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_measures_its_disk_without_any_entry_to_write() {
    let set = ReplicaSet::start_on_simulated_disks().await;
    let follower = set.follower().await;
    let log = follower.serving().log.clone();
    set.disks[&follower.id].hold_syncs("");
    until("a measured delay", || async {
        log.probe_disk(Duration::ZERO);
        log.disk_delay() > Duration::from_millis(500)
    })
    .await;
    set.disks[&follower.id].release_syncs();
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_priority_0_leads_only_while_no_other_can() {
    let mut set = ReplicaSet::new(limits(), 1 << 30, false);
    set.config.raft.priority = 0;
    set.elect(3).await;
    let preferred = set.follower().await.id;
    set.kill(preferred);
    set.config.raft.priority = 1;
    set.start_member(preferred).await;
    until("the preferred leader", || async { set.member(preferred).serving().is_leader() }).await;
    set.kill(preferred);
    set.client().database("shop").collection("rows").insert_one(doc! {}).await.unwrap();
    set.stop().await;
}

/// The member's leader and role by its status, and its answer to gRPC's health check.
async fn shown(member: &TestMember) -> (u64, RaftRole, ServingStatus) {
    let status = member.admin().status(StatusRequest {}).await.unwrap().into_inner();
    let health = HealthClient::new(member.channel()).check(HealthCheckRequest::default()).await.unwrap();
    (status.leader_id, status.role(), health.into_inner().status())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_names_no_leader_and_is_unhealthy_until_a_majority_returns() {
    for is_leader in [true, false] {
        let mut set = ReplicaSet::start_with_quick_elections(limits()).await;
        let id = if is_leader { set.leader().await.id } else { set.follower().await.id };
        let others = Vec::from_iter((1..=3).filter(|other| *other != id));
        others.iter().for_each(|other| set.kill(*other));
        until("the truth", || async {
            let (leader, role, health) = shown(set.member(id)).await;
            leader == 0 && role != RaftRole::Leader && health == ServingStatus::NotServing
        })
        .await;
        let status = set.member(id).admin().status(StatusRequest {}).await.unwrap().into_inner();
        assert_eq!(status.help_code, "CK0063");

        set.start_member(others[0]).await;
        until("health", || async {
            let (leader, _, health) = shown(set.member(id)).await;
            leader != 0 && health == ServingStatus::Serving
        })
        .await;
        set.stop().await;
    }
}
