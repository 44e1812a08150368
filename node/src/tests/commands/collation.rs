//! `collation` in commands, in indexes and as the default of a collection.

use bson::{Bson, Document, bson, doc};
use coffer_proto::v1::FindRequest;

use super::{Commands, ReplicaSet, batch, limits, refusal};
use crate::tests::{batches, find};

/// `command` with a collation that ignores case.
fn collated(mut command: Document) -> Document {
    command.insert("collation", doc! { "locale": "en", "strength": 2 });
    command
}

async fn ids(commands: &Commands, command: Document) -> Bson {
    batch(&commands.ok(command).await).0.iter().map(|row| row.get("_id").unwrap().clone()).collect()
}

async fn error(commands: &Commands, command: Document) -> Option<i32> {
    refusal(commands.run(command).await).map(|(code, _)| code)
}

async fn affected(commands: &Commands, command: Document) -> i32 {
    commands.ok(command).await.get_i32("n").unwrap()
}

async fn plan(commands: &Commands, command: Document) -> String {
    commands.ok(doc! { "explain": command }).await.get_document("queryPlanner").unwrap().to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_and_writes_use_their_collation_and_its_indexes() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    let rows = bson!([{ "_id": 1, "s": "B" }, { "_id": 2, "s": "a" }, { "_id": 3, "s": "A" }]);
    commands.ok(doc! { "insert": "rows", "documents": rows }).await;
    let equal = doc! { "find": "rows", "filter": { "s": "A" }, "projection": { "s": 1 } };
    for index in
        [doc! { "key": { "s": 1 }, "name": "bytes" }, collated(doc! { "key": { "s": 1 }, "name": "words" })]
    {
        commands.ok(doc! { "createIndexes": "rows", "indexes": [&index] }).await;
        assert_eq!(ids(&commands, equal.clone()).await, bson!([3]));
        assert_eq!(ids(&commands, collated(equal.clone())).await, bson!([2, 3]));
        let sorted = collated(doc! { "find": "rows", "sort": { "s": 1 } });
        assert_eq!(ids(&commands, sorted.clone()).await, bson!([2, 3, 1]));
        for command in [collated(equal.clone()), sorted] {
            let plan = plan(&commands, command).await;
            assert_eq!(plan.contains("IXSCAN"), index.contains_key("collation"), "{plan}");
            assert!(plan.contains("strength") && !plan.contains("COVERED"), "{plan}");
        }
        assert_eq!(affected(&commands, collated(doc! { "count": "rows", "query": { "s": "A" } })).await, 2);
        let distinct = commands.ok(collated(doc! { "distinct": "rows", "key": "s" })).await;
        assert_eq!(distinct.get_array("values").unwrap().len(), 2);
        let grouped = doc! { "aggregate": "rows", "pipeline": [{ "$group": { "_id": "$s" } }], "cursor": {} };
        assert_eq!(ids(&commands, collated(grouped)).await, bson!(["a", "B"]));
    }
    let update = collated(doc! { "q": { "s": "A" }, "u": { "$set": { "n": 1 } }, "multi": true });
    assert_eq!(affected(&commands, doc! { "update": "rows", "updates": [update] }).await, 2);
    let last = collated(doc! { "findAndModify": "rows", "sort": { "s": -1 }, "remove": true });
    assert_eq!(commands.ok(last).await.get("value"), Some(&bson!({ "_id": 1, "s": "B" })));
    let delete = collated(doc! { "q": { "_id": 2, "s": "A" }, "limit": 1 });
    assert_eq!(affected(&commands, doc! { "delete": "rows", "deletes": [delete] }).await, 1);
    let delete = collated(doc! { "delete": 0, "filter": { "s": "a" } });
    commands.ok(doc! { "bulkWrite": 1, "ops": [delete], "nsInfo": [{ "ns": "shop.rows" }] }).await;
    assert_eq!(affected(&commands, doc! { "count": "rows" }).await, 0);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_default_of_a_collection_is_inherited() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    commands.ok(collated(doc! { "create": "rows", "validator": { "s": { "$ne": "bad" } } })).await;
    let insert = |id: &str, text: &str| doc! { "insert": "rows", "documents": [{ "_id": id, "s": text }] };
    for (id, text, expected) in
        [("a", "x", None), ("B", "y", None), ("A", "z", Some(11000)), ("c", "BAD", Some(121))]
    {
        assert_eq!(error(&commands, insert(id, text)).await, expected);
    }
    commands.ok(doc! { "createIndexes": "rows", "indexes": [{ "key": { "s": 1 }, "unique": true }] }).await;
    assert_eq!(error(&commands, insert("c", "X")).await, Some(11000));
    for (options, expected) in [
        (doc! { "sort": { "_id": 1 } }, bson!(["a", "B"])),
        (doc! { "hint": { "_id": 1 } }, bson!(["a", "B"])),
        (doc! { "filter": { "_id": "A" }, "collation": {} }, bson!(["a"])),
        (doc! { "filter": { "_id": "A" }, "collation": { "locale": "simple" } }, bson!([])),
        (
            doc! { "filter": { "s": "X", "$expr": "$$same" }, "let": { "same": { "$eq": ["a", "A"] } } },
            bson!(["a"]),
        ),
    ] {
        let command = doc! { "find": "rows" }.into_iter().chain(options).collect();
        assert_eq!(ids(&commands, command).await, expected);
    }
    let typed = FindRequest { filter: super::bson(doc! { "_id": "b" }), ..find("rows") };
    let stream = commands.0.clone().find(typed).await.unwrap().into_inner();
    assert_eq!(batches(stream).await.unwrap()[0].documents.len(), 1);
    let updates = ["A", "b"].map(|id| doc! { "q": { "_id": id }, "u": { "$set": { "n": 1 } } });
    assert_eq!(
        affected(&commands, doc! { "update": "rows", "updates": updates.to_vec(), "ordered": false }).await,
        2
    );
    let upper = doc! { "$project": { "_id": 0, "s": { "$toUpper": "$s" } } };
    let stages = bson!([upper, { "$merge": { "into": "rows", "on": "s" } }]);
    let mut merge = doc! { "aggregate": "rows", "pipeline": stages, "cursor": {} };
    commands.ok(merge.clone()).await;
    assert_eq!(
        affected(&commands, doc! { "count": "rows", "query": { "s": { "$regex": "[XY]" } } }).await,
        2
    );
    merge.insert("collation", doc! { "locale": "simple" });
    assert_eq!(error(&commands, merge).await, Some(51183));
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn listed_collations_can_be_restored_and_survive_out() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    for _ in 0..2 {
        commands.ok(collated(doc! { "create": "rows" })).await;
    }
    assert_eq!(error(&commands, doc! { "create": "rows" }).await, Some(48));
    let indexes = bson!([{ "key": { "s": 1 } }, { "key": { "t": 1 }, "collation": { "locale": "simple" } }]);
    commands.ok(doc! { "createIndexes": "rows", "indexes": indexes }).await;
    let other_id = doc! { "key": { "_id": 1 }, "collation": { "locale": "sv" } };
    assert_eq!(error(&commands, doc! { "createIndexes": "rows", "indexes": [other_id] }).await, Some(2));
    let expanded = bson!({
        "locale": "en", "caseLevel": false, "caseFirst": "off", "strength": 2, "numericOrdering": false,
        "alternate": "non-ignorable", "maxVariable": "punct", "normalization": false, "backwards": false,
        "version": "57.1",
    });
    let (collections, _) = batch(&commands.ok(doc! { "listCollections": 1 }).await);
    assert_eq!(collections[0].get("options"), Some(&bson!({ "collation": &expanded })));
    let (indexes, _) = batch(&commands.ok(doc! { "listIndexes": "rows" }).await);
    assert_eq!(indexes[0], doc! { "v": 2, "key": { "_id": 1 }, "name": "_id_", "collation": &expanded });
    assert_eq!(collections[0].get_document("idIndex").unwrap(), &indexes[0]);
    assert_eq!((indexes.len(), indexes[1].get("collation")), (3, Some(&expanded)));
    commands.ok(doc! { "create": "copy", "collation": expanded, "idIndex": &indexes[0] }).await;
    commands.ok(doc! { "createIndexes": "copy", "indexes": indexes.clone() }).await;
    commands.ok(doc! { "aggregate": "rows", "pipeline": [{ "$out": "copy" }], "cursor": {} }).await;
    assert_eq!(batch(&commands.ok(doc! { "listIndexes": "copy" }).await).0, indexes);
    assert_eq!(commands.ok(doc! { "collStats": "copy" }).await.get("nindexes"), Some(&3.into()));
    set.stop().await;
}
