//! Pipelines that write: $out and $merge.

use std::sync::Arc;

use bson::{Document, doc};
use coffer_commands::maintenance::temporary_collection;
use coffer_commands::output::{OutputRows, write_rows};
use coffer_commands::write;
use coffer_commands::write::Write;
use coffer_document::{Pipeline, Variables};
use coffer_front::grpc::to_status;
use coffer_proto::internal::v1::CreateCollection;
use coffer_proto::internal::v1::command::Action;
use coffer_replica::{Deadline, GivenUp, Limits, propose_system};
use coffer_storage::{AggregateQuery, FindQuery};

use super::{Commands, ReplicaSet, SHOP, TestMember, batch, code, limits, until};
use crate::tests::TIMEOUT;

/// Runs a pipeline over the collection `rows`; the reply has no rows if it writes.
async fn run(commands: &Commands, pipeline: Vec<Document>) -> Result<Vec<Document>, i32> {
    let command = doc! { "aggregate": "rows", "pipeline": pipeline, "cursor": {} };
    commands.run(command).await.map(|reply| batch(&reply).0).map_err(|status| code(&status))
}

async fn all(commands: &Commands, collection: &str) -> Vec<Document> {
    batch(&commands.ok(doc! { "find": collection, "sort": { "_id": 1 } }).await).0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn out_replaces_a_collection_in_one_moment() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let leader = set.leader().await;
    let commands = Commands::of(leader);
    let rows: Vec<Document> = (0..500).map(|id| doc! { "_id": id, "n": id % 7 }).collect();
    commands.ok(doc! { "insert": "rows", "documents": rows.clone() }).await;
    assert_eq!(run(&commands, vec![doc! { "$out": "copy" }]).await, Ok(vec![]));
    assert_eq!(commands.ok(doc! { "count": "copy" }).await, doc! { "n": 500 });

    // The target keeps its indexes, and stays unchanged if one of them rejects a row.
    commands.ok(doc! { "insert": "best", "documents": [{ "_id": "old", "n": 100 }] }).await;
    let unique = doc! { "key": { "n": 1 }, "name": "n_1", "unique": true };
    commands.ok(doc! { "createIndexes": "best", "indexes": [unique] }).await;
    assert_eq!(run(&commands, vec![doc! { "$out": "best" }]).await, Err(11000));
    assert_eq!(all(&commands, "best").await, [doc! { "_id": "old", "n": 100 }]);
    let few =
        vec![doc! { "$match": { "_id": { "$lt": 3 } } }, doc! { "$out": { "db": SHOP, "coll": "best" } }];
    assert_eq!(run(&commands, few).await, Ok(vec![]));
    assert_eq!(all(&commands, "best").await, rows[..3]);
    assert_eq!(batch(&commands.ok(doc! { "listIndexes": "best" }).await).0.len(), 2);

    let elsewhere = vec![doc! { "$out": { "db": "archive", "coll": "rows" } }];
    assert_eq!(run(&commands, elsewhere).await, Ok(vec![]));
    let databases = commands.ok(doc! { "listDatabases": 1, "nameOnly": true }).await;
    assert_eq!(databases.get_array("databases").unwrap().len(), 2);

    let names = async || {
        let (listed, _) = batch(&commands.ok(doc! { "listCollections": 1, "nameOnly": true }).await);
        listed.iter().map(|listed| listed.get_str("name").unwrap().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(names().await, ["best", "copy", "rows"], "nothing temporary is left");
    set.stop().await;
}

/// Runs `$out` into `target`, and `meanwhile` after it has started and before it has any rows.
async fn run_with(leader: &TestMember, target: &str, meanwhile: impl AsyncFnOnce()) -> Result<(), i32> {
    let context = leader.commands.clone();
    let mut places = Vec::new();
    while let Ok(place) = context.reads.try_enter() {
        places.push(place);
    }
    let engine = leader.serving().engine.clone();
    let database = engine.databases().id(SHOP).unwrap();
    let variables = Arc::new(Variables::default());
    let rows = OutputRows {
        cursor: Some(engine.queries().aggregate(AggregateQuery::new(database, "rows", vec![])).unwrap()),
        context: context.clone(),
        deadline: Deadline::after(TIMEOUT),
        variables: variables.clone(),
        memory: context.member.requests().memory().hold(0),
        _given_up: GivenUp::default(),
    };
    let output = Pipeline::parse(&[doc! { "$out": target }], &variables).unwrap().output().unwrap().clone();
    let writing = tokio::spawn(async move {
        let write =
            |mut write: Write| async move { write_rows(&mut write, rows, &output, SHOP, false).await };
        write::begin(&context, Deadline::after(TIMEOUT), None, 0, write).await
    });
    let begun = || {
        engine.catalogs().list_collections(database).unwrap().iter().any(|one| one.name.starts_with("tmp."))
    };
    until("it has begun", || async { begun() }).await;
    meanwhile().await;
    drop(places);
    let written = writing.await.unwrap();
    assert!(!begun(), "nothing temporary is left");
    written.map(drop).map_err(|error| code(&to_status(error)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn out_does_not_replace_what_has_changed_since_it_began() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let leader = set.leader().await;
    let commands = Commands::of(leader);
    for name in ["rows", "old"] {
        commands.ok(doc! { "insert": name, "documents": [{ "_id": name }] }).await;
    }
    let written = run_with(leader, "old", async || {
        let index = doc! { "key": { "n": 1 }, "name": "n_1" };
        commands.ok(doc! { "createIndexes": "old", "indexes": [index] }).await;
    });
    assert_eq!(written.await, Err(125));
    assert_eq!(all(&commands, "old").await, [doc! { "_id": "old" }]);
    assert_eq!(batch(&commands.ok(doc! { "listIndexes": "old" }).await).0.len(), 2);
    let written = run_with(leader, "new", async || {
        commands.ok(doc! { "insert": "new", "documents": [{ "_id": "other" }] }).await;
    });
    assert_eq!(written.await, Err(125));
    assert_eq!(all(&commands, "new").await, [doc! { "_id": "other" }]);
    let written = run_with(leader, "old", async || {
        commands.ok(doc! { "insert": "old", "documents": [{ "_id": "late" }] }).await;
    });
    assert_eq!(written.await, Ok(()), "documents do not matter");
    assert_eq!(all(&commands, "old").await, [doc! { "_id": "rows" }]);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_an_earlier_leader_left_is_dropped() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let commands = Commands::of(leader);
    commands.ok(doc! { "create": "rows" }).await;
    let serving = leader.serving();
    let database_id = serving.engine.databases().id(SHOP).unwrap().0;
    let name = temporary_collection(leader.term(), 1);
    let create =
        Action::CreateCollection(CreateCollection { database_id, name, options: None, ..Default::default() });
    propose_system(&serving, create, TIMEOUT).await.unwrap();
    drop(serving);
    let count = async |commands: &Commands| batch(&commands.ok(doc! { "listCollections": 1 }).await).0.len();
    assert_eq!(count(&commands).await, 2);
    let to = coffer_proto::v1::TransferLeaderRequest { to: 0 };
    leader.admin().transfer_leader(to).await.unwrap();
    let commands = Commands::of(set.leader().await);
    until("it is dropped", || async { count(&commands).await == 1 }).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn merge_does_with_each_row_what_it_says() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    commands.ok(doc! { "insert": "rows", "documents": [{ "_id": 1, "a": 1 }, { "_id": 2, "a": 2 }] }).await;
    let old = || vec![doc! { "_id": 2, "a": 0, "b": 0 }, doc! { "_id": 3, "b": 0 }];
    let merged = |second: Document| vec![doc! { "_id": 1, "a": 1 }, second, doc! { "_id": 3, "b": 0 }];
    let update = vec![doc! { "$set": { "a": { "$add": ["$a", "$$new.a", "$$by"] } } }];
    for (stage, expected) in [
        (doc! {}, Ok(merged(doc! { "_id": 2, "a": 2, "b": 0 }))),
        (doc! { "whenMatched": "replace" }, Ok(merged(doc! { "_id": 2, "a": 2 }))),
        (doc! { "whenMatched": "keepExisting" }, Ok(merged(doc! { "_id": 2, "a": 0, "b": 0 }))),
        (doc! { "whenMatched": "fail" }, Err(11000)),
        (
            doc! { "whenNotMatched": "discard" },
            Ok(vec![doc! { "_id": 2, "a": 2, "b": 0 }, doc! { "_id": 3, "b": 0 }]),
        ),
        (doc! { "whenNotMatched": "fail" }, Err(13113)),
        (doc! { "whenMatched": update, "let": { "by": 10 } }, Ok(merged(doc! { "_id": 2, "a": 12, "b": 0 }))),
        (doc! { "on": "a" }, Err(51183)),
    ] {
        commands.ok(doc! { "drop": "into" }).await;
        commands.ok(doc! { "insert": "into", "documents": old() }).await;
        let mut merge = doc! { "into": "into" };
        merge.extend(stage.clone());
        let found = match run(&commands, vec![doc! { "$merge": merge }]).await {
            Ok(rows) => {
                assert_eq!(rows, []);
                Ok(all(&commands, "into").await)
            }
            Err(code) => Err(code),
        };
        assert_eq!(found, expected, "{stage}");
    }

    // Rows without an `_id`, identified by another field.
    commands.ok(doc! { "drop": "into" }).await;
    commands.ok(doc! { "insert": "into", "documents": [{ "_id": "x", "a": 2, "b": 0 }] }).await;
    let unique = doc! { "key": { "a": 1 }, "name": "a_1", "unique": true };
    commands.ok(doc! { "createIndexes": "into", "indexes": [unique] }).await;
    for (mode, expected) in [
        ("merge", doc! { "_id": "x", "a": 2, "b": 0, "c": 1 }),
        ("replace", doc! { "_id": "x", "a": 2, "c": 1 }),
    ] {
        let project = doc! { "$project": { "_id": 0, "a": 1, "c": { "$literal": 1 } } };
        let merge = doc! { "$merge": { "into": "into", "on": "a", "whenMatched": mode } };
        assert_eq!(run(&commands, vec![project, merge]).await, Ok(vec![]), "{mode}");
        let merged = all(&commands, "into").await;
        assert_eq!((merged.len(), &merged[0]), (2, &expected), "{mode}");
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn merge_by_fields_that_a_row_lacks() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    let rows = [
        doc! { "_id": 1, "a": 1 },
        doc! { "_id": 2, "a": 2 },
        doc! { "_id": 3, "k": { "y": 1 } },
        doc! { "_id": 4, "k": [{ "x": 1 }] },
        doc! { "_id": 5, "k": null, "a": 5 },
    ];
    commands.ok(doc! { "insert": "rows", "documents": rows }).await;
    let first = || Ok(vec![doc! { "_id": 1, "a": 1 }]);
    // The answers of MongoDB 8.3.7: rows are stored as they are.
    for (ids, on, mode, sparse, expected) in [
        (vec![1], vec!["k"], "merge", false, first()),
        (vec![1], vec!["k"], "keepExisting", false, first()),
        (vec![5], vec!["k"], "merge", false, Ok(vec![doc! { "_id": 5, "k": null, "a": 5 }])),
        (vec![1], vec!["k"], "replace", false, first()),
        (vec![1], vec!["k.x"], "merge", false, first()),
        (vec![3], vec!["k.x"], "merge", false, Ok(vec![doc! { "_id": 3, "k": { "y": 1 } }])),
        (
            vec![1, 2],
            vec!["k", "a"],
            "merge",
            false,
            Ok(vec![doc! { "_id": 1, "a": 1 }, doc! { "_id": 2, "a": 2 }]),
        ),
        (vec![1], vec!["z", "k.x"], "merge", false, first()),
        (vec![1], vec!["_id", "k"], "merge", false, first()),
        // The second is the same as the first, whose `_id` would change.
        (vec![1, 2], vec!["k"], "merge", false, Err(66)),
        (vec![1], vec!["k"], "merge", true, Err(51132)),
        (vec![1], vec!["a", "k"], "merge", true, Err(51132)),
        (vec![4], vec!["k"], "merge", false, Err(51185)),
        (vec![4], vec!["k.x"], "merge", false, Err(51185)),
    ] {
        commands.ok(doc! { "drop": "into" }).await;
        let key: Document = on.iter().map(|field| ((*field).to_owned(), 1.into())).collect();
        let unique = doc! { "key": key, "name": "k", "unique": true, "sparse": sparse };
        commands.ok(doc! { "createIndexes": "into", "indexes": [unique] }).await;
        let stage = doc! { "$merge": { "into": "into", "on": on, "whenMatched": mode } };
        let pipeline = vec![doc! { "$match": { "_id": { "$in": &ids } } }, stage.clone()];
        // Again, to find the current data.
        for _ in 0..2 {
            let found = match run(&commands, pipeline.clone()).await {
                Ok(_) => Ok(all(&commands, "into").await),
                Err(code) => Err(code),
            };
            assert_eq!(found, expected, "{stage} of {ids:?}");
        }
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn merge_that_fails_on_a_match_still_inserts_the_other_rows() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    let rows: Vec<_> = (1..=3).map(|id| doc! { "_id": id }).collect();
    commands.ok(doc! { "insert": "rows", "documents": &rows }).await;
    commands.ok(doc! { "insert": "into", "documents": &rows[..1] }).await;
    let merge = doc! { "$merge": { "into": "into", "whenMatched": "fail" } };
    assert_eq!(run(&commands, vec![merge]).await, Err(11000));
    assert_eq!(all(&commands, "into").await, rows);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn merge_that_has_written_is_not_refused_by_a_full_queue_of_reads() {
    const ROWS: i32 = 12_000;
    let limits = Limits { max_concurrent_reads: 1, max_queued_reads: 0, ..limits() };
    let set = ReplicaSet::start_without_key_work(1, limits).await;
    let leader = set.leader().await;
    let commands = Commands::of(leader);
    let reads = &leader.commands.reads;
    let rows: Vec<_> = (0..ROWS).map(|id| doc! { "_id": id, "n": 0 }).collect();
    for collection in ["rows", "into"] {
        commands.ok(doc! { "insert": collection, "documents": &rows }).await;
    }
    let before = leader.last_index();
    let count = vec![doc! { "$set": { "n": { "$add": ["$n", 1] } } }];
    let merged = run(&commands, vec![doc! { "$merge": { "into": "into", "whenMatched": count } }]);
    let crowd = async {
        // Its first batch has 10,000 rows.
        until("the first write", || async { leader.last_index() > before }).await;
        let only_place = reads.try_enter().unwrap();
        let engine = leader.serving().engine.clone();
        let written = FindQuery {
            filter: doc! { "n": 1 },
            ..FindQuery::new(engine.databases().id(SHOP).unwrap(), "into")
        };
        until("the first batch", || async { engine.queries().count(written.clone()).unwrap().0 >= 10_000 })
            .await;
        // Two rounds through Raft, in which it asks for the next batch.
        for id in 0..2 {
            commands.ok(doc! { "insert": "other", "documents": [{ "_id": id }] }).await;
        }
        drop(only_place);
    };
    assert_eq!(tokio::join!(merged, crowd).0, Ok(vec![]));
    assert_eq!(commands.ok(doc! { "count": "into", "query": { "n": 1 } }).await, doc! { "n": ROWS });
    set.stop().await;
}
