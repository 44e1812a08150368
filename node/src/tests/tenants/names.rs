//! Which tenant a database name belongs to, and what members and backups keep of a tenant besides its databases.

mod custom_data;
mod joining;
pub(super) mod leaving;
mod memory;
#[cfg(feature = "migration-tests")]
mod split;

use bson::doc;
use coffer_document::ErrorCode;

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn customers_whose_names_differ_in_case_never_share_a_tenant() {
    let set = ReplicaSet::start_with(1, limits(), 1 << 30).await;
    let client = set.client();
    super::set_rule(&client).await;
    for (first, same_customer, other_customer) in
        [("acme_shop", "acme_Mail", "Acme_chat"), ("X1_shop", "X1_mail", "x1_chat")]
    {
        insert(&client, first, vec![doc! {}]).await;
        // The tenant remembers the spelling without any database.
        client.database(first).drop().await.unwrap();
        let refusal = client.database(other_customer).collection("c").insert_one(doc! {}).await.unwrap_err();
        assert_eq!(refusal.code(), Some(ErrorCode::DatabaseDifferCase as i32), "{refusal}");
        insert(&client, same_customer, vec![doc! {}]).await;
    }
    set.stop().await;
}
