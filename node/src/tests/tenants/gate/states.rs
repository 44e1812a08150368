//! What a suspension or a removal does to work that has begun before it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use bson::{Document, doc};
use coffer_client::tenants::{RestoreTenantRequest, total_usage};
use coffer_proto::message;
use coffer_proto::v1::{FindRequest, InsertRequest};
use coffer_replica::PausePoint;
use coffer_testkit::planted::{Bug, assert_found};
use futures::future::join_all;

use super::{SUSPENDED, Tenancy, begin, code_of, commit, within};
use crate::tests::commands::{batch, code};
use crate::tests::mongo::Wire;
use crate::tests::tenants::{count, insert, set_rule, start_with_backups, until_details};
use crate::tests::{batches, bson, until};

fn increment() -> Document {
    doc! { "update": "c", "updates": [{ "q": { "_id": 1 }, "u": { "$inc": { "n": 1 } } }], "$db": "acme_shop" }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_and_a_restore_lose_no_acknowledged_write_and_no_usage() {
    let (set, client) = start_with_backups().await;
    set_rule(&client).await;
    let databases = ["acme_shop", "acme_mail"];
    for database in databases {
        insert(&client, database, vec![doc! { "_id": -1_i64 }]).await;
    }
    let next_id = AtomicU64::new(0);
    let write_until_refused = async |writer: usize| {
        let collection = client.database(databases[writer % 2]).collection("c");
        let mut acknowledged = Vec::new();
        loop {
            let id = next_id.fetch_add(1, Ordering::Relaxed).cast_signed();
            match collection.insert_one(doc! { "_id": id }).await {
                Ok(_) => acknowledged.push(id),
                Err(_) => return acknowledged,
            }
        }
    };
    let remove = async {
        until("some writes", || async { next_id.load(Ordering::Relaxed) > 200 }).await;
        let usage = total_usage(&until_details(&client, "acme", |_| true).await);
        client.tenants().remove("acme", true).await.unwrap();
        usage
    };
    let (acknowledged, usage) = tokio::join!(join_all((0..32).map(write_until_refused)), remove);
    client.tenants().restore(message!(RestoreTenantRequest { name: "acme".to_owned() })).await.unwrap();
    let details = until_details(&client, "acme", |details| {
        details.restore.as_ref().is_some_and(|restore| restore.finished_ms != 0)
    })
    .await;
    assert_eq!(details.restore.as_ref().unwrap().failure, "");
    until_details(&client, "acme", |details| total_usage(details).0 >= usage.0).await;

    let mut present = BTreeSet::new();
    for database in databases {
        let reply =
            client.database(database).run_command(&doc! { "distinct": "c", "key": "_id" }).await.unwrap();
        present.extend(reply.get_array("values").unwrap().iter().map(|id| id.as_i64().unwrap()));
    }
    let lost = Vec::from_iter(acknowledged.concat().into_iter().filter(|id| !present.contains(id)));
    assert!(lost.is_empty(), "{lost:?}");
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_write_follows_a_suspension_in_the_log() {
    let tenancy = Tenancy::start().await;
    insert(&tenancy.client, "acme_shop", vec![doc! {}]).await;
    for _ in 0..10 {
        let writes = AtomicU64::new(0);
        let last_index = AtomicU64::new(0);
        let write_until_refused = async |_| {
            let mut documents = tenancy.member().documents();
            let request =
                InsertRequest { database: "acme_shop".to_owned(), ..crate::tests::insert("c", [doc! {}]) };
            loop {
                match documents.insert(request.clone()).await {
                    Ok(reply) => last_index.fetch_max(reply.get_ref().applied_index, Ordering::Relaxed),
                    Err(status) => return assert_eq!(code(&status), SUSPENDED),
                };
                writes.fetch_add(1, Ordering::Relaxed);
            }
        };
        let suspend = async {
            until("some writes", || async { writes.load(Ordering::Relaxed) > 32 }).await;
            tenancy.set_suspended("acme", true).await;
        };
        tokio::join!(join_all((0..16).map(write_until_refused)), suspend);
        let suspended_at =
            tenancy.member().serving().engine.system().tenants().unwrap().named("acme").unwrap().1;
        assert!(last_index.into_inner() < suspended_at);
        tenancy.set_suspended("acme", false).await;
    }
    tenancy.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_a_commit_nor_a_waiting_write_follows_the_last_state_of_a_removed_tenant() {
    let mut tenancy = Tenancy::start().await;
    insert(&tenancy.client, "acme_shop", vec![doc! { "_id": 1, "n": 0 }]).await;
    begin(&mut tenancy.wire, 1, increment()).await;
    // This write is admitted, and then waits for the transaction's lock.
    let operations = tenancy.cost("acme").operations;
    let mut waiting = Wire::open(&tenancy.member().address).await;
    waiting.send(0, increment()).await.unwrap();
    until("the admission", || async { tenancy.cost("acme").operations > operations }).await;

    tenancy.set.pause_points.pause_at(&[PausePoint::TenantRecordStored], 1);
    let Tenancy { set, client, mut wire } = tenancy;
    let write = async {
        set.until_paused(async || false).await;
        let codes = [commit(&mut wire, 1).await, code_of(&waiting.receive().await.unwrap().1)];
        set.pause_points.resume();
        codes
    };
    let tenants = client.tenants();
    let (removed, codes) = tokio::join!(tenants.remove("acme", true), write);
    removed.unwrap();
    assert_eq!(codes, [SUSPENDED; 2]);
    set.stop().await;
}

#[test]
fn a_planted_write_after_a_removal_is_found() {
    assert_found(Bug::WriteAfterRemoval, "neither_a_commit_nor_a_waiting_write");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_suspension_refuses_open_transactions_and_cursors() {
    let mut tenancy = Tenancy::start().await;
    insert(&tenancy.client, "acme_shop", vec![doc! { "_id": 1, "n": 0 }]).await;
    // More than the connection buffers, so that the member still has batches to read.
    for _ in 0..2 {
        tenancy.insert_noise("acme_shop", 600).await;
    }
    let find = doc! { "find": "c", "batchSize": 1, "$db": "acme_shop" };
    begin(&mut tenancy.wire, 1, increment()).await;
    begin(&mut tenancy.wire, 2, find.clone()).await;
    begin(&mut tenancy.wire, 3, find.clone()).await;
    let (_, cursor) = batch(&tenancy.wire.ok(find.clone()).await);
    let watch =
        doc! { "aggregate": "c", "pipeline": [{ "$changeStream": {} }], "cursor": {}, "$db": "acme_shop" };
    let (_, stream) = batch(&tenancy.wire.ok(watch).await);
    let request = FindRequest { database: "acme_shop".to_owned(), ..crate::tests::find("c") };
    let typed = tenancy.member().documents().find(request.clone()).await.unwrap().into_inner();

    tenancy.set_suspended("acme", true).await;
    assert_eq!(commit(&mut tenancy.wire, 1).await, SUSPENDED);
    assert_eq!(commit(&mut tenancy.wire, 2).await, SUSPENDED);
    assert_eq!(tenancy.wire.code(within(3, find)).await, SUSPENDED);
    for id in [cursor, stream] {
        let more = doc! { "getMore": id, "collection": "c", "$db": "acme_shop" };
        assert_eq!(tenancy.wire.code(more).await, SUSPENDED);
    }
    assert_eq!(code(&batches(typed).await.unwrap_err()), SUSPENDED);
    let by_id = FindRequest { filter: bson(doc! { "_id": 1 }), ..request };
    assert_eq!(code(&tenancy.member().documents().find(by_id).await.unwrap_err()), SUSPENDED);

    tenancy.set_suspended("acme", false).await;
    let (found, _) =
        batch(&tenancy.wire.ok(doc! { "find": "c", "filter": { "_id": 1 }, "$db": "acme_shop" }).await);
    assert_eq!(found, [doc! { "_id": 1, "n": 0 }]);
    tenancy.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_of_the_whole_set_ends_only_where_it_would_show_a_document_of_a_suspended_tenant() {
    let mut tenancy = Tenancy::start().await;
    insert(&tenancy.client, "acme_shop", vec![doc! { "_id": 1, "n": 0 }]).await;
    let watch = |options: Document| {
        let mut stage = doc! { "allChangesForCluster": true, "fullDocument": "updateLookup" };
        stage.extend(options);
        doc! { "aggregate": 1, "pipeline": [{ "$changeStream": stage }], "cursor": {}, "$db": "admin" }
    };
    let after = |reply: Document| {
        doc! { "resumeAfter": reply.get_document("cursor").unwrap().get("postBatchResumeToken").unwrap() }
    };
    let before_update = after(tenancy.wire.ok(watch(doc! {})).await);
    tenancy.wire.ok(increment()).await;
    let after_update = after(tenancy.wire.ok(watch(doc! {})).await);
    // Writes to the tenant's database that show no document, as the member's own work makes them during a suspension.
    tenancy.wire.ok(doc! { "delete": "c", "deletes": [{ "q": {}, "limit": 0 }], "$db": "acme_shop" }).await;
    let indexes = [doc! { "key": { "n": 1 }, "name": "n" }];
    tenancy.wire.ok(doc! { "createIndexes": "c", "indexes": indexes.to_vec(), "$db": "acme_shop" }).await;
    tenancy.set_suspended("acme", true).await;
    insert(&tenancy.client, "globex_shop", vec![doc! {}]).await;

    assert_eq!(tenancy.wire.code(watch(before_update.clone())).await, SUSPENDED);
    assert_eq!(batch(&tenancy.wire.ok(watch(after_update)).await).0.len(), 2);
    tenancy.set_suspended("acme", false).await;
    assert_eq!(batch(&tenancy.wire.ok(watch(before_update)).await).0.len(), 3);
    tenancy.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_members_own_work_goes_on_for_a_suspended_tenant() {
    let mut set = crate::tests::ReplicaSet::new(crate::tests::limits(), 1 << 30, false);
    set.config.storage.expiry_interval = coffer_replica::Span::millis(1000);
    set.elect(1).await;
    let client = set.client();
    set_rule(&client).await;
    let wire = Wire::open(&set.member(1).address).await;
    let mut tenancy = Tenancy { set, client, wire };
    insert(&tenancy.client, "acme_shop", vec![doc! { "at": bson::DateTime::now() }, doc! {}]).await;
    let index = doc! { "key": { "at": 1 }, "name": "at", "expireAfterSeconds": 2 };
    tenancy.wire.ok(doc! { "createIndexes": "c", "indexes": [index], "$db": "acme_shop" }).await;
    tenancy.set_suspended("acme", true).await;

    let engine = tenancy.member().serving().engine.clone();
    let database = engine.databases().id("acme_shop").unwrap();
    until("the expiry", || async { engine.catalogs().list_collections(database).unwrap()[0].documents == 1 })
        .await;
    drop(engine);
    assert_eq!(count(&tenancy.client, "acme_shop").await.unwrap_err().code(), Some(SUSPENDED));
    let removed = tenancy.client.tenants().remove("acme", true).await.unwrap();
    assert_eq!(removed.dropped_databases, ["acme_shop"]);
    tenancy.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_tenant_fails_only_its_own_statements_of_a_batch() {
    const ILLEGAL_OPERATION: i32 = 20;
    let mut tenancy = Tenancy::start().await;
    insert(&tenancy.client, "acme_shop", vec![doc! {}]).await;
    tenancy.client.tenants().remove("acme", true).await.unwrap();
    let bulk = doc! {
        "bulkWrite": 1, "ordered": false, "$db": "admin",
        "ops": [{ "insert": 0, "document": {} }, { "insert": 1, "document": {} }],
        "nsInfo": [{ "ns": "acme_shop.c" }, { "ns": "globex_shop.c" }],
    };
    let reply = tenancy.wire.ok(bulk).await;
    assert_eq!((code_of(&reply), reply.get_i32("nInserted").unwrap()), (ILLEGAL_OPERATION, 1));
    tenancy.set.stop().await;
}
