//! insert, update, delete, findAndModify and bulkWrite.

use bson::{Document, doc};
use coffer_proto::v1::TransferLeaderRequest;

use super::{Commands, ReplicaSet, batch, code, limits, token};

/// All documents of a collection.
async fn all(commands: &Commands, collection: &str) -> Vec<Document> {
    batch(&commands.ok(doc! { "find": collection, "sort": { "_id": 1 } }).await).0
}

/// Positions and codes of what was refused.
fn refused(reply: &Document) -> Vec<(i32, i32)> {
    let errors = reply.get_array("writeErrors").map(Vec::as_slice).unwrap_or_default();
    let error = |error: &Document| (error.get_i32("index").unwrap(), error.get_i32("code").unwrap());
    errors.iter().map(|entry| error(entry.as_document().unwrap())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_tell_what_became_of_each_statement() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    let documents = [
        doc! { "_id": 1 },
        doc! { "_id": 2 },
        doc! { "_id": 1 },
        doc! { "_id": { "$a": 1 } },
        doc! { "_id": 3 },
    ];
    let insert =
        |ordered: bool| doc! { "insert": "rows", "documents": documents.to_vec(), "ordered": ordered };
    let reply = commands.ok(insert(true)).await;
    assert_eq!((reply.get_i32("n").unwrap(), refused(&reply)), (2, vec![(2, 11000)]));
    let error = reply.get_array("writeErrors").unwrap()[0].as_document().unwrap();
    assert_eq!(error.get_document("keyPattern").unwrap(), &doc! { "_id": 1 });
    assert_eq!(error.get_document("keyValue").unwrap(), &doc! { "_id": 1 });
    let reply = commands.ok(insert(false)).await;
    assert_eq!(reply.get_i32("n").unwrap(), 1);
    assert_eq!(refused(&reply), [(0, 11000), (1, 11000), (2, 11000), (3, 52)]);

    let updates = vec![
        doc! { "q": {}, "u": { "$set": { "n": 1 } }, "multi": true },
        doc! { "q": { "_id": 9 }, "u": { "$set": { "n": 1 } }, "upsert": true },
        doc! { "q": { "_id": 1 }, "u": { "$inc": { "n": "x" } } },
        doc! { "q": { "_id": 1 }, "u": [{ "$set": { "n": { "$add": ["$n", "$$by"] } } }], "c": { "by": 4 } },
    ];
    let update = |ordered: bool| doc! { "update": "rows", "updates": updates.clone(), "ordered": ordered };
    let reply = commands.ok(update(true)).await;
    assert_eq!((reply.get_i32("n").unwrap(), reply.get_i32("nModified").unwrap()), (4, 3));
    assert_eq!(reply.get_array("upserted").unwrap(), &[doc! { "index": 1, "_id": 9 }.into()]);
    assert_eq!(refused(&reply), [(2, 14)]);
    let reply = commands.ok(update(false)).await;
    assert_eq!((reply.get_i32("n").unwrap(), reply.get_i32("nModified").unwrap()), (6, 1));
    assert_eq!(all(&commands, "rows").await[0], doc! { "_id": 1, "n": 5 });

    let deletes = vec![doc! { "q": { "n": 1 }, "limit": 1 }, doc! { "q": { "n": { "$lt": 9 } }, "limit": 0 }];
    assert_eq!(commands.ok(doc! { "delete": "rows", "deletes": deletes }).await, doc! { "n": 4 });
    assert!(all(&commands, "rows").await.is_empty());
    // Those by `_id` go another way.
    let deletes: Vec<Document> = (1..5).map(|id| doc! { "q": { "_id": id }, "limit": 1 }).collect();
    for (sequence, ordered) in [(1, false), (2, true)] {
        commands.ok(doc! { "insert": "rows", "documents": [{ "_id": 2 }, { "_id": 3 }] }).await;
        let delete = doc! { "delete": "rows", "deletes": deletes.clone(), "ordered": ordered };
        assert_eq!(commands.run_once(delete, token(1, sequence)).await.unwrap(), doc! { "n": 2 });
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mixed_batch_goes_through_the_collections_of_a_database() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    let bulk = |ordered: bool, errors_only: bool| {
        doc! {
            "bulkWrite": 1,
            "ops": [
                { "insert": 0, "document": { "_id": 1, "n": 1 } },
                { "insert": 0, "document": { "_id": 2, "n": 1 } },
                { "insert": 1, "document": { "_id": 1 } },
                { "update": 0, "filter": { "n": 1 }, "updateMods": { "$inc": { "n": 1 } }, "multi": true },
                { "update": 1, "filter": { "_id": 7 }, "updateMods": { "$set": { "a": 1 } }, "upsert": true },
                { "insert": 0, "document": { "_id": 1 } },
                { "delete": 0, "filter": { "_id": 2 } },
            ],
            "nsInfo": [{ "ns": "shop.rows" }, { "ns": "shop.more" }],
            "ordered": ordered,
            "errorsOnly": errors_only,
        }
    };
    let counts = |reply: &Document| {
        let names = ["nInserted", "nMatched", "nModified", "nUpserted", "nDeleted", "nErrors"];
        names.map(|name| reply.get_i32(name).unwrap())
    };
    let reply = commands.ok(bulk(true, false)).await;
    assert_eq!(counts(&reply), [3, 2, 2, 1, 0, 1]);
    let (results, id) = batch(&reply);
    assert_eq!((results.len(), id), (6, 0), "the deletion had no turn");
    assert_eq!(results[3], doc! { "ok": 1.0, "idx": 3, "n": 2, "nModified": 2 });
    assert_eq!(results[4], doc! { "ok": 1.0, "idx": 4, "n": 1, "nModified": 0, "upserted": { "_id": 7 } });
    assert_eq!((results[5].get_i32("idx").unwrap(), results[5].get_i32("code").unwrap()), (5, 11000));
    assert_eq!(results[5].get_document("keyValue").unwrap(), &doc! { "_id": 1 });
    assert_eq!(all(&commands, "rows").await, [doc! { "_id": 1, "n": 2 }, doc! { "_id": 2, "n": 2 }]);

    let reply = commands.ok(bulk(false, true)).await;
    assert_eq!(counts(&reply), [0, 1, 0, 0, 1, 4]);
    let indexes: Vec<i32> = batch(&reply).0.iter().map(|result| result.get_i32("idx").unwrap()).collect();
    assert_eq!(indexes, [0, 1, 2, 5]);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_is_answered_with_the_same_document_also_by_the_next_leader() {
    let set = ReplicaSet::start().await;
    let leader = set.leader().await;
    let commands = Commands::of(leader);
    commands.ok(doc! { "insert": "jobs", "documents": [{ "_id": 1 }, { "_id": 2 }, { "_id": 3 }] }).await;
    let take = doc! {
        "findAndModify": "jobs", "query": { "taken": { "$ne": true } }, "sort": { "_id": -1 },
        "update": { "$set": { "taken": true } }, "new": true, "fields": { "taken": 1 },
    };
    let first = commands.run_once(take.clone(), token(1, 1)).await.unwrap();
    let expected = doc! {
        "lastErrorObject": { "n": 1, "updatedExisting": true }, "value": { "_id": 3, "taken": true },
    };
    assert_eq!(first, expected);
    assert_eq!(commands.run_once(take.clone(), token(1, 1)).await.unwrap(), first);
    // The session of a MongoDB driver is as good as a token.
    let id = bson::Binary { subtype: bson::spec::BinarySubtype::Uuid, bytes: vec![1; 16] };
    let mut by_session = take.clone();
    by_session.extend(doc! { "lsid": { "id": id }, "txnNumber": 1_i64 });
    assert_eq!(commands.run(by_session).await.unwrap(), first);

    leader.admin().transfer_leader(TransferLeaderRequest { to: 0 }).await.unwrap();
    let commands = Commands::of(set.leader().await);
    assert_eq!(commands.run_once(take.clone(), token(1, 1)).await.unwrap(), first);
    let second = commands.run_once(take, token(1, 2)).await.unwrap();
    assert_eq!(second.get_document("value").unwrap().get_i32("_id").unwrap(), 2);

    let remove = doc! { "findAndModify": "jobs", "query": { "_id": 1 }, "remove": true };
    let expected = doc! { "lastErrorObject": { "n": 1 }, "value": { "_id": 1 } };
    assert_eq!(commands.ok(remove.clone()).await, expected);
    let expected = doc! { "lastErrorObject": { "n": 0 }, "value": bson::Bson::Null };
    assert_eq!(commands.ok(remove).await, expected);
    let upsert = doc! {
        "findAndModify": "jobs", "query": { "_id": 9 }, "update": { "a": 1 }, "upsert": true, "new": true,
    };
    let expected = doc! {
        "lastErrorObject": { "n": 1, "updatedExisting": false, "upserted": 9 }, "value": { "_id": 9, "a": 1 },
    };
    assert_eq!(commands.ok(upsert).await, expected);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_matched_element_is_shown_and_changed() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    commands.ok(doc! { "insert": "rows", "documents": [{ "_id": 1, "a": [1, 2, 3] }] }).await;
    let between = doc! { "$and": [{ "a": { "$gt": 1 } }, { "a": { "$lt": 5 } }] };
    let shown = doc! { "a.$": 1 };
    let found = commands.ok(doc! { "find": "rows", "filter": &between, "projection": &shown }).await;
    assert_eq!(batch(&found).0, [doc! { "_id": 1, "a": [2] }]);
    let modify = |query: &Document| {
        doc! { "findAndModify": "rows", "query": query, "update": { "$inc": { "a.$": 10 } }, "fields": &shown }
    };
    let modified = commands.ok(modify(&between)).await;
    assert_eq!(modified.get_document("value").unwrap(), &doc! { "_id": 1, "a": [2] });
    assert_eq!(all(&commands, "rows").await, [doc! { "_id": 1, "a": [1, 12, 3] }]);

    let computed = doc! { "a": 3, "$expr": { "$eq": ["$_id", 1] } };
    let mut new = modify(&between);
    new.insert("new", true);
    for (command, expected) in [
        (new, 2),
        (modify(&computed), 224),
        (doc! { "find": "rows", "filter": &computed, "projection": &shown }, 224),
        (doc! { "find": "rows", "filter": { "a": 3, "$jsonSchema": {} }, "projection": &shown }, 224),
        (doc! { "find": "rows", "filter": { "_id": 1 }, "projection": &shown }, 51246),
    ] {
        let refused = commands.run(command.clone()).await.unwrap_err();
        assert_eq!(code(&refused), expected, "{command}");
    }
    // An update may compute.
    let change = doc! { "q": computed, "u": { "$set": { "a.$": 0 } } };
    commands.ok(doc! { "update": "rows", "updates": [change] }).await;
    assert_eq!(all(&commands, "rows").await, [doc! { "_id": 1, "a": [1, 12, 0] }]);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retried_batch_does_each_statement_once() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    // The first statement finds no database, and the second creates it: in a retry, the first must not find the second
    // one's data.
    let updates = doc! {
        "update": "rows",
        "updates": [
            { "q": { "_id": 1 }, "u": { "$inc": { "n": 10 } } },
            { "q": { "_id": 1 }, "u": { "$inc": { "n": 1 } }, "upsert": true },
        ],
    };
    let first = commands.run_once(updates.clone(), token(1, 1)).await.unwrap();
    assert_eq!(commands.run_once(updates.clone(), token(1, 1)).await.unwrap(), first);
    assert_eq!(all(&commands, "rows").await, [doc! { "_id": 1, "n": 1 }]);
    commands.run_once(updates.clone(), token(1, 2)).await.unwrap();
    assert_eq!(all(&commands, "rows").await, [doc! { "_id": 1, "n": 12 }]);
    let pipeline = vec![doc! { "$out": "copy" }];
    let out = doc! { "aggregate": "rows", "pipeline": pipeline, "cursor": {} };
    assert_eq!(code(&commands.run_once(out, token(1, 3)).await.unwrap_err()), 50768);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_changes_of_single_documents_are_fast_and_keep_their_order() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    // Each is for one document; more than are proposed at once, and several for the same one.
    let push = |n: i32| doc! { "q": { "_id": n % 7 }, "u": { "$push": { "seen": n } }, "upsert": true };
    let mut updates: Vec<Document> = (0..500).map(push).collect();
    let bulk = |updates: &[Document]| doc! { "update": "rows", "updates": updates.to_vec() };
    let first = commands.run_once(bulk(&updates), token(1, 1)).await.unwrap();
    assert_eq!((first.get_i32("n").unwrap(), first.get_i32("nModified").unwrap()), (500, 493));
    assert_eq!(commands.run_once(bulk(&updates), token(1, 1)).await.unwrap(), first);
    let seen = |row: &Document| -> Vec<i32> {
        row.get_array("seen").unwrap().iter().map(|n| n.as_i32().unwrap()).collect()
    };
    let rows = all(&commands, "rows").await;
    assert_eq!(seen(&rows[3]), (0..500).filter(|n| n % 7 == 3).collect::<Vec<_>>());

    // What follows a refused one has no turn, although it was proposed already.
    updates[100] = doc! { "q": { "_id": 0 }, "u": { "$push": { "_id": 1 } } };
    let stopped = commands.run_once(bulk(&updates), token(1, 2)).await.unwrap();
    assert_eq!(stopped.get_i32("n").unwrap(), 100);
    assert_eq!(refused(&stopped)[0].0, 100);
    assert_eq!(commands.run_once(bulk(&updates), token(1, 2)).await.unwrap(), stopped);
    let length: usize = all(&commands, "rows").await.iter().map(|row| seen(row).len()).sum();
    assert_eq!(length, 600);
    let mut unordered = bulk(&updates);
    unordered.insert("ordered", false);
    assert_eq!(commands.ok(unordered).await.get_i32("n").unwrap(), 499);
    set.stop().await;
}

/// The answers are those of MongoDB 8.3.7.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upsert_fails_for_its_insert_only_if_nothing_matches() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    let cart =
        doc! { "_id": 1, "items": [{ "sku": "tea", "qty": 1 }], "tags": ["new"], "people": ["ada", "bob"] };
    commands.ok(doc! { "insert": "carts", "documents": [cart] }).await;
    let cases: [(Document, bson::Bson); 5] = [
        (doc! { "_id": 1, "items.sku": "tea" }, doc! { "$inc": { "items.$.qty": 1 } }.into()),
        (doc! { "_id": 1, "tags": "new" }, doc! { "$addToSet": { "tags": "sale" } }.into()),
        (doc! { "_id": 1, "tags": "new" }, doc! { "$pull": { "tags": "sale" } }.into()),
        (doc! { "people": { "$all": ["ada", "bob"] } }, doc! { "$inc": { "messages": 1 } }.into()),
        (doc! { "_id": 1 }, vec![doc! { "$set": { "n": { "$size": "$items" } } }].into()),
    ];
    let updates: Vec<_> = cases.iter().map(|(q, u)| doc! { "q": q, "u": u, "upsert": true }).collect();
    let reply = commands.run_once(doc! { "update": "carts", "updates": &updates }, token(1, 1)).await;
    assert_eq!(reply.unwrap(), doc! { "n": 5, "nModified": 5 });
    let (query, update) = &cases[0];
    let modify =
        doc! { "findAndModify": "carts", "query": query, "update": update, "upsert": true, "new": true };
    let items = commands.ok(modify).await.get_document("value").unwrap().get_array("items").unwrap().clone();
    assert_eq!(items, [doc! { "sku": "tea", "qty": 3 }.into()]);

    let reply = commands.ok(doc! { "update": "empty", "updates": updates, "ordered": false }).await;
    let errors = reply.get_array("writeErrors").unwrap().iter();
    let codes: Vec<_> = errors.map(|error| error.as_document().unwrap().get_i32("code").unwrap()).collect();
    assert_eq!(codes, [2, 2, 2, 54, 17124]);
    assert_eq!(commands.ok(doc! { "count": "empty" }).await, doc! { "n": 0 });
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resent_grant_does_not_undo_a_revocation() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    let roles = async || {
        let reply = commands.ok(doc! { "usersInfo": "ada" }).await;
        reply.get_array("users").unwrap()[0].as_document().unwrap().get_array("roles").unwrap().len()
    };
    let grant = doc! { "grantRolesToUser": "ada", "roles": ["read"] };
    // A refused command leaves its token unused.
    assert_eq!(code(&commands.run_once(grant.clone(), token(1, 1)).await.unwrap_err()), 11);
    commands.ok(doc! { "createUser": "ada", "pwd": "a long password", "roles": [] }).await;
    let first = commands.run_once(grant.clone(), token(1, 1)).await.unwrap();
    assert_eq!(roles().await, 1);

    commands.ok(doc! { "revokeRolesFromUser": "ada", "roles": ["read"] }).await;
    assert_eq!(commands.run_once(grant.clone(), token(1, 1)).await.unwrap(), first);
    assert_eq!(roles().await, 0);
    commands.run_once(doc! { "updateUser": "ada", "customData": {} }, token(1, 2)).await.unwrap();
    let stale = commands.run_once(grant, token(1, 1)).await.unwrap_err();
    assert_eq!(crate::tests::reason(&stale).0, coffer_proto::wire::reason::STALE_RETRY_TOKEN);
    assert_eq!(roles().await, 0);
    set.stop().await;
}
