//! Restores of moments at which a collection's documents violated one of its indexes.

use bson::{Document, doc};
use coffer_client::Client;

use super::{database_outcome, order_database, restore, run, start};
use crate::tests::tenants::{count, eventually, insert, ship_log};

const DUPLICATE_KEY: i32 = 11000;

/// The specifications of the indexes of the collection `c`.
async fn indexes(client: &Client, database: &str) -> Vec<Document> {
    let reply = run(client, database, doc! { "listIndexes": "c" }).await;
    let batch = reply.get_document("cursor").unwrap().get_array("firstBatch").unwrap();
    batch.iter().map(|index| index.as_document().unwrap().clone()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_with_prepare_unique_is_restored_with_its_duplicates_and_refuses_new_ones() {
    let (set, client) = start().await;
    insert(&client, "acme_shop", vec![doc! { "n": 1 }; 2]).await;
    let both = [doc! { "key": { "n": 1 }, "name": "n" }, doc! { "key": { "m": 1 }, "name": "m" }];
    run(&client, "acme_shop", doc! { "createIndexes": "c", "indexes": both.to_vec() }).await;
    run(&client, "acme_shop", doc! { "collMod": "c", "index": { "name": "n", "prepareUnique": true } }).await;
    let expected = indexes(&client, "acme_shop").await;
    let moment = ship_log(&client).await;
    insert(&client, "acme_shop", vec![doc! { "n": 2 }]).await;
    let check = async |database: &str, documents: i32| {
        assert_eq!(count(&client, database).await.unwrap(), documents);
        assert_eq!(indexes(&client, database).await, expected);
        let reply = run(&client, database, doc! { "insert": "c", "documents": [{ "n": 1 }] }).await;
        let error = reply.get_array("writeErrors").unwrap()[0].as_document().unwrap();
        assert_eq!(error.get_i32("code").unwrap(), DUPLICATE_KEY);
    };

    let undo_index = restore(&client, moment, "").await.replaced_index;
    check("acme_shop", 2).await;
    restore(&client, undo_index, "").await;
    check("acme_shop", 3).await;
    let job = order_database(&client, moment, "acme_shop", "acme_old").await;
    assert_eq!(database_outcome(&client, job).await.failure, "");
    check("acme_old", 2).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_moment_of_an_index_build_is_restored_and_the_build_ends_as_it_did() {
    let (set, client) = start().await;
    insert(&client, "acme_shop", vec![doc! { "n": 1 }; 2]).await;
    let create = |unique: bool| doc! { "createIndexes": "c", "indexes": [{ "key": { "n": 1 }, "name": "n", "unique": unique }] };
    let first = ship_log(&client).await;
    let refused = client.database("acme_shop").run_command(&create(true)).await.unwrap_err();
    assert_eq!(refused.code(), Some(DUPLICATE_KEY));
    let failed = ship_log(&client).await;
    run(&client, "acme_shop", create(false)).await;
    let last = ship_log(&client).await;

    let serving = set.member(1).serving();
    let mut moments_with_index = 0;
    for moment in first + 1..=last {
        assert_eq!(restore(&client, moment, "").await.documents, 2);
        eventually(async || serving.engine.catalogs().next_build_stretch().map_or(Ok(()), Err)).await;
        let has_index = indexes(&client, "acme_shop").await.len() == 2;
        assert!(moment > failed || !has_index, "the unique index exists at log index {moment}");
        moments_with_index += usize::from(has_index);
    }
    assert!(moments_with_index >= 2, "the second index is restored during its build and after it");
    drop(serving);
    set.stop().await;
}
