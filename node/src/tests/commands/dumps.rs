//! What `mongorestore` sends beyond inserts. `make compare` runs the real one.

use bson::{DateTime, Document, Uuid, doc};

use super::{Commands, batch, code};
use crate::tests::{ReplicaSet, limits};

const BUCKETS: &str = "system.buckets.series";

fn entry(kind: &str, collection: &str, object: Document) -> Document {
    doc! { "op": kind, "ns": format!("shop.{collection}"), "o": object }
}

fn patch(collection: &str, id: i32, diff: Document) -> Document {
    entry("u", collection, doc! { "$v": 2, "diff": diff })
        .into_iter()
        .chain(doc! { "o2": { "_id": id } })
        .collect()
}

async fn rows(server: &Commands, command: Document) -> Vec<Document> {
    batch(&server.ok(command).await).0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_oplog_keeps_uuids_and_can_be_replayed_twice() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let server = Commands::of(set.leader().await);
    let uuid = Uuid::from_bytes([7; 16]);
    let inserts = [1, 2].map(|id| entry("i", "rows", doc! { "_id": id, "$a": [1] })).to_vec();
    let index = doc! { "createIndexes": "rows", "key": { "b": 1 }, "name": "b", "storageEngine": { "wiredTiger": {} }, "collation": { "locale": "de", "version": "74.2" } };
    let entries = vec![
        doc! { "op": "c", "ns": "shop.$cmd", "ui": uuid, "o": { "create": "rows", "temp": true } },
        entry("c", "$cmd", doc! { "applyOps": inserts }),
        entry("c", "$cmd", index),
        entry("d", "rows", doc! { "_id": 2 }),
        patch("rows", 2, doc! { "i": { "b": 1 } }),
        patch("rows", 1, doc! { "i": { "b": 1 }, "s$a": { "a": true, "u1": 2 } }),
        entry("i", "system.views", doc! { "_id": "shop.view", "viewOn": "rows", "pipeline": [] }),
    ];
    let unknown = [&entries[..], &[entry("c", "$cmd", doc! { "createUser": "eve" })]].concat();
    assert_eq!(code(&server.run(doc! { "applyOps": unknown }).await.unwrap_err()), 2);
    assert_eq!(rows(&server, doc! { "listCollections": 1 }).await, []);
    let stream = server.ok(doc! { "aggregate": "rows", "pipeline": [{ "$changeStream": { "showExpandedEvents": true } }], "cursor": {} }).await;
    for _ in 0..2 {
        server.ok(doc! { "applyOps": &entries }).await;
        assert_eq!(
            rows(&server, doc! { "find": "view", "hint": "b" }).await,
            [doc! { "_id": 1, "$a": [1, 2], "b": 1 }]
        );
    }
    assert_eq!(rows(&server, doc! { "listCollections": 1, "filter": { "info.uuid": uuid } }).await.len(), 1);
    assert_eq!(
        rows(&server, doc! { "getMore": batch(&stream).1, "collection": "rows" }).await[1]["collectionUUID"],
        uuid.into()
    );
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn buckets_become_measurements_follow_their_oplog_and_go_with_their_series() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let server = Commands::of(set.leader().await);
    let at = DateTime::from_millis(60_000);
    let bucket = |id: i32| doc! { "_id": id, "control": { "version": 1 }, "meta": id, "data": { "at": { "0": at }, "_id": { "0": 0 } } };
    let insert = |buckets: &[Document]| doc! { "insert": BUCKETS, "documents": buckets, "ordered": false };
    for _ in 0..2 {
        server.ok(doc! { "create": "series", "timeseries": { "timeField": "at", "metaField": "of" } }).await;
        assert_eq!(code(&server.run(insert(&[bucket(3), doc! { "data": 1 }])).await.unwrap_err()), 2);
        for buckets in [&[bucket(1)][..], &[bucket(1), bucket(2)]] {
            assert_eq!(server.ok(insert(buckets)).await["n"], 1.into());
        }
        let append = |row: i32| {
            patch(
                BUCKETS,
                1,
                doc! { "sdata": { "sat": { "i": { row.to_string(): at } }, "s_id": { "i": { row.to_string(): row } } } },
            )
        };
        server.ok(doc! { "applyOps": [append(1), append(0), append(1), patch(BUCKETS, 1, doc! { "u": { "meta": 7 } }), entry("d", BUCKETS, doc! { "_id": 2 })] }).await;
        assert_eq!(
            rows(&server, doc! { "find": "series" }).await,
            [0, 1].map(|id| doc! { "_id": id, "at": at, "of": 7 })
        );
        let dumped = rows(&server, doc! { "find": BUCKETS, "filter": { "meta": 7 } }).await;
        assert_eq!(dumped[0]["data"], doc! { "_id": { "0": 0, "1": 1 }, "at": { "0": at, "1": at } }.into());
        assert_eq!(rows(&server, doc! { "listCollections": 1 }).await.len(), 1);
        server.ok(doc! { "drop": "series" }).await;
    }
    set.stop().await;
}
