//! The profiler and the shapes of queries. Entries and codes are those of MongoDB 8.3.

use bson::{Document, bson as value, doc};
use coffer_proto::v1::monitoring_client::MonitoringClient;
use coffer_proto::v1::{CountRequest, QueriesRequest};

use super::{Commands, ReplicaSet, SHOP, batch, bson, code};

const PROFILE: &str = "system.profile";

fn rows(count: i32) -> Document {
    doc! { "insert": "rows", "documents": Vec::from_iter((0..count).map(|n| doc! { "_id": n, "a": n, "b": n % 2 })) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_says_what_its_operation_examined() {
    let set = ReplicaSet::start().await;
    let commands = Commands::of(set.leader().await);
    assert_eq!(commands.ok(doc! { "profile": 2 }).await, doc! { "was": 0, "slowms": 100, "sampleRate": 1.0 });
    let update = doc! { "q": { "a": 1 }, "u": { "$set": { "c": 1 } } };
    for (command, wanted) in [
        (
            rows(20_000),
            doc! { "op": "insert", "ns": "shop.rows", "ninserted": 20_000, "command.documents": { "$exists": false } },
        ),
        (
            doc! { "find": "rows", "filter": { "a": { "$lt": 3 } }, "sort": { "a": 1 }, "comment": "hi" },
            doc! { "op": "query", "command.comment": "hi", "planSummary": "COLLSCAN", "docsExamined": 20_000, "nreturned": 3, "hasSortStage": true },
        ),
        (
            doc! { "delete": "rows", "deletes": [{ "q": { "a": 19_999 }, "limit": 1 }] },
            doc! { "op": "remove", "ndeleted": 1, "planSummary": "COLLSCAN", "docsExamined": { "$gte": 20_000, "$lt": 25_000 } },
        ),
        (
            doc! { "createIndexes": "rows", "indexes": [{ "key": { "a": 1 } }] },
            doc! { "op": "command", "command.createIndexes": "rows" },
        ),
        (
            doc! { "update": "rows", "updates": [&update] },
            doc! { "op": "update", "command": &update, "planSummary": "IXSCAN { a: 1 }", "keysExamined": 1, "docsExamined": 1, "nMatched": 1, "nModified": 1 },
        ),
        (doc! { "find": "rows", "filter": { "_id": 1 } }, doc! { "docsExamined": 1, "nreturned": 1 }),
        (
            doc! { "find": "rows", "filter": { "$x": 1 } },
            doc! { "ok": 0, "errCode": 2, "errName": "BadValue" },
        ),
    ] {
        drop(commands.run(command).await);
        let last =
            batch(&commands.ok(doc! { "find": PROFILE, "sort": { "$natural": -1 }, "limit": 1 }).await)
                .0
                .remove(0);
        assert!(
            coffer_document::Filter::parse(&wanted).unwrap().matches(&last).unwrap(),
            "{last}\nlacks {wanted}"
        );
    }
    let found = commands.ok(doc! { "distinct": PROFILE, "key": "op", "query": { "ndeleted": 1 } }).await;
    assert_eq!(found.get("values"), Some(&value!(["remove"])));
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_profile_is_capped_follows_its_settings_and_goes_with_its_database() {
    let set = ReplicaSet::start().await;
    let commands = Commands::of(set.leader().await);
    commands.ok(rows(1)).await;
    for (settings, entries) in [
        (doc! { "profile": 2 }, 5..20),
        (doc! { "profile": 1, "slowms": 600_000 }, 0..1),
        (doc! { "profile": 1, "slowms": -1, "sampleRate": 0 }, 0..1),
        (doc! { "profile": 1, "filter": { "command.comment": { "$lt": 2 } } }, 2..3),
    ] {
        for command in [
            doc! { "profile": 0 },
            doc! { "drop": PROFILE },
            doc! { "create": PROFILE, "capped": true, "size": 4096 },
            settings.clone(),
        ] {
            commands.ok(command).await;
        }
        for comment in 0..40 {
            commands.ok(doc! { "find": "rows", "comment": comment }).await;
        }
        let count = commands.ok(doc! { "count": PROFILE }).await.get_i32("n").unwrap();
        assert!(entries.contains(&count), "{settings}: {count}");
    }
    for (command, wanted) in [
        (doc! { "drop": PROFILE }, 20),
        (doc! { "insert": PROFILE, "documents": [{}] }, 73),
        (doc! { "profile": 1, "sampleRate": 2 }, 2),
    ] {
        assert_eq!(code(&commands.run(command).await.unwrap_err()), wanted);
    }
    assert_eq!(
        batch(&commands.ok(doc! { "listCollections": 1, "filter": { "name": PROFILE } }).await).0.len(),
        1
    );
    commands.ok(doc! { "dropDatabase": 1 }).await;
    assert_eq!(commands.ok(doc! { "count": PROFILE }).await, doc! { "n": 0 });
    assert_eq!(commands.ok(doc! { "profile": -1 }).await.get_i32("was").unwrap(), 0);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shapes_add_up_calls_of_both_protocols_and_name_only_indexes_that_help() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let commands = Commands::of(leader);
    let shape = async |command: &str| {
        let listed =
            MonitoringClient::new(leader.channel()).queries(QueriesRequest::default()).await.unwrap();
        let shape = listed.into_inner().shapes.into_iter().find(|shape| shape.command == command)?;
        Some((shape.calls, shape.documents_examined, shape.returned, shape.suggested_indexes.concat()))
    };
    commands.ok(rows(3000)).await;
    commands.ok(doc! { "count": "rows", "query": { "a": 1 } }).await;
    let typed = CountRequest {
        database: SHOP.into(),
        collection: "rows".into(),
        filter: bson(doc! { "a": 2 }),
        ..Default::default()
    };
    leader.documents().count(typed).await.unwrap();
    assert_eq!(shape("count").await, Some((2, 6000, 2, r#"{"a": 1}"#.to_owned())));

    let (_, cursor) = batch(&commands.ok(doc! { "find": "rows", "filter": { "b": 1 } }).await);
    commands.ok(doc! { "getMore": cursor, "collection": "rows" }).await;
    assert_eq!(shape("find").await, Some((1, 3000, 1500, String::new())));
    commands.ok(doc! { "aggregate": "rows", "pipeline": [{ "$match": { "b": 1 } }, { "$count": "n" }], "cursor": {} }).await;
    assert_eq!(shape("aggregate").await, Some((1, 3000, 1, String::new())));

    commands.ok(doc! { "createIndexes": "rows", "indexes": [{ "key": { "a": -1, "b": 1 } }] }).await;
    assert_eq!(shape("count").await.unwrap().3, "");
    commands.ok(doc! { "dropDatabase": 1 }).await;
    assert_eq!(shape("count").await, None);
    set.stop().await;
}
