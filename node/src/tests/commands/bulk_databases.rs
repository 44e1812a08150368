//! `bulkWrite` over several databases.

use bson::{Document, doc};
use coffer_proto::v1::RunCommandRequest;

use super::{Commands, ReplicaSet, batch, bson, limits, token};

fn bulk(operations: &[Document], ordered: bool) -> Document {
    let namespaces = ["shop.rows", "other.rows", "late.rows"].map(|name| doc! { "ns": name });
    doc! { "bulkWrite": 1, "ops": operations, "nsInfo": namespaces.to_vec(), "ordered": ordered }
}

fn insert(namespace: i32, id: i32) -> Document {
    doc! { "insert": namespace, "document": { "_id": id } }
}

fn increment(namespace: i32) -> Document {
    doc! { "update": namespace, "filter": { "_id": 1 }, "updateMods": { "$inc": { "n": 1 } } }
}

async fn rows(commands: &Commands, database: &str) -> Vec<Document> {
    let database = database.to_owned();
    let command = bson(doc! { "find": "rows" });
    batch(&commands.send(RunCommandRequest { database, command, ..Default::default() }).await.unwrap()).0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_repeats_nothing_even_if_a_database_has_appeared() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    let operations = [
        increment(2),
        increment(1),
        insert(0, 1),
        insert(1, 1),
        increment(0),
        increment(0),
        increment(1),
        increment(0),
    ];
    let first = commands.run_once(bulk(&operations, true), token(1, 1)).await.unwrap();
    commands.ok(bulk(&[insert(2, 9)], true)).await;
    assert_eq!(commands.run_once(bulk(&operations, true), token(1, 1)).await.unwrap(), first);
    assert_eq!(rows(&commands, "shop").await, [doc! { "_id": 1, "n": 3 }]);
    assert_eq!(rows(&commands, "other").await, [doc! { "_id": 1, "n": 1 }]);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_ends_only_an_ordered_batch_in_all_databases() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let commands = Commands::of(set.leader().await);
    for (ordered, expected) in [(true, 0), (false, 1)] {
        commands.ok(bulk(&[insert(0, 1), insert(0, 1), insert(1, 1)], ordered)).await;
        assert_eq!(rows(&commands, "other").await.len(), expected);
    }
    set.stop().await;
}
