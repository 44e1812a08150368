//! Indexes: built during writes, and across a leader change; unique ones; TTL indexes.

use bson::{DateTime, Document, doc};
use coffer_proto::v1::TransferLeaderRequest;
use coffer_proto::wire::reason as reasons;

use super::{Commands, ReplicaSet, batch, code, limits, reason, token, until};

fn documents(ids: std::ops::Range<i32>) -> Vec<Document> {
    let text = "x".repeat(200);
    ids.map(|id| doc! { "_id": id, "n": id, "text": text.as_str() }).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_is_built_under_writes_and_across_a_change_of_leader() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let commands = Commands::of(leader);
    // Many stretches.
    for start in (0..20_000).step_by(5_000) {
        commands.ok(doc! { "insert": "rows", "documents": documents(start..start + 5_000) }).await;
    }
    let create =
        doc! { "createIndexes": "rows", "indexes": [{ "key": { "n": 1 }, "name": "by_n", "unique": true }] };
    let building = tokio::spawn({
        let commands = commands.clone();
        let create = create.clone();
        async move { commands.run_once(create, token(7, 1)).await }
    });
    let listed = async |commands: &Commands| {
        batch(&commands.ok(doc! { "listIndexes": "rows" }).await)
            .0
            .iter()
            .any(|index| index.get_str("name").unwrap() == "by_n")
    };
    until("the index is begun", || listed(&commands)).await;
    // Writes continue, before and after the position of the build.
    let change =
        doc! { "q": { "_id": { "$in": [0, 19_999] } }, "u": { "$inc": { "n": 100_000 } }, "multi": true };
    assert_eq!(
        commands.ok(doc! { "update": "rows", "updates": [change] }).await.get_i32("nModified").unwrap(),
        2
    );
    leader.admin().transfer_leader(TransferLeaderRequest { to: 0 }).await.unwrap();

    let next = set.leader().await;
    let commands = Commands::of(next);
    // The first call has ended with its leader, or was completed before; a retry returns when the index is ready.
    if let Err(status) = building.await.unwrap() {
        assert!(
            [reasons::OUTCOME_UNKNOWN, reasons::NOT_LEADER].contains(&reason(&status).0.as_str()),
            "{status:?}"
        );
    }
    let reply = commands.run_once(create.clone(), token(7, 1)).await.unwrap();
    assert_eq!(
        (reply.get_i32("numIndexesBefore").unwrap(), reply.get_i32("numIndexesAfter").unwrap()),
        (1, 2)
    );
    let by_index = doc! { "find": "rows", "filter": { "n": { "$gte": 100_000 } }, "hint": "by_n", "projection": { "_id": 1 } };
    assert_eq!(batch(&commands.ok(by_index).await).0, [doc! { "_id": 0 }, doc! { "_id": 19_999 }]);
    let again = commands.ok(create).await;
    assert_eq!(again.get_str("note").unwrap(), "all indexes already exist");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_asks_for_an_index_that_is_being_built_waits_for_it_too() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    commands.ok(doc! { "insert": "rows", "documents": documents(0..10_000) }).await;
    let create = doc! { "createIndexes": "rows", "indexes": [{ "key": { "n": 1 }, "name": "by_n" }] };
    let first = tokio::spawn({
        let commands = commands.clone();
        let create = create.clone();
        async move { commands.ok(create).await }
    });
    let count = async || batch(&commands.ok(doc! { "listIndexes": "rows" }).await).0.len();
    until("the index is begun", || async { count().await == 2 }).await;
    let second = commands.ok(create).await;
    assert_eq!(second.get_str("note").unwrap(), "all indexes already exist");
    commands.ok(doc! { "find": "rows", "filter": { "n": 5 }, "hint": "by_n" }).await;
    first.await.unwrap();
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_unique_index_refuses_duplicates_of_before_and_after() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    let insert =
        |id: i32, mail: &str| doc! { "insert": "people", "documents": [{ "_id": id, "mail": mail }] };
    commands.ok(insert(1, "ada")).await;
    commands.ok(insert(2, "ada")).await;
    let unique = doc! { "key": { "mail": 1 }, "name": "mail_1", "unique": true };
    let create =
        doc! { "createIndexes": "people", "indexes": [unique, { "key": { "x": 1 }, "name": "x_1" }] };
    assert_eq!(code(&commands.run(create.clone()).await.unwrap_err()), 11000);
    let count = async || batch(&commands.ok(doc! { "listIndexes": "people" }).await).0.len();
    assert_eq!(count().await, 1, "all or none");

    commands.ok(doc! { "delete": "people", "deletes": [{ "q": { "_id": 2 }, "limit": 1 }] }).await;
    commands.ok(create).await;
    assert_eq!(count().await, 3);
    let refused = commands.ok(insert(3, "ada")).await;
    assert_eq!(
        refused.get_array("writeErrors").unwrap()[0].as_document().unwrap().get_i32("code").unwrap(),
        11000
    );
    let hide = doc! { "collMod": "people", "index": { "name": "x_1", "hidden": true } };
    assert_eq!(commands.ok(hide).await, doc! { "hidden_old": false, "hidden_new": true });
    assert_eq!(
        commands.ok(doc! { "dropIndexes": "people", "index": { "mail": 1 } }).await,
        doc! { "nIndexesWas": 3 }
    );
    commands.ok(insert(3, "ada")).await;
    let all = commands.ok(doc! { "dropIndexes": "people", "index": "*" }).await;
    assert_eq!(all.get_i32("nIndexesWas").unwrap(), 2);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documents_expire() {
    let set = ReplicaSet::start_with_expiry().await;
    let commands = Commands::of(set.leader().await);
    let hours_ago =
        |hours: i64| DateTime::from_millis(DateTime::now().timestamp_millis() - hours * 3_600_000);
    let sessions = vec![
        doc! { "_id": "old", "at": hours_ago(3) },
        doc! { "_id": "several", "at": [hours_ago(0), hours_ago(3)] },
        doc! { "_id": "new", "at": hours_ago(0) },
        doc! { "_id": "text", "at": "long ago" },
        doc! { "_id": "none" },
    ];
    commands.ok(doc! { "insert": "sessions", "documents": sessions }).await;
    let index = doc! { "key": { "at": 1 }, "name": "at_1", "expireAfterSeconds": 7200 };
    commands.ok(doc! { "createIndexes": "sessions", "indexes": [index] }).await;
    let ids = async || {
        let (found, _) = batch(&commands.ok(doc! { "find": "sessions", "sort": { "_id": 1 } }).await);
        found.iter().map(|found| found.get_str("_id").unwrap().to_owned()).collect::<Vec<_>>()
    };
    until("what is old has gone", || async { ids().await.len() == 3 }).await;
    assert_eq!(ids().await, ["new", "none", "text"]);
    let sooner = doc! { "collMod": "sessions", "index": { "name": "at_1", "expireAfterSeconds": 0 } };
    let changed = doc! { "expireAfterSeconds_old": 7200, "expireAfterSeconds_new": 0 };
    assert_eq!(commands.ok(sooner).await, changed);
    until("what was new has gone", || async { ids().await == ["none", "text"] }).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_that_is_there_with_other_options_is_no_same_index() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    let create = |index: Document| doc! { "createIndexes": "rows", "indexes": [index] };
    let with = |options: Document| {
        let mut index = doc! { "key": { "a": 1 }, "name": "a_1" };
        index.extend(options);
        index
    };
    commands.ok(create(with(doc! {}))).await;
    let listed = async || batch(&commands.ok(doc! { "listIndexes": "rows" }).await).0;
    let before = listed().await;
    // Options that are as they were, or mean nothing.
    for options in [
        doc! {},
        doc! { "hidden": false, "unique": false, "sparse": 0, "background": true, "v": 2 },
        doc! { "key": { "a": 1.0 }, "collation": { "locale": "simple" } },
    ] {
        let reply = commands.ok(create(with(options.clone()))).await;
        assert_eq!(reply.get_str("note").unwrap(), "all indexes already exist", "{options}");
    }
    for (index, expected) in [
        (with(doc! { "hidden": true }), 85),
        (with(doc! { "expireAfterSeconds": 5 }), 85),
        (with(doc! { "name": "other" }), 85),
        (with(doc! { "name": "other", "hidden": true }), 85),
        (with(doc! { "unique": true }), 86),
        (with(doc! { "sparse": true }), 86),
        (with(doc! { "partialFilterExpression": { "a": { "$gt": 1 } } }), 86),
        (with(doc! { "key": { "b": 1 } }), 86),
        (with(doc! { "key": { "a": -1 } }), 86),
    ] {
        let refused = commands.run(create(index.clone())).await.unwrap_err();
        assert_eq!(code(&refused), expected, "{index}");
    }
    // All or none, also where two of one command are at odds.
    let fresh = doc! { "key": { "b": 1 }, "name": "b_1" };
    let mut hidden = fresh.clone();
    hidden.insert("hidden", true);
    for indexes in [vec![fresh.clone(), with(doc! { "hidden": true })], vec![fresh, hidden]] {
        let refused = commands.run(doc! { "createIndexes": "rows", "indexes": indexes }).await.unwrap_err();
        assert_eq!(code(&refused), 85);
    }
    assert_eq!(listed().await, before);
    // The other way round.
    commands.ok(doc! { "collMod": "rows", "index": { "name": "a_1", "hidden": true } }).await;
    assert_eq!(code(&commands.run(create(with(doc! {}))).await.unwrap_err()), 85);
    commands.ok(create(with(doc! { "hidden": true }))).await;
    set.stop().await;
}
