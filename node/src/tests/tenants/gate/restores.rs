//! What the switch of a restore does to writes that have begun before it.

use std::time::Instant;

use bson::{Document, doc};
use coffer_client::tenants::{RestoreTenantRequest, TenantDetails};
use coffer_proto::message;
use coffer_proto::v1::RestoreTarget;
use coffer_proto::v1::restore_target::Target;

use super::{RESTORED, Tenancy, begin, code_of, commit, within};
use crate::tests::mongo::{Wire, session};
use crate::tests::tenants::{eventually, insert, operator, ship_log, until_details};
use crate::tests::{TIMEOUT, until};

/// So many documents that a write of all of them needs several entries.
const DOCUMENTS: i32 = 12_000;
const LAST: i32 = DOCUMENTS - 1;

fn documents() -> Vec<Document> {
    (0..DOCUMENTS).map(|id| doc! { "_id": id, "n": 0, "fill": "x".repeat(300) }).collect()
}

fn insert_into(collection: &str, documents: Vec<Document>) -> Document {
    doc! { "insert": collection, "documents": documents, "$db": "acme_shop" }
}

fn increment(collection: &str, filter: Document) -> Document {
    let update = doc! { "q": filter, "u": { "$inc": { "n": 1 } }, "multi": true };
    doc! { "update": collection, "updates": [update], "$db": "acme_shop" }
}

/// A member with backups, and the log index at which the collection `acme_shop.c` has one document.
async fn start() -> (Tenancy, u64) {
    let tenancy = Tenancy::start().await;
    operator::set_store(&tenancy.set, "store").await;
    insert(&tenancy.client, "acme_shop", vec![doc! { "_id": 1, "n": 0 }]).await;
    let moment = ship_log(&tenancy.client).await;
    (tenancy, moment)
}

impl Tenancy {
    /// Restores acme with `suffix`, which is empty for a restore in place.
    async fn restore(&self, log_index: u64, suffix: &str) {
        let target = Some(RestoreTarget { target: Some(Target::LogIndex(log_index)) });
        let request =
            message!(RestoreTenantRequest { name: "acme".to_owned(), target, suffix: suffix.to_owned() });
        let id = self.client.tenants().restore(request).await.unwrap().id;
        let has_ended = |details: &TenantDetails| {
            details.restore.as_ref().is_some_and(|restore| restore.id == id && restore.finished_ms != 0)
        };
        assert_eq!(until_details(&self.client, "acme", has_ended).await.restore.unwrap().failure, "");
    }

    async fn count(&self, collection: &str, filter: Document) -> i32 {
        let command = doc! { "count": collection, "query": filter };
        self.client.database("acme_shop").run_command(&command).await.unwrap().get_i32("n").unwrap()
    }

