//! A write whose effect fits no entry of the log reaches every member whole, also one that was down.

use std::time::Duration;

use anyhow::Context;
use bson::doc;
use coffer_client::CountOptions;
use coffer_cluster_tests::{ClusterBuilder, invariants};

const SOON: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_effect_that_spans_entries_survives_an_absent_member_and_a_kill() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("large-effects").start().await?;
    let options = coffer_client::ClientOptions {
        deadline: SOON,
        ..coffer_client::ClientOptions::new(cluster.endpoints())
    };
    let shop = coffer_client::Client::connect(options)?.database("shop");
    let index = doc! { "key": { "text": 1, "numbers": 1 }, "name": "both" };
    shop.run_command(&doc! { "createIndexes": "things", "indexes": [index] }).await?;
    let leader = cluster.leader().await?;
    let absent = cluster.ids().into_iter().find(|id| *id != leader).context("a follower")?;
    cluster.member_mut(absent).kill();

    // A small document with 45 MB of index keys.
    let things = shop.collection("things");
    let text = "t".repeat(18_000);
    let before = cluster.member(leader).status().await?.last_log_index;
    things.insert_one(doc! { "text": &text, "numbers": Vec::from_iter(0..2500) }).await?;
    assert!(cluster.member(leader).status().await?.last_log_index >= before + 3, "it spans entries");

    cluster.kill_all()?;
    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;
    invariants::hashes_agree(&mut cluster, "shop", SOON).await?;
    for number in [0, 2499] {
        let filter = doc! { "text": &text, "numbers": number };
        assert_eq!(things.count(&filter, CountOptions::default()).await?.count, 1);
    }
    cluster.finish()
}
