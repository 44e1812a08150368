//! The ways in which a tenant could store more than its quota.

use bson::spec::BinarySubtype;
use bson::{Binary, Document, doc};
use coffer_proto::v1::InsertRequest;
use rand::RngExt;

use super::{OVER_QUOTA, Tenancy, begin, code_of, commit};
use crate::tests::commands::code;
use crate::tests::mongo::session;
use crate::tests::tenants::{count, eventually, insert};

const MIB: u64 = 1 << 20;
const INVALID_NAMESPACE: i32 = 73;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn out_stops_at_the_quota_and_leaves_nothing() {
    let mut tenancy = Tenancy::start().await;
    tenancy.insert_noise("acme_shop", 1).await;
    tenancy.set_quota("acme", MIB).await;
    let out = |copies: i32| {
        let pipeline = [
            doc! { "$project": { "_id": 0, "noise": 1, "copy": { "$range": [0, copies] } } },
            doc! { "$unwind": "$copy" },
            doc! { "$out": "copies" },
        ];
        doc! { "aggregate": "c", "pipeline": pipeline.to_vec(), "cursor": {}, "$db": "acme_shop" }
    };
    tenancy.wire.ok(out(4)).await;
    assert_eq!(tenancy.wire.code(out(1000)).await, OVER_QUOTA);
    let stats = tenancy.wire.ok(doc! { "dbStats": 1, "$db": "acme_shop" }).await;
    assert_eq!((stats.get_i32("collections").unwrap(), stats.get_i32("objects").unwrap()), (2, 5));
    tenancy.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_client_writes_to_a_temporary_name() {
    let mut tenancy = Tenancy::start().await;
    insert(&tenancy.client, "acme_shop", vec![doc! {}]).await;
    let name = "tmp.agg_out.mine";
    let namespace = format!("acme_shop.{name}");
    let pipeline = |stage| doc! { "aggregate": "c", "pipeline": [stage], "cursor": {} };
    for command in [
        doc! { "insert": name, "documents": [{}] },
        doc! { "create": name },
        doc! { "createIndexes": name, "indexes": [{ "key": { "a": 1 }, "name": "a" }] },
        doc! { "update": name, "updates": [{ "q": {}, "u": {}, "upsert": true }] },
        doc! { "findAndModify": name, "update": {}, "upsert": true },
        doc! { "cloneCollectionAsCapped": "c", "toCollection": name, "size": 4096 },
        doc! { "renameCollection": "acme_shop.c", "to": &namespace },
        doc! { "bulkWrite": 1, "ops": [{ "insert": 0, "document": {} }], "nsInfo": [{ "ns": &namespace }] },
        doc! { "applyOps": [{ "op": "i", "ns": &namespace, "o": { "_id": 1 } }] },
        pipeline(doc! { "$out": name }),
        pipeline(doc! { "$merge": name }),
    ] {
        let refused = tenancy.client.database("acme_shop").run_command(&command).await;
        assert_eq!(refused.err().and_then(|error| error.code()), Some(INVALID_NAMESPACE), "{command}");
    }
    let request = InsertRequest { database: "acme_shop".to_owned(), ..crate::tests::insert(name, [doc! {}]) };
    assert_eq!(code(&tenancy.member().documents().insert(request).await.unwrap_err()), INVALID_NAMESPACE);
    let stats = tenancy.wire.ok(doc! { "dbStats": 1, "$db": "acme_shop" }).await;
    assert_eq!(stats.get_i32("collections").unwrap(), 1);
    tenancy.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_the_quota_refuses_creates_no_database() {
    let mut tenancy = Tenancy::start().await;
    tenancy.insert_noise("acme_shop", 100).await;
    tenancy.set_quota("acme", MIB / 8).await;
    let inserted = tenancy.wire.run(doc! { "insert": "c", "documents": [{}], "$db": "acme_new" }).await;
    assert_eq!(code_of(&inserted), OVER_QUOTA);
    // The refusal concerns only the statements for this tenant.
    let bulk = doc! {
        "bulkWrite": 1, "ordered": false, "$db": "admin",
        "ops": [{ "insert": 0, "document": {} }, { "insert": 1, "document": {} }],
        "nsInfo": [{ "ns": "acme_new.c" }, { "ns": "globex_shop.c" }],
    };
    let reply = tenancy.wire.run(bulk).await;
    assert_eq!((code_of(&reply), reply.get_i32("nInserted").unwrap()), (OVER_QUOTA, 1));
    assert_eq!(tenancy.member().serving().engine.databases().id("acme_new"), None);
    tenancy.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_count_as_usage_and_are_trimmed_to_the_quota() {
    let mut tenancy = Tenancy::start().await;
    for _ in 0..32 {
        tenancy.insert_noise("acme_shop", 8).await;
        tenancy
            .wire
            .ok(doc! { "delete": "c", "deletes": [{ "q": {}, "limit": 0 }], "$db": "acme_shop" })
            .await;
    }
    tenancy.wire.ok(doc! { "drop": "c", "$db": "acme_shop" }).await;
    assert!(tenancy.stored_bytes("acme").await > MIB);
    tenancy.set_quota("acme", MIB / 2).await;
    let collection = tenancy.client.database("acme_shop").collection("c");
    assert_eq!(collection.insert_one(doc! {}).await.unwrap_err().code(), Some(OVER_QUOTA));

    tenancy.set.set_clocks(20_000);
    eventually(async || collection.insert_one(doc! {}).await).await;
    eventually(async || match tenancy.stored_bytes("acme").await {
        bytes if bytes <= MIB / 2 => Ok(()),
        bytes => Err(bytes),
    })
    .await;
    tenancy.set.stop().await;
}

/// Starts a member whose tenant acme is far beyond its quota, with 100 documents and an index in `acme_shop.c`.
async fn start_at_the_quota() -> Tenancy {
    let mut tenancy = Tenancy::start().await;
    tenancy.insert_noise("acme_shop", 100).await;
    tenancy.wire.ok(create_index("c", "a")).await;
    tenancy.set_quota("acme", MIB / 8).await;
    tenancy
}

fn create_index(collection: &str, field: &str) -> Document {
    doc! { "createIndexes": collection, "indexes": [{ "key": { field: 1 }, "name": field }], "$db": "acme_shop" }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_quota_refuses_only_new_indexes_and_collections_also_in_transactions() {
    let mut tenancy = start_at_the_quota().await;
    let create = |name: &str| doc! { "create": name, "$db": "acme_shop" };
    tenancy.wire.ok(create_index("c", "a")).await;
    assert_ne!(code_of(&tenancy.wire.run(create("c")).await), OVER_QUOTA);
    let view = doc! { "create": "v", "viewOn": "c", "pipeline": [], "$db": "acme_shop" };
    for command in [create_index("c", "b"), create("new"), view] {
        assert_eq!(tenancy.wire.code(command).await, OVER_QUOTA);
    }
    for (id, command) in [(1, create_index("new", "a")), (2, create("new"))] {
        begin(&mut tenancy.wire, id, command).await;
        assert_eq!(commit(&mut tenancy.wire, id).await, OVER_QUOTA);
    }
    let delete = doc! { "delete": "c", "deletes": [{ "q": {}, "limit": 1 }], "$db": "acme_shop" };
    begin(&mut tenancy.wire, 3, delete).await;
    tenancy.wire.ok(super::within(3, doc! { "commitTransaction": 1, "$db": "admin" })).await;
    tenancy.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn validators_and_views_count_toward_the_quota() {
    let mut tenancy = Tenancy::start().await;
    let filter = |fill: &str| doc! { "a": { "$ne": fill.repeat(50_000) } };
    tenancy.wire.ok(doc! { "create": "c", "validator": filter("a"), "$db": "acme_shop" }).await;
    let view =
        doc! { "create": "v", "viewOn": "c", "pipeline": [{ "$match": filter("a") }], "$db": "acme_shop" };
    tenancy.wire.ok(view).await;
    // Events alone would refuse writes only at twice the quota.
    tenancy.set_quota("acme", 100_000).await;

    let validate = |validator| doc! { "collMod": "c", "validator": validator, "$db": "acme_shop" };
    let change_view =
        doc! { "collMod": "v", "viewOn": "c", "pipeline": [{ "$match": filter("b") }], "$db": "acme_shop" };
    for command in [doc! { "create": "new", "$db": "acme_shop" }, validate(filter("b")), change_view] {
        assert_eq!(tenancy.wire.code(command).await, OVER_QUOTA);
    }
    tenancy.wire.ok(validate(filter("a"))).await;
    tenancy.wire.ok(validate(doc! {})).await;
    tenancy.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletes_follow_a_refused_insert_unless_the_batch_can_be_retried() {
    let mut tenancy = start_at_the_quota().await;
    let insert = doc! { "insert": 0, "document": {} };
    let delete = doc! { "delete": 0, "filter": {}, "multi": false };
    let mut bulk = doc! {
        "bulkWrite": 1, "ordered": false, "nsInfo": [{ "ns": "acme_shop.c" }], "$db": "admin",
        "ops": [&insert, &delete, &delete, &insert, &insert, &delete, &insert],
    };
    let reply = tenancy.wire.ok(bulk.clone()).await;
    let counts = ["nInserted", "nDeleted", "nErrors"].map(|field| reply.get_i32(field).unwrap());
    assert_eq!((code_of(&reply), counts), (OVER_QUOTA, [0, 3, 4]));

    bulk.extend(doc! { "lsid": session(1), "txnNumber": 1_i64 });
    assert_eq!(code_of(&tenancy.wire.run(bulk).await), OVER_QUOTA);
    assert_eq!(count(&tenancy.client, "acme_shop").await.unwrap(), 97);
    tenancy.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documents_of_any_size_exceed_the_quota_by_at_most_one_write() {
    let mut random = coffer_testkit::seeded();
    for (bytes, in_batch, quota) in
        [(100, 200, MIB), (10_000, 1, MIB), (500_000, 1, 10 * MIB), (8 << 20, 1, 10 * MIB)]
    {
        let mut tenancy = Tenancy::start().await;
        insert(&tenancy.client, "acme_shop", vec![doc! {}]).await;
        // Small entries of indexes lower the average size of a memtable's entries.
        for field in ["a", "b", "c"] {
            tenancy.wire.ok(create_index("c", field)).await;
        }
        tenancy.set_quota("acme", quota).await;
        let mut acknowledged = 0;
        let mut noise = || {
            let mut noise = vec![0_u8; bytes];
            random.fill(&mut noise[..]);
            doc! { "noise": Binary { subtype: BinarySubtype::Generic, bytes: noise } }
        };
        loop {
            let documents = Vec::from_iter((0..in_batch).map(|_| noise()));
            let reply =
                tenancy.wire.run(doc! { "insert": "c", "documents": documents, "$db": "acme_shop" }).await;
            // A command that is refused as a whole has no count.
            acknowledged += u64::try_from(reply.get_i32("n").unwrap_or(0)).unwrap() * bytes as u64;
            assert!(
                acknowledged <= quota + (in_batch * bytes) as u64,
                "{acknowledged} bytes in documents of {bytes}"
            );
            if code_of(&reply) == OVER_QUOTA {
                break;
            }
        }
        assert!(acknowledged > quota / 4, "only {acknowledged} bytes in documents of {bytes}");
        assert!(tenancy.stored_bytes("acme").await >= acknowledged);
        tenancy.set.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_build_of_an_index_fails_at_the_quota() {
    let mut random = coffer_testkit::seeded();
    let mut tenancy = Tenancy::start().await;
    let mut word = || String::from_iter((0..100).map(|_| random.random_range('a'..='z')));
    insert(&tenancy.client, "acme_shop", Vec::from_iter((0..10_000).map(|_| doc! { "word": word() }))).await;
    let flushed_bytes = async |tenancy: &Tenancy| {
        let engine = tenancy.member().serving().engine.clone();
        engine.tenants().flush_for_quota(engine.databases().id("acme_shop").unwrap()).unwrap();
        tenancy.stored_bytes("acme").await
    };
    let quota = flushed_bytes(&tenancy).await + MIB / 2;
    tenancy.set_quota("acme", quota).await;

    let keys =
        [doc! { "word": 1 }, doc! { "word": -1 }, doc! { "word": 1, "a": 1 }, doc! { "word": 1, "b": 1 }];
    let indexes = Vec::from_iter(keys.iter().map(|key| doc! { "key": key, "name": key.to_string() }));
    let refused =
        tenancy.wire.run(doc! { "createIndexes": "c", "indexes": indexes, "$db": "acme_shop" }).await;
    assert_eq!(code_of(&refused), OVER_QUOTA, "{refused}");
    assert!(flushed_bytes(&tenancy).await <= quota);

    let grams = doc! { "name": "grams", "tokenizer": { "type": "nGram", "minGram": 4, "maxGram": 6 } };
    let definition = doc! { "analyzer": "grams", "analyzers": [grams], "mappings": { "dynamic": true } };
    let create =
        doc! { "createSearchIndexes": "c", "indexes": [{ "definition": definition }], "$db": "acme_shop" };
    // The command itself makes the first step of the build, which may already be too large.
    if code_of(&tenancy.wire.run(create).await) != OVER_QUOTA {
        let shop = tenancy.client.database("acme_shop");
        eventually(async || {
            let listed = shop.run_command(&doc! { "listSearchIndexes": "c" }).await.unwrap().to_string();
            if listed.contains("FAILED") && listed.contains("storage quota") { Ok(()) } else { Err(listed) }
        })
        .await;
    }
    assert!(flushed_bytes(&tenancy).await <= quota);
    insert(&tenancy.client, "acme_shop", vec![doc! {}]).await;
    tenancy.set.stop().await;
}
