//! What is wrong is refused with MongoDB's code, and changes nothing.

use bson::{Document, doc};
use bytes::Bytes;
use coffer_proto::v1::RunCommandRequest;

use super::{Commands, ReplicaSet, SHOP, code, everything, limits, refusal};

/// Documents in each other, more than there may be.
fn deep() -> Document {
    (0..220).fold(doc! {}, |inner, _| doc! { "a": inner })
}

/// Commands and the codes with which they are refused: as a whole, or as their first statement.
fn wrong() -> Vec<(Document, i32)> {
    let large = "x".repeat(17 << 20);
    // Three of these fit one request, and no entry of the log.
    let half = "x".repeat(14 << 20);
    let insert = |document: Document| doc! { "insert": "rows", "documents": [document] };
    let update =
        |change: Document| doc! { "update": "rows", "updates": [{ "q": { "_id": 1 }, "u": change }] };
    let find = |filter: Document| doc! { "find": "rows", "filter": filter };
    let index = |index: Document| doc! { "createIndexes": "rows", "indexes": [index] };
    vec![
        (doc! {}, 2),
        (doc! { "nope": 1 }, 59),
        (doc! { "ping": 1, "extra": 1 }, 40415),
        (doc! { "ping": 1, "$db": "other" }, 2),
        (doc! { "ping": 1, "lsid": { "id": 1 } }, 14),
        (doc! { "ping": 1, "txnNumber": 1_i64 }, 72),
        (doc! { "ping": 1, "startTransaction": true }, 72),
        (doc! { "ping": 1, "autocommit": false }, 72),
        (doc! { "ping": 1, "maxTimeMS": -1 }, 2),
        (doc! { "ping": 1, "maxTimeMS": "1" }, 14),
        (doc! { "ping": 1, "readConcern": { "level": "best" } }, 2),
        (doc! { "ping": 1, "maxTimeMS": 1.5 }, 9),
        (doc! { "ping": 1, "maxTimeMS": f64::NAN }, 9),
        (doc! { "ping": 1, "maxTimeMS": true }, 14),
        (doc! { "ping": 1, "maxTimeMS": 1_i64 << 31 }, 2),
        (doc! { "ping": 1, "readConcern": { "level": 1 } }, 14),
        (doc! { "ping": 1, "readConcern": { "afterClusterTime": 1 } }, 14),
        (doc! { "ping": 1, "writeConcern": { "w": "all" } }, 79),
        (doc! { "ping": 1, "writeConcern": { "w": 51 } }, 9),
        (doc! { "dropDatabase": 0 }, 5255100),
        (doc! { "dropDatabase": -1 }, 5255100),
        (doc! { "dropDatabase": 1.5 }, 5255100),
        (doc! { "dropDatabase": null }, 5255100),
        (doc! { "dropDatabase": true }, 14),
        (doc! { "dropDatabase": "rows" }, 14),
        // insert
        (doc! { "insert": "rows" }, 40414),
        (doc! { "insert": 1, "documents": [{}] }, 73),
        (doc! { "insert": "", "documents": [{}] }, 73),
        (doc! { "insert": "a$b", "documents": [{}] }, 73),
        (doc! { "insert": "rows", "documents": {} }, 14),
        (doc! { "insert": "rows", "documents": [1] }, 14),
        (doc! { "insert": "rows", "documents": [] }, 16),
        (doc! { "insert": "rows", "documents": [{}], "ordered": "yes" }, 14),
        (doc! { "insert": "rows", "documents": [{}], "extra": 1 }, 40415),
        (insert(doc! { "_id": [1] }), 53),
        (insert(doc! { "_id": { "$a": 1 } }), 52),
        (insert(deep()), 15),
        (insert(doc! { "a": large }), 10334),
        (insert(doc! { "_id": 1 }), 11000),
        // update
        (doc! { "update": "rows" }, 40414),
        (doc! { "update": "rows", "updates": [{ "q": {} }] }, 40414),
        (doc! { "update": "rows", "updates": [{ "u": {} }] }, 40414),
        (doc! { "update": "rows", "updates": [{ "q": {}, "u": 1 }] }, 9),
        (doc! { "update": "rows", "updates": [{ "q": { "$nope": 1 }, "u": { "$set": { "a": 1 } } }] }, 2),
        (doc! { "update": "rows", "updates": [{ "q": {}, "u": { "a": 1 }, "multi": true }] }, 9),
        (doc! { "update": "rows", "updates": [{ "q": {}, "u": { "$set": { "a": 1 } }, "hint": "no" }] }, 2),
        (
            doc! {
                "update": "rows", "let": { "x": half.as_str() },
                "updates": [{ "q": { "a": half.as_str() }, "u": { "$set": { "b": half.as_str() } } }],
            },
            10334,
        ),
        (
            doc! {
                "update": "rows", "let": { "x": half.as_str() },
                "updates": vec![bson::Bson::from(doc! { "q": {}, "u": { "$set": { "b": 1 } } }); 30],
            },
            10334,
        ),
        (update(doc! { "$nope": { "a": 1 } }), 9),
        (update(doc! { "$set": { "a..b": 1 } }), 56),
        (update(doc! { "$set": { "$a": 1 } }), 52),
        (update(doc! { "$set": { "_id": 2 } }), 66),
        (update(doc! { "$inc": { "text": 1 } }), 14),
        (update(doc! { "$set": { "a": deep() } }), 15),
        // delete
        (doc! { "delete": "rows" }, 40414),
        (doc! { "delete": "rows", "deletes": [{ "q": {} }] }, 40414),
        (doc! { "delete": "rows", "deletes": [{ "limit": 0 }] }, 40414),
        (doc! { "delete": "rows", "deletes": [{ "q": {}, "limit": 2 }] }, 9),
        (doc! { "delete": "rows", "deletes": [{ "q": {}, "limit": 0.5 }] }, 9),
        (doc! { "delete": "rows", "deletes": [{ "q": {}, "limit": f64::NAN }] }, 9),
        (doc! { "delete": "rows", "deletes": [{ "q": {}, "limit": false }] }, 14),
        (doc! { "delete": "rows", "deletes": [{ "q": { "a": { "$in": 1 } }, "limit": 0 }] }, 2),
        // findAndModify
        (doc! { "findAndModify": "rows" }, 9),
        (doc! { "findAndModify": "rows", "remove": true, "update": {} }, 9),
        (doc! { "findAndModify": "rows", "remove": true, "new": true }, 9),
        (doc! { "findAndModify": "rows", "remove": true, "upsert": true }, 9),
        (doc! { "findAndModify": "rows", "update": { "$set": { "a": 1 } }, "extra": 1 }, 40415),
        (doc! { "findAndModify": "rows", "query": { "_id": 1 }, "update": { "$inc": { "text": 1 } } }, 14),
        // bulkWrite
        (doc! { "bulkWrite": 1, "nsInfo": [{ "ns": "shop.rows" }] }, 40414),
        (doc! { "bulkWrite": 1, "ops": [{ "insert": 0, "document": {} }] }, 40414),
        (doc! { "bulkWrite": 1, "ops": [], "nsInfo": [{ "ns": "shop.rows" }] }, 16),
        (doc! { "bulkWrite": 1, "ops": [{ "nope": 0 }], "nsInfo": [{ "ns": "shop.rows" }] }, 9),
        (
            doc! { "bulkWrite": 1, "ops": [{ "delete": 1, "filter": {} }], "nsInfo": [{ "ns": "shop.rows" }] },
            2,
        ),
        (doc! { "bulkWrite": 1, "ops": [{ "insert": 0 }], "nsInfo": [{ "ns": "shop.rows" }] }, 40414),
        (
            doc! {
                "bulkWrite": 1, "ops": [{ "insert": 0, "document": {} }],
                "nsInfo": [{ "ns": "shop.rows" }, { "ns": "other" }],
            },
            73,
        ),
        // find, count, distinct
        (doc! { "find": "rows", "filter": 1 }, 14),
        (doc! { "find": "rows", "limit": -1 }, 2),
        (doc! { "find": "rows", "tailable": true }, 2),
        (doc! { "find": "rows", "sort": { "a": 2 } }, 15975),
        (doc! { "find": "rows", "projection": { "a": 1, "b": 0 } }, 31254),
        (doc! { "find": "rows", "collation": { "locale": "xx" } }, 2),
        (doc! { "find": "rows", "extra": 1 }, 40415),
        (doc! { "find": "system.$rows" }, 73),
        (find(doc! { "$nope": 1 }), 2),
        // Each has room, and all have not.
        (
            doc! {
                "find": "rows",
                "let": {
                    "a": { "$range": [0, 1_500_000] }, "b": { "$range": [0, 1_500_000] }, "c": { "$range": [0, 1_500_000] },
                },
            },
            146,
        ),
        (find(deep()), 15),
        (find(doc! { "text": { "$regex": "(" } }), 51091),
        // It would run forever.
        (find(doc! { "text": { "$regex": "^(a+)+\\1$" } }), 51156),
        (doc! { "count": "rows", "query": [] }, 14),
        (doc! { "count": "rows", "limit": 0.5 }, 9),
        (doc! { "distinct": "rows" }, 40414),
        (doc! { "distinct": "rows", "key": 1 }, 14),
        (doc! { "distinct": "rows", "key": "a\0" }, 31032),
        // aggregate
        (doc! { "aggregate": "rows", "cursor": {} }, 40414),
        (doc! { "aggregate": 1, "pipeline": [], "cursor": {} }, 73),
        (doc! { "aggregate": "rows", "pipeline": [{ "$documents": [] }], "cursor": {} }, 73),
        (doc! { "aggregate": 2, "pipeline": [], "cursor": {} }, 2),
        (doc! { "aggregate": "rows", "pipeline": {}, "cursor": {} }, 14),
        (doc! { "aggregate": "rows", "pipeline": [] }, 9),
        (doc! { "aggregate": "rows", "pipeline": [{ "$nope": 1 }], "cursor": {} }, 40324),
        (doc! { "aggregate": "rows", "pipeline": [{ "$out": "x" }, { "$match": {} }], "cursor": {} }, 40601),
        // collections
        (doc! { "create": "rows", "validator": { "a": 1 } }, 48),
        (doc! { "create": "system.x" }, 73),
        (doc! { "create": "logs", "capped": true }, 72),
        (doc! { "create": "logs", "validator": { "$nope": 1 } }, 2),
        (doc! { "create": "logs", "validationLevel": "some" }, 2),
        (doc! { "drop": "rows", "extra": 1 }, 40415),
        (doc! { "renameCollection": "shop.rows" }, 40414),
        (doc! { "renameCollection": "rows", "to": "shop.x" }, 73),
        (doc! { "renameCollection": "shop.none", "to": "other.rows" }, 26),
        (doc! { "renameCollection": "shop.rows", "to": "shop.more", "dropTarget": 1 }, 14),
        (doc! { "renameCollection": "shop.rows", "to": "shop.more", "dropTarget": "true" }, 14),
        (doc! { "renameCollection": "shop.none", "to": "shop.x" }, 26),
        (doc! { "renameCollection": "shop.rows", "to": "shop.rows" }, 20),
        (doc! { "renameCollection": "shop.rows", "to": "shop.more" }, 48),
        (doc! { "collMod": "none", "validationLevel": "off" }, 26),
        (doc! { "collMod": "rows", "index": { "hidden": true } }, 72),
        (doc! { "collMod": "rows", "index": { "name": "no", "hidden": true } }, 27),
        (doc! { "listCollections": 1, "filter": 1 }, 14),
        (doc! { "listDatabases": 1, "filter": { "$nope": 1 } }, 2),
        // indexes
        (doc! { "createIndexes": "rows" }, 40414),
        (doc! { "createIndexes": "rows", "indexes": [] }, 2),
        (index(doc! { "key": {} }), 67),
        (index(doc! { "key": { "a": "best" } }), 67),
        (index(doc! { "key": { "a": 1 }, "extra": 1 }), 197),
        (index(doc! { "key": { "a": 1 }, "ns": 1 }), 14),
        (index(doc! { "key": { "a": 1 }, "unique": null }), 14),
        (index(doc! { "key": { "text": 1 }, "expireAfterSeconds": -1 }), 67),
        (doc! { "dropIndexes": "rows" }, 40414),
        (doc! { "dropIndexes": "rows", "index": "none" }, 27),
        (doc! { "dropIndexes": "rows", "index": "_id_" }, 72),
        (doc! { "listIndexes": "none" }, 26),
        // the rest
        (doc! { "explain": 1 }, 14),
        (doc! { "explain": { "nope": 1 } }, 59),
        (doc! { "explain": { "find": "rows" }, "verbosity": "all" }, 2),
        (doc! { "explain": { "find": "rows", "extra": 1 } }, 40415),
        (doc! { "collStats": "rows", "scale": 0 }, 2),
        (doc! { "validate": "none" }, 26),
        (doc! { "getMore": 1, "collection": "rows" }, 14),
        (doc! { "getMore": 1_i64 }, 40414),
        (doc! { "getMore": 1_i64, "collection": "rows" }, 43),
        (doc! { "killCursors": "rows", "cursors": [1] }, 14),
        (doc! { "killCursors": "rows" }, 40414),
        (doc! { "killCursors": 1, "cursors": [] }, 73),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_wrong_is_refused_and_changes_nothing() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    let text = format!("{}b", "a".repeat(60));
    commands.ok(doc! { "insert": "rows", "documents": [{ "_id": 1, "text": text }] }).await;
    commands.ok(doc! { "create": "more" }).await;
    let before = everything(&commands).await;
    for (command, expected) in wrong() {
        // The value of a command can be large.
        let shown: String = command.to_string().chars().take(120).collect();
        let found = refusal(commands.run(command).await).map(|(code, _)| code);
        assert_eq!(found, Some(expected), "{shown}");
    }
    assert_eq!(everything(&commands).await, before);

    let mut latin = doc! { "find": "rows", "filter": { "a": "XX" } }.to_vec().unwrap();
    let place = latin.windows(2).position(|two| two == b"XX").unwrap();
    latin[place] = 0xff;
    for bytes in [b"".to_vec(), b"junk".to_vec(), vec![5, 0, 0, 0, 1], latin] {
        let command = Bytes::from(bytes);
        let request =
            RunCommandRequest { database: SHOP.to_owned(), command, ..RunCommandRequest::default() };
        assert_eq!(code(&commands.send(request).await.unwrap_err()), 22);
    }
    set.stop().await;
}
