//! What change streams refuse, so that silence never stands for "no changes", and what must not end them.

use bson::{Document, doc};
use coffer_cluster_tests::ClusterBuilder;
use coffer_cluster_tests::change_stream::{ChangeStream, Scope, events_after};
use coffer_cluster_tests::mongo_connection::{MongoConnection, refusal_code};

fn insert(database: &str, collection: &str) -> Document {
    doc! { "insert": collection, "documents": [{}], "$db": database }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_token_of_another_collection_is_refused() -> anyhow::Result<()> {
    let cluster = ClusterBuilder::new("foreign-token").members(1).start().await?;
    let address = cluster.member(1).address();
    let mut connection = MongoConnection::open(address).await?;
    let mut orders = ChangeStream::open(address, Scope::Collection("shop", "orders"), doc! {}).await?;
    for collection in ["orders", "people"] {
        connection.run(&insert("shop", collection), None).await?;
    }
    let event = orders.take(1).await?.remove(0);
    let token = event.get_document("_id")?.get_str("_data")?;
    let refused = events_after(address, Scope::Collection("shop", "people"), token, 1).await.map(drop);
    assert_eq!(refused.as_ref().err().and_then(refusal_code), Some(280), "{refused:?}");
    let next = events_after(address, Scope::Database("shop"), token, 1).await?;
    assert_eq!(next[0].get_document("ns")?.get_str("coll")?, "people");
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_of_the_oplog_is_sent_to_change_streams() -> anyhow::Result<()> {
    let cluster = ClusterBuilder::new("no-oplog").members(1).start().await?;
    let mut connection = MongoConnection::open(cluster.member(1).address()).await?;
    for mut command in [
        doc! { "find": "oplog.rs", "tailable": true, "awaitData": true },
        doc! { "find": "oplog.rs", "sort": { "$natural": -1 }, "limit": 1 },
        doc! { "count": "oplog.rs" },
        doc! { "aggregate": "oplog.rs", "pipeline": [], "cursor": {} },
    ] {
        command.insert("$db", "local");
        let refused = connection.run(&command, None).await.unwrap_err();
        assert_eq!(refusal_code(&refused), Some(115), "{refused:#}");
        assert!(format!("{refused:#}").contains("change streams"), "{refused:#}");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_over_the_set_outlives_the_drop_of_a_database_that_it_filters_out() -> anyhow::Result<()> {
    let cluster = ClusterBuilder::new("filtered-drop").members(1).start().await?;
    let address = cluster.member(1).address();
    let mut writer = MongoConnection::open(address).await?;
    let reader = MongoConnection::open(address).await?;
    let filter = Some(doc! { "ns.db": { "$in": ["shop", "stock"] } });
    let (mut stream, _) = ChangeStream::open_on(reader, Scope::Set, doc! {}, filter, 0).await?;
    for command in
        [insert("scratch", "rows"), doc! { "dropDatabase": 1, "$db": "scratch" }, insert("shop", "rows")]
    {
        writer.run(&command, None).await?;
    }
    assert_eq!(stream.take(1).await?[0].get_document("ns")?.get_str("db")?, "shop");
    cluster.finish()
}