    /// Sends `command` on a connection of its own, and waits until the gate has admitted it.
    async fn send(&self, command: Document) -> Wire {
        let operations = self.cost("acme").operations;
        let mut wire = Wire::open(&self.member().address).await;
        wire.send(0, command).await.unwrap();
        until("the admission", || async { self.cost("acme").operations > operations }).await;
        wire
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_write_of_several_steps_continues_after_the_switch() {
    let (mut tenancy, _) = start().await;
    for collection in ["updated", "deleted"] {
        tenancy.wire.ok(insert_into(collection, documents())).await;
    }
    for collection in ["inserted", "merged"] {
        tenancy.wire.ok(doc! { "create": collection, "$db": "acme_shop" }).await;
    }
    let moment = ship_log(&tenancy.client).await;

    // The locks of this transaction stop each write at its last document.
    begin(&mut tenancy.wire, 1, increment("updated", doc! { "_id": LAST })).await;
    for command in [
        increment("deleted", doc! { "_id": LAST }),
        insert_into("inserted", vec![doc! { "_id": LAST }]),
        insert_into("merged", vec![doc! { "_id": 1 }]),
        increment("c", doc! { "_id": 1 }),
    ] {
        tenancy.wire.ok(within(1, command)).await;
    }
    let mut single = tenancy.send(insert_into("inserted", vec![doc! { "_id": LAST }])).await;
    let mut writes = Vec::new();
    for command in [
        // No index serves this filter, so the update passes the earlier documents in a search without entries.
        increment("updated", doc! { "$expr": { "$eq": [{ "$abs": "$_id" }, LAST] } }),
        increment("updated", doc! {}),
        doc! { "delete": "deleted", "deletes": [{ "q": {}, "limit": 0 }], "$db": "acme_shop" },
        insert_into("inserted", documents()),
        doc! { "aggregate": "c", "pipeline": [{ "$merge": "merged" }], "cursor": {}, "$db": "acme_shop" },
    ] {
        writes.push(tenancy.send(command).await);
    }
    until("the first parts", || async {
        tenancy.count("updated", doc! { "n": 1 }).await > 0
            && tenancy.count("deleted", doc! {}).await < DOCUMENTS
            && tenancy.count("inserted", doc! {}).await > 0
    })
    .await;

    tenancy.restore(moment, "").await;
    assert_eq!(commit(&mut tenancy.wire, 1).await, RESTORED);
    for (place, write) in writes.iter_mut().enumerate() {
        let reply = write.receive().await.unwrap().1;
        // The cursor of `$merge` ends too, if its first batch comes after the switch.
        let is_cursor_ended =
            place == 4 && reply.get_str("codeName").is_ok_and(|name| name == "QueryPlanKilled");
        assert!(code_of(&reply) == RESTORED || is_cursor_ended, "{place}: {reply}");
        assert!(!reply.contains_key("errorLabels"), "{reply}");
    }
    // A write of one step has seen nothing of the replaced state, so it follows the switch.
    assert_eq!(code_of(&single.receive().await.unwrap().1), 0);
    for (collection, count) in [("updated", DOCUMENTS), ("deleted", DOCUMENTS), ("merged", 0)] {
        assert_eq!(tenancy.count(collection, doc! { "n": 0 }).await, count, "{collection}");
    }
    assert_eq!(tenancy.count("inserted", doc! {}).await, 1);

    assert_eq!(code_of(&tenancy.wire.ok(increment("updated", doc! {})).await), 0);
    assert_eq!(tenancy.count("updated", doc! { "n": 1 }).await, DOCUMENTS);
    tenancy.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_restore_in_place_ends_the_transactions_of_its_tenant() {
    let (mut tenancy, moment) = start().await;
    let committed = |id| within(id, doc! { "commitTransaction": 1, "$db": "admin" });
    begin(&mut tenancy.wire, 1, increment("c", doc! {})).await;
    tenancy.restore(moment, "~copy").await;
    tenancy.wire.ok(committed(1)).await;

    let insert_in = |database: &str| doc! { "insert": "c", "documents": [{}], "$db": database };
    begin(&mut tenancy.wire, 2, insert_in("globex_shop")).await;
    for id in [3, 4] {
        begin(&mut tenancy.wire, id, doc! { "find": "c", "$db": "acme_shop" }).await;
    }
    tenancy.restore(moment, "").await;
    tenancy.wire.ok(committed(2)).await;
    // The switch didn't know the database acme_new.
    for (id, database) in [(3, "acme_shop"), (4, "acme_new")] {
        let reply = tenancy.wire.run(within(id, insert_in(database))).await;
        assert_eq!((code_of(&reply), reply.get("errorLabels")), (RESTORED, None), "{database}");
    }
    tenancy.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_member_refuses_the_retry_of_a_write_that_a_restore_has_interrupted() {
    let (mut tenancy, _) = start().await;
    tenancy.wire.ok(insert_into("updated", documents())).await;
    let moment = ship_log(&tenancy.client).await;
    let update = |id: i32| doc! { "q": { "_id": id }, "u": { "$inc": { "n": 1 } } };
    let updates = Vec::from_iter((0..DOCUMENTS).map(update));
    let retryable = doc! { "update": "updated", "updates": updates, "lsid": session(2), "txnNumber": 1_i64, "$db": "acme_shop" };

    // The lock of this transaction stops the update at its last document.
    begin(&mut tenancy.wire, 1, increment("updated", doc! { "_id": LAST })).await;
    let mut first_attempt = tenancy.send(retryable.clone()).await;
    until("the first parts", || async { tenancy.count("updated", doc! { "n": 1 }).await > 0 }).await;
    tenancy.restore(moment, "").await;
    assert_eq!(commit(&mut tenancy.wire, 1).await, RESTORED);
    assert_eq!(code_of(&first_attempt.receive().await.unwrap().1), RESTORED);

    // After this checkpoint, the start doesn't apply the switch again.
    tenancy.member().serving().engine.databases().last_checkpoint(Instant::now() + TIMEOUT).unwrap();
    tenancy.set.kill(1);
    tenancy.set.start_member(1).await;
    let unchanged = doc! { "count": "updated", "query": { "n": 0 } };
    eventually(async || tenancy.client.database("acme_shop").run_command(&unchanged).await).await;
    let reply = Wire::open(&tenancy.member().address).await.run(retryable).await;
    assert_eq!(code_of(&reply), RESTORED, "{reply}");
    assert_eq!(tenancy.count("updated", doc! { "n": 0 }).await, DOCUMENTS);
    tenancy.set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_entries_of_an_oplog_are_not_applied_across_a_restore() {
    let (mut tenancy, moment) = start().await;
    let entry = |id: i32| doc! { "op": "i", "ns": "acme_shop.c", "o": { "_id": id } };
    // The lock of this transaction stops the command at its second entry.
    begin(&mut tenancy.wire, 1, insert_into("c", vec![doc! { "_id": 3 }])).await;
    let mut replay = Wire::open(&tenancy.member().address).await;
    replay.send(0, doc! { "applyOps": [entry(2), entry(3), entry(4)], "$db": "admin" }).await.unwrap();
    until("the first entry", || async { tenancy.count("c", doc! {}).await == 2 }).await;
    tenancy.restore(moment, "").await;
    assert_eq!(commit(&mut tenancy.wire, 1).await, RESTORED);
    assert_eq!(code_of(&replay.receive().await.unwrap().1), RESTORED);
    assert_eq!(tenancy.count("c", doc! {}).await, 1);
    tenancy.set.stop().await;
}
