//! What commands read: count, distinct, aggregate, explain, statistics, validate.

use bson::{Document, doc};
use coffer_proto::v1::AggregateRequest;
use coffer_replica::Limits;

use super::{Commands, ReplicaSet, SHOP, batch, bson, code, document, limits, until};
use crate::tests::batches;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documents_are_counted_grouped_explained_and_measured() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let leader = set.leader().await;
    let commands = Commands::of(leader);
    let rows: Vec<Document> =
        (0..30).map(|id| doc! { "_id": id, "n": id % 3, "tags": ["x", id % 2] }).collect();
    commands.ok(doc! { "insert": "rows", "documents": rows }).await;
    commands.ok(doc! { "createIndexes": "rows", "indexes": [{ "key": { "n": 1 }, "name": "n_1" }] }).await;

    assert_eq!(commands.ok(doc! { "count": "rows", "query": { "n": 1 } }).await, doc! { "n": 10 });
    let limited = doc! { "count": "rows", "query": { "n": 1 }, "skip": 3, "limit": -5, "hint": "n_1" };
    assert_eq!(commands.ok(limited).await, doc! { "n": 5 });
    let distinct = doc! { "distinct": "rows", "key": "tags", "query": { "_id": { "$lt": 1 } } };
    assert_eq!(commands.ok(distinct).await, doc! { "values": [0, "x"] }, "sorted");
    let by_variable = doc! {
        "find": "rows", "filter": { "$expr": { "$eq": ["$_id", "$$wanted"] } }, "let": { "wanted": { "$add": [3, 4] } },
    };
    assert_eq!(batch(&commands.ok(by_variable).await).0[0].get_i32("_id").unwrap(), 7);

    let stages =
        vec![doc! { "$group": { "_id": "$n", "sum": { "$sum": "$_id" } } }, doc! { "$sort": { "_id": 1 } }];
    let grouped =
        [doc! { "_id": 0, "sum": 135 }, doc! { "_id": 1, "sum": 145 }, doc! { "_id": 2, "sum": 155 }];
    let aggregate = doc! { "aggregate": "rows", "pipeline": stages.clone(), "cursor": { "batchSize": 2 } };
    let (first, id) = batch(&commands.ok(aggregate).await);
    let (rest, end) = batch(&commands.ok(doc! { "getMore": id, "collection": "rows" }).await);
    assert_eq!(([first, rest].concat(), end), (grouped.to_vec(), 0));
    let request = AggregateRequest {
        database: SHOP.to_owned(),
        collection: "rows".to_owned(),
        pipeline: stages.into_iter().map(bson).collect(),
        batch_size: 2,
        ..AggregateRequest::default()
    };
    let streamed = batches(leader.documents().aggregate(request).await.unwrap().into_inner()).await.unwrap();
    let streamed: Vec<Document> =
        streamed.iter().flat_map(|batch| batch.documents.iter().map(document)).collect();
    assert_eq!(streamed, grouped);
    // These need no collection, and not even a database.
    let given = doc! { "aggregate": 1, "pipeline": [{ "$documents": [{ "a": 1 }] }], "cursor": {} };
    assert_eq!(batch(&commands.ok(given).await).0, [doc! { "a": 1 }]);

    let explained = commands.ok(doc! { "explain": { "find": "rows", "filter": { "n": 1 } } }).await;
    let shown = explained.to_string();
    assert!(shown.contains("IXSCAN") && shown.contains("\"nReturned\": 10"), "{shown}");
    let update = doc! { "update": "rows", "updates": [{ "q": { "n": 1 }, "u": { "$set": { "m": 1 } }, "multi": true }] };
    commands.ok(doc! { "explain": update }).await;
    assert_eq!(
        commands.ok(doc! { "count": "rows", "query": { "m": 1 } }).await,
        doc! { "n": 0 },
        "nothing is written"
    );

    let stats = commands.ok(doc! { "collStats": "rows" }).await;
    assert_eq!((stats.get_i32("count").unwrap(), stats.get_i32("nindexes").unwrap()), (30, 2));
    let stats = commands.ok(doc! { "dbStats": 1 }).await;
    assert_eq!((stats.get_i32("objects").unwrap(), stats.get_i32("indexes").unwrap()), (30, 2));
    let report = commands.ok(doc! { "validate": "rows" }).await;
    assert!(report.get_bool("valid").unwrap(), "{report}");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_explained_write_ends_with_its_time() {
    let limits = Limits { max_concurrent_reads: 1, ..limits() };
    let set = ReplicaSet::start_with(1, limits, 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    let rows: Vec<Document> = (0..5000).map(|id| doc! { "_id": id }).collect();
    commands.ok(doc! { "insert": "rows", "documents": rows }).await;
    // Each document takes long enough for all of them to take minutes.
    let numbers =
        doc! { "$map": { "input": { "$range": [0, 200_000] }, "in": { "$multiply": ["$$this", "$_id"] } } };
    let slow = doc! { "$expr": { "$lt": [{ "$sum": numbers }, 0] } };
    let update = doc! { "q": slow.clone(), "u": { "$set": { "x": 1 } }, "multi": true };
    for command in [
        doc! { "update": "rows", "updates": [update] },
        doc! { "delete": "rows", "deletes": [{ "q": slow.clone(), "limit": 0 }] },
        doc! { "findAndModify": "rows", "query": slow, "sort": { "x": 1 }, "remove": true },
    ] {
        let explain = doc! { "explain": command, "verbosity": "executionStats", "maxTimeMS": 100 };
        assert_eq!(code(&commands.run(explain).await.unwrap_err()), 50);
        // What runs is what is counted.
        until("the only place for reads is free", || async {
            commands.run(doc! { "count": "rows", "maxTimeMS": 500 }).await.is_ok()
        })
        .await;
    }
    set.stop().await;
}
