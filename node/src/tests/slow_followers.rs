//! Followers whose disks take long: they are alive.

use std::time::Duration;

use bson::doc;
use coffer_proto::v1::{CountRequest, ReadConcern};
use tokio::time::{Instant, timeout};

use super::{ReplicaSet, insert, until};

/// Longer than the election timeout in these tests.
const HELD: Duration = Duration::from_secs(4);

/// Much less than a sync is held up, and much more than a round of heartbeats takes on a busy machine.
const QUICK: Duration = Duration::from_secs(2);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_with_slow_disks_depose_nobody_and_hold_up_no_read() {
    let set = ReplicaSet::start_on_simulated_disks().await;
    let leader = set.leader().await;
    let id = leader.id;
    let term = leader.term();
    let mut documents = leader.documents();
    documents.insert(insert("rows", [doc! { "_id": 0 }])).await.unwrap();
    set.applied_everywhere(leader.last_index()).await;
    let followers: Vec<_> = set.disks.iter().filter(|(follower, _)| **follower != id).collect();
    for (_, disk) in &followers {
        disk.hold_syncs("/raft");
    }
    let mut writer = leader.documents();
    let write = tokio::spawn(async move { writer.insert(insert("rows", [doc! { "_id": 1 }])).await });
    until("both followers sync", || async { followers.iter().all(|(_, disk)| disk.held_syncs() > 0) }).await;

    let began = Instant::now();
    let mut reads = 0;
    while began.elapsed() < HELD {
        let count = CountRequest {
            database: "shop".to_owned(),
            collection: "rows".to_owned(),
            read_concern: ReadConcern::Linearizable.into(),
            ..CountRequest::default()
        };
        let count = timeout(QUICK, documents.count(count)).await.expect("a read waits for a disk").unwrap();
        assert_eq!(count.into_inner().count, 1, "the other write is on stable storage of one member only");
        reads += 1;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(!write.is_finished(), "it is acknowledged by a majority of disks, and by nothing else");
    for (_, disk) in &followers {
        disk.release_syncs();
    }
    write.await.unwrap().unwrap();
    assert_eq!((set.leader().await.id, leader.term()), (id, term), "after {reads} reads");
    set.stop().await;
}
