//! What drivers see of changes in the replica set.

use std::assert_matches;

use bson::{Document, bson, doc};
use coffer_proto::v1::TransferLeaderRequest;

use super::{EXHAUST_ALLOWED, MORE_TO_COME, Wire, session};
use crate::tests::commands::batch;
use crate::tests::{ReplicaSet, limits, until};

fn counter(reply: &Document) -> i64 {
    reply.get_document("topologyVersion").unwrap().get_i64("counter").unwrap()
}

fn insert(number: i64) -> Document {
    doc! { "insert": "rows", "documents": [{}], "lsid": session(1), "txnNumber": number }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_handover_takes_one_retry_and_is_streamed() {
    let set = ReplicaSet::start().await;
    let old = set.leader().await;
    let new = set.follower().await;
    let mut monitor = Wire::open(&old.address).await;
    let mut wire = Wire::open(&old.address).await;
    wire.ok(insert(1)).await;
    let (_, cursor) = batch(&wire.ok(doc! { "find": "rows", "batchSize": 0 }).await);
    let before = monitor.ok(doc! { "hello": 1 }).await;
    let stream =
        doc! { "hello": 1, "topologyVersion": before.get("topologyVersion"), "maxAwaitTimeMS": 60_000 };
    monitor.send(EXHAUST_ALLOWED, stream).await.unwrap();

    let mut number = 2;
    let write_until_refused = async {
        loop {
            let reply = wire.run(insert(number)).await;
            if reply.contains_key("code") {
                return reply;
            }
            number += 1;
        }
    };
    let mut admin = old.admin();
    let (refused, moved) =
        tokio::join!(write_until_refused, admin.transfer_leader(TransferLeaderRequest { to: new.id }));
    moved.unwrap();
    assert!(counter(&refused) > counter(&before), "{refused}");
    assert_eq!(refused.get_array("errorLabels").unwrap()[0], bson!("RetryableWriteError"));
    loop {
        let (flags, hello) = monitor.receive().await.unwrap();
        assert!(flags == MORE_TO_COME && !hello.get_bool("isWritablePrimary").unwrap(), "{hello}");
        if hello.get_str("primary").ok() == Some(&new.address) {
            break;
        }
    }
    assert_eq!(batch(&wire.ok(doc! { "getMore": cursor, "collection": "rows" }).await).0.len(), 1);

    let mut wire = Wire::open(&new.address).await;
    wire.ok(insert(number)).await;
    assert_eq!(i64::from(wire.ok(doc! { "count": "rows" }).await.get_i32("n").unwrap()), number);
    let after = wire.ok(doc! { "hello": 1 }).await;
    assert!(after.get_object_id("electionId").unwrap() > before.get_object_id("electionId").unwrap());
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_majority_stops_being_primary_and_ends_its_writes() {
    let mut set = ReplicaSet::start_with_quick_elections(limits()).await;
    let leader = set.leader().await.id;
    let mut wire = Wire::open(&set.member(leader).address).await;
    wire.ok(insert(1)).await;
    for id in (1..=3).filter(|id| *id != leader) {
        set.kill(id);
    }
    assert_matches!(wire.code(insert(2)).await, 11602 | 10107);
    let hello = wire.ok(doc! { "hello": 1 }).await;
    assert!(hello.get_bool("secondary").unwrap() && !hello.contains_key("primary"), "{hello}");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_serve_reads_that_prefer_them_once_they_have_the_sessions_writes() {
    let set = ReplicaSet::start_without_key_work(3, limits()).await;
    let address = &set.follower().await.address;
    let mut leader = Wire::open(&set.leader().await.address).await;
    let mut follower = Wire::open(address).await;
    let time = leader.ok(insert(1)).await.get_timestamp("operationTime").unwrap();
    assert_eq!(follower.code(doc! { "count": "rows" }).await, 13435);
    assert_eq!(follower.code(doc! { "count": "rows", "readConcern": { "level": "local" } }).await, 13435);
    let next = bson::Timestamp { increment: time.increment + 1, ..time };
    let count = |limit: i32| {
        doc! {
            "count": "rows", "$readPreference": { "mode": "secondary" }, "readConcern": { "afterClusterTime": next },
            "maxTimeMS": limit,
        }
    };
    assert_eq!(follower.code(count(20)).await, 50);
    follower.send(0, count(0)).await.unwrap();
    leader.ok(insert(2)).await;
    assert_eq!(follower.receive().await.unwrap().1.get_i32("n").unwrap(), 2);

    let written = bson::DateTime::now();
    until("the follower reports that it is current", || async {
        let hello = Wire::open(address).await.ok(doc! { "hello": 1 }).await;
        *hello.get_document("lastWrite").unwrap().get_datetime("lastWriteDate").unwrap() > written
    })
    .await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_is_complete_at_the_time_of_its_reply() {
    let set = ReplicaSet::start_with_multi_region_key().await;
    let mut wire = Wire::open(&set.leader().await.address).await;
    // More than one step of a build.
    wire.ok(doc! { "insert": "rows", "documents": vec![doc! { "n": 1 }; 10_000] }).await;
    let built =
        wire.ok(doc! { "createIndexes": "rows", "indexes": [{ "key": { "n": 1 }, "name": "n" }] }).await;
    let then = doc! { "level": "snapshot", "atClusterTime": built.get_timestamp("operationTime").unwrap() };
    let last = wire.ok(doc! { "find": "rows", "hint": "n", "skip": 9999, "readConcern": then }).await;
    assert_eq!(batch(&last).0.len(), 1);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_that_has_seen_its_database_dropped_has_no_earlier_time() {
    const STATEMENTS: usize = 5000;
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let address = &set.leader().await.address;
    let mut writer = Wire::open(address).await;
    let mut dropper = Wire::open(address).await;
    writer.ok(insert(1)).await;
    // Each takes an entry, so the drop comes between two of them.
    let statement = doc! { "q": {}, "u": { "$inc": { "n": 1 } }, "multi": true };
    writer.send(0, doc! { "update": "rows", "updates": vec![statement; STATEMENTS] }).await.unwrap();
    until("the batch has begun", || async {
        let changed = doc! { "count": "rows", "query": { "n": { "$gt": 0 } } };
        Wire::open(address).await.ok(changed).await.get_i32("n").unwrap() == 1
    })
    .await;
    let dropped = dropper.ok(doc! { "dropDatabase": 1 }).await;
    let updated = writer.receive().await.unwrap().1;
    assert!(
        (updated.get_i32("n").unwrap() as usize) < STATEMENTS && !updated.contains_key("writeErrors"),
        "{updated}"
    );
    let [dropped, updated] = [dropped, updated].map(|reply| reply.get_timestamp("operationTime").unwrap());
    assert!(updated >= dropped, "{updated} is before {dropped}");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_outside_the_set_offers_nothing() {
    let mut set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let mut wire = Wire::open(&set.start_member(2).await.address).await;
    let hello = wire.ok(doc! { "isMaster": 1, "compression": ["lz4", "zstd"], "somethingNew": 1 }).await;
    assert!(hello.get_bool("isreplicaset").unwrap() && !hello.contains_key("setName"), "{hello}");
    assert_eq!(hello.get("compression"), Some(&bson!(["zstd"])));
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_member_is_primary() {
    let set = ReplicaSet::start_with(1, crate::tests::limits(), 1 << 30).await;
    let mut wire = Wire::open(&set.leader().await.address).await;
    wire.ok(doc! { "insert": "rows", "documents": [{}] }).await;
    assert!(wire.ok(doc! { "hello": 1 }).await.get_bool("isWritablePrimary").unwrap());
    set.stop().await;
}
