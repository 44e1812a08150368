//! Which tenant a database name belongs to, and what members and backups keep of a tenant besides its databases.

mod custom_data;
mod joining;
mod memory;
mod split;

use bson::doc;

use super::{ReplicaSet, insert, limits};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_driver_renames_a_collection_into_another_database() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let client = set.client();
    insert(&client, "shop", vec![doc! {}]).await;
    let rename = doc! { "renameCollection": "shop.c", "to": "archive.c" };
    client.database("admin").run_command(&rename).await.unwrap();
    assert_eq!(super::count(&client, "archive").await.unwrap(), 1);
    set.stop().await;
}
