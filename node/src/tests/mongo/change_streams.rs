//! Cursors that wait. What one MongoDB server answers is in the recorded cases.

use bson::{Document, doc};
use coffer_replica::Limits;

use super::{EXHAUST_ALLOWED, MORE_TO_COME, Wire};
use crate::tests::commands::batch;
use crate::tests::{ReplicaSet, limits, until};

fn watch(options: Document) -> Document {
    doc! { "aggregate": "rows", "pipeline": [{ "$changeStream": options }], "cursor": {}, "$db": "shop" }
}

fn more(id: i64, wait_ms: i32) -> Document {
    doc! { "getMore": id, "collection": "rows", "maxTimeMS": wait_ms, "$db": "shop" }
}

fn insert(id: i32) -> Document {
    doc! { "insert": "rows", "documents": [{ "_id": id, "pad": "x".repeat(40_000) }], "$db": "shop" }
}

fn keys(reply: &Document) -> Vec<i32> {
    batch(reply)
        .0
        .iter()
        .map(|event| event.get_document("documentKey").unwrap().get_i32("_id").unwrap())
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_stream_takes_no_read_slot_and_ends_when_it_is_killed() {
    let limits = Limits { max_concurrent_reads: 1, max_queued_reads: 0, ..limits() };
    let set = ReplicaSet::start_with(1, limits, 1 << 30).await;
    let leader = set.leader().await;
    let mut reader = Wire::open(&leader.address).await;
    let mut other = Wire::open(&leader.address).await;
    let id = batch(&reader.ok(watch(doc! {})).await).1;
    let kill = async {
        let current = doc! { "currentOp": 1, "op": "getmore", "$db": "admin" };
        while other.ok(current.clone()).await.get_array("inprog").unwrap().is_empty() {}
        other.ok(doc! { "find": "rows", "$db": "shop" }).await;
        other.ok(doc! { "killCursors": "rows", "cursors": [id], "$db": "shop" }).await;
    };
    let (killed, ()) = tokio::join!(reader.run(more(id, 600_000)), kill);
    assert_eq!(killed.get_i32("code").unwrap(), 237);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_exhaust_cursor_sends_events_unasked() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let leader = set.leader().await;
    let mut reader = Wire::open(&leader.address).await;
    let mut writer = Wire::open(&leader.address).await;
    let id = batch(&reader.ok(watch(doc! {})).await).1;
    reader.send(EXHAUST_ALLOWED, more(id, 600_000)).await.unwrap();
    for id in 0..3 {
        writer.ok(insert(id)).await;
        let (flags, reply) = reader.receive().await.unwrap();
        assert_eq!((flags, keys(&reply)), (MORE_TO_COME, vec![id]));
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_trims_events_as_the_parameter_says() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let leader = set.leader().await;
    let mut wire = Wire::open(&leader.address).await;
    let retain = |value| doc! { "setClusterParameter": { "changeStreamRetention": value }, "$db": "admin" };
    let start = wire.ok(retain(doc! { "bytes": 100_000 })).await.get_timestamp("operationTime").unwrap();
    let from_start = || watch(doc! { "startAtOperationTime": start });
    wire.ok(insert(0)).await;
    assert_eq!(keys(&wire.ok(from_start()).await), [0]);
    for id in 1..4 {
        wire.ok(insert(id)).await;
    }
    until("the trim", || async {
        Wire::open(&leader.address).await.run(from_start()).await.get_i32("code").is_ok()
    })
    .await;
    let lost = wire.run(from_start()).await;
    assert_eq!(lost.get_i32("code").unwrap(), 286);
    assert_eq!(lost.get_array("errorLabels").unwrap()[0].as_str(), Some("NonResumableChangeStreamError"));

    let id = batch(&wire.ok(watch(doc! {})).await).1;
    wire.ok(retain(doc! { "seconds": 0 })).await;
    wire.ok(insert(4)).await;
    assert_eq!(wire.run(more(id, 600_000)).await.get_i32("code").unwrap(), 286);
    assert_eq!(wire.run(watch(doc! {})).await.get_i32("code").unwrap(), 286);
    set.stop().await;
}
