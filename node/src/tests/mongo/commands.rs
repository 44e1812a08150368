//! Commands over the wire protocol.

use bson::{Document, Timestamp, doc};

use super::{Wire, session};
use crate::tests::commands::{Commands, as_of_driver, batch, code, samples};
use crate::tests::{ReplicaSet, limits, until};

async fn one_member() -> (ReplicaSet, Wire) {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let wire = Wire::open(&set.leader().await.address).await;
    (set, wire)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_answers_alike_over_both_protocols() {
    let (one, mut wire) = one_member().await;
    let (other, _) = one_member().await;
    let grpc = Commands::of(other.leader().await);
    let fields = |reply: Document| {
        let of_wire = ["ok", "operationTime", "$clusterTime", "connectionId"];
        reply
            .into_iter()
            .map(|(field, _)| field)
            .filter(|field| !of_wire.contains(&&**field))
            .collect::<Vec<_>>()
    };
    let of_connection =
        |command: &Document| command.contains_key("saslContinue") || command.contains_key("logout");
    for command in samples().into_iter().filter(|command| !of_connection(command)) {
        let reply = wire.run(as_of_driver(command.clone())).await;
        assert!(reply.contains_key("operationTime"), "{command}");
        let over_wire = reply.get_i32("code").map_or_else(|_| Ok(fields(reply.clone())), Err);
        assert_ne!(over_wire, Err(59), "{command}");
        assert_eq!(
            over_wire,
            grpc.run(command.clone()).await.map(fields).map_err(|status| code(&status)),
            "{command}"
        );
    }
    one.stop().await;
    other.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_missing_has_the_code_that_clients_expect() {
    let (set, mut wire) = one_member().await;
    let pipeline = |stage: Document| doc! { "aggregate": "rows", "pipeline": [stage], "cursor": {} };
    let with = |mut command: Document, further: Document| {
        command.extend(further);
        command
    };
    let strict = |command| with(command, doc! { "apiVersion": "1", "apiStrict": true });
    for (command, expected) in [
        (doc! { "atlasVersion": 1 }, 59),
        (doc! { "ping": 1, "apiVersion": "2" }, 322),
        (doc! { "ping": 1, "apiStrict": true }, 4886600),
        (doc! { "dbStats": 1, "apiVersion": "1" }, 0),
        (strict(doc! { "find": "rows" }), 0),
        (strict(doc! { "dbStats": 1 }), 323),
        (strict(doc! { "find": "rows", "noCursorTimeout": true }), 323),
        (strict(pipeline(doc! { "$indexStats": {} })), 323),
        (doc! { "getParameter": 1, "unknown": 1 }, 72),
        (doc! { "hello": 1, "maxAwaitTimeMS": 1 }, 31368),
    ] {
        assert_eq!(wire.code(command.clone()).await, expected, "{command}");
    }
    for database in ["admin", "config", "local"] {
        let within = |command| with(command, doc! { "$db": database });
        for read in
            [doc! { "find": "system.users" }, doc! { "listCollections": 1 }, pipeline(doc! { "$skip": 0 })]
        {
            assert_eq!(batch(&wire.ok(within(read)).await), (vec![], 0));
        }
        for write in
            [doc! { "create": "x" }, pipeline(doc! { "$out": "x" }), pipeline(doc! { "$merge": "x" })]
        {
            assert_eq!(wire.code(within(write)).await, 20);
        }
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_is_listed_until_it_is_killed_or_its_client_leaves() {
    let (set, mut wire) = one_member().await;
    let address = &set.leader().await.address;
    let never = Timestamp { time: 2, increment: 0 };
    let waits = doc! {
        "find": "rows", "readConcern": { "level": "local", "afterClusterTime": never }, "lsid": session(1),
    };
    let listed = || async {
        let pipeline = [doc! { "$currentOp": {} }, doc! { "$match": { "ns": "shop.rows", "op": "query" } }];
        let list = doc! { "aggregate": 1, "pipeline": pipeline.to_vec(), "cursor": {}, "$db": "admin" };
        batch(&Wire::open(address).await.ok(list).await).0
    };
    for way in ["killOp", "killSessions", "disconnect"] {
        let mut reader = Wire::open(address).await;
        reader.send(0, waits.clone()).await.unwrap();
        until("the read is listed", || async { listed().await.len() == 1 }).await;
        let found = wire.ok(doc! { "currentOp": 1, "command.find": "rows" }).await;
        let id = found.get_array("inprog").unwrap()[0].as_document().unwrap().get("opid");
        if way != "disconnect" {
            wire.ok(if way == "killOp" {
                doc! { way: 1, "op": id, "$db": "admin" }
            } else {
                doc! { way: [session(1)] }
            })
            .await;
            assert_eq!(reader.receive().await.unwrap().1.get_i32("code").unwrap(), 11601);
        }
        drop(reader);
        until("the read has ended", || async { listed().await.is_empty() }).await;
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statistics_count_what_was_done() {
    let (set, mut wire) = one_member().await;
    wire.ok(doc! { "insert": "rows", "documents": [{ "_id": 2 }, { "_id": 1 }] }).await;
    let (_, cursor) = batch(&wire.ok(doc! { "find": "rows", "batchSize": 0 }).await);
    let part = |reply: Document, path: &[&str]| {
        path.iter().fold(reply.into(), |inner: bson::Bson, field| {
            inner.as_document().unwrap().get(field).unwrap().clone()
        })
    };
    for (command, path, expected) in [
        (doc! { "dataSize": "shop.rows" }, &["size"][..], 28_i64.into()),
        (doc! { "dbHash": 1 }, &["collections", "rows"], "64258d12ae15fcc412284d681e8eef12".into()),
        (doc! { "top": 1 }, &["totals", "shop.rows", "insert", "count"], 1_i64.into()),
        (doc! { "serverStatus": 1 }, &["opcounters", "query"], 1_i64.into()),
        (doc! { "serverStatus": 1 }, &["connections", "current"], 1.into()),
        (doc! { "serverStatus": 1 }, &["metrics", "cursor", "open", "total"], 1_i64.into()),
        (doc! { "replSetGetStatus": 1 }, &["myState"], 1.into()),
        (doc! { "killCursors": "other", "cursors": [cursor] }, &["cursorsKilled"], bson::bson!([cursor])),
    ] {
        assert_eq!(part(wire.ok(command).await, path), expected, "{path:?}");
    }
    wire.ok(doc! { "dropDatabase": 1 }).await;
    assert!(!wire.ok(doc! { "top": 1 }).await.to_string().contains("rows"));
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_can_be_larger_than_the_largest_document() {
    let (set, mut wire) = one_member().await;
    let text = |letter: &str| letter.repeat((16 << 20) - doc! { "_id": 1, "a": "" }.to_vec().unwrap().len());
    wire.ok(doc! { "insert": "rows", "documents": [{ "_id": 1, "a": text("a") }] }).await;
    wire.ok(doc! { "update": "rows", "updates": [{ "q": {}, "u": { "$set": { "a": text("b") } } }] }).await;
    let replaced = wire.ok(doc! { "findAndModify": "rows", "update": { "_id": 1, "a": text("c") } }).await;
    assert!(replaced.get_document("value").unwrap().get_str("a").unwrap() == text("b"));
    let found = wire.ok(doc! { "find": "rows", "filter": { "_id": 1, "a": { "$in": [text("c")] } } }).await;
    assert_eq!(batch(&found).0.len(), 1);
    for too_large in [
        doc! { "insert": "rows", "documents": [{ "_id": 2, "a": text("a") + "a" }] },
        doc! { "update": "rows", "updates": [{ "q": {}, "u": { "_id": 1, "a": text("a") + "a" } }] },
    ] {
        assert!(wire.run(too_large).await.contains_key("writeErrors"));
    }
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_deletion_stops_and_keeps_the_rest() {
    const DOCUMENTS: i32 = 20_000;
    let set = crate::tests::ReplicaSet::start_on_simulated_disks().await;
    let address = &set.leader().await.address;
    let mut wire = Wire::open(address).await;
    wire.ok(
        doc! { "insert": "rows", "documents": Vec::from_iter((0..DOCUMENTS).map(|id| doc! { "_id": id })) },
    )
    .await;

    // The first batch of the deletion waits for the disks.
    set.disks.values().for_each(|disk| disk.hold_syncs(""));
    let mut deleter = Wire::open(address).await;
    deleter.send(0, doc! { "delete": "rows", "deletes": [{ "q": {}, "limit": 0 }] }).await.unwrap();
    let id = crate::tests::tenants::eventually(async || {
        let found = Wire::open(address).await.ok(doc! { "currentOp": 1, "command.delete": "rows" }).await;
        let listed = found.get_array("inprog").unwrap().first().ok_or("the deletion is not listed")?;
        Ok::<_, &str>(listed.as_document().unwrap().get("opid").cloned())
    })
    .await;
    wire.ok(doc! { "killOp": 1, "op": id, "$db": "admin" }).await;
    set.disks.values().for_each(|disk| disk.release_syncs());

    let reply = deleter.receive().await.unwrap().1;
    let error = reply.get_array("writeErrors").map_or(&reply, |errors| errors[0].as_document().unwrap());
    assert_eq!(error.get_i32("code").unwrap(), 11601, "{reply}");
    assert!(wire.ok(doc! { "count": "rows" }).await.get_i32("n").unwrap() > DOCUMENTS / 2);
    set.stop().await;
}
