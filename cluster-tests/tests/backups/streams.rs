//! A restored replica set reuses log indexes, so the tokens of its predecessor must mean nothing to it.

use bson::doc;
use coffer_cluster_tests::change_stream::{HISTORY_LOST, Scope, events_after, token_of_now};
use coffer_cluster_tests::mongo_connection::refusal_code;

use super::{back_up, builder, finish};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_set_refuses_old_tokens_and_streams_its_own_writes() -> anyhow::Result<()> {
    let mut cluster = builder("backup-streams").members(1).start().await?;
    let address = cluster.member(1).address().to_owned();
    let scope = Scope::Collection("shop", "orders");
    let client = cluster.client()?;
    let orders = client.database("shop").collection("orders");
    orders.insert_one(doc! { "_id": "in the backup" }).await?;
    let store = back_up(&cluster).await?;
    let old = token_of_now(&address, scope).await?;
    orders.insert_one(doc! { "_id": "in its log" }).await?;
    client.backups().ship_log().await?;
    let events = events_after(&address, scope, &old, 1).await?;
    assert_eq!(events[0].get_document("fullDocument")?, &doc! { "_id": "in its log" });

    cluster.restore(&["--from", &store]).await?;
    let new = token_of_now(&address, scope).await?;
    cluster.client()?.database("shop").collection("orders").insert_one(doc! { "_id": "restored" }).await?;
    let refused = events_after(&address, scope, &old, 1).await.unwrap_err();
    assert_eq!(refusal_code(&refused), Some(HISTORY_LOST), "{refused:#}");
    let events = events_after(&address, scope, &new, 1).await?;
    assert_eq!(events[0].get_document("fullDocument")?, &doc! { "_id": "restored" });
    finish(cluster, &[])
}
