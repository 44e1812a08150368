//! Clients that die, stop reading, flood, and leave everything open: each fault has its effect, and no request of other
//! clients fails.

use std::time::Duration;

use anyhow::{Context, ensure};
use bson::doc;
use coffer_client::{Collection, FindOptions, InsertManyOptions};
use coffer_cluster_tests::chaos::serves_again;
use coffer_cluster_tests::faults::clients::{Line, client_faults, open_cursors};
use coffer_cluster_tests::faults::{ClusterUnderTest, Injection};
use coffer_cluster_tests::{Cluster, ClusterBuilder};
use coffer_testkit::seeded;
use futures::TryStreamExt;

const SOON: Duration = Duration::from_secs(30);

/// Open cursors of a client when it is killed.
const CURSORS: usize = 1000;

/// The additional memory that a member may use for them.
const MOST_BYTES: u64 = 100 << 20;

const DOCUMENTS: i64 = 5000;

/// Typical requests, with a separate driver: a write, a query of several batches, one by `_id`.
async fn use_it(cluster: &Cluster, number: i64) -> anyhow::Result<()> {
    let things: Collection = cluster.client()?.database("shop").collection("things");
    things.insert_one(doc! { "_id": number, "text": "x".repeat(100) }).await.context("a write")?;
    let options = FindOptions { batch_size: 2, ..FindOptions::default() };
    let found: Vec<_> = things
        .find(&doc! { "_id": { "$gte": number - 4 } }, options)
        .await
        .context("a query")?
        .try_collect()
        .await?;
    ensure!(
        found.iter().any(|thing| thing.get_i64("_id").ok() == Some(number)),
        "{number} is not among them"
    );
    let one = things.find_one(&doc! { "_id": number }, FindOptions::default()).await;
    ensure!(one.context("a query by _id")?.is_some(), "{number} is not found by its _id");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn others_go_on_beside_clients_that_do_wrong() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut field = ClusterUnderTest::new(ClusterBuilder::new("chaos-faults-clients").start().await?);
    for (number, mut fault) in (0..).zip(client_faults()) {
        let name = fault.name();
        let injection = fault.install(&mut field, &mut rng).await?;
        ensure!(matches!(injection, Injection::Installed(_)), "{name}: {injection:?}");
        use_it(&field.cluster, 2 * number).await.with_context(|| format!("beside {name}: {injection:?}"))?;
        fault.lift(&mut field).await?;
        ensure!(field.is_quiet(), "{name} holds something");
        serves_again(&mut field.cluster, SOON).await.with_context(|| format!("after {name}"))?;
        use_it(&field.cluster, 2 * number + 1).await.with_context(|| format!("after {name}"))?;
    }
    field.cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_client_with_a_thousand_cursors_costs_others_nothing() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("thousand-cursors").start().await?;
    let things = cluster.client()?.database("shop").collection("things");
    let documents = (0..DOCUMENTS).map(|id| doc! { "_id": id, "text": "x".repeat(1000) });
    things.insert_many(documents, InsertManyOptions::default()).await?;
    let leader = cluster.wait_serving(SOON).await?;
    // The first read, which fills caches, isn't counted.
    things.find(&doc! {}, FindOptions::default()).await?.try_collect::<Vec<_>>().await?;
    let before = cluster.member_mut(leader).resident_bytes()?;

    let line = Line::to(cluster.member(leader).address()).await?;
    let client = coffer_client::Client::connect(coffer_client::ClientOptions {
        learn_members: false,
        ..coffer_client::ClientOptions::new([line.address()])
    })?;
    let (opened, refused) = open_cursors(&client, "shop", "things", CURSORS).await;
    ensure!(opened == CURSORS, "{opened} cursors were opened: {refused:?}");
    let open = cluster.member_mut(leader).resident_bytes()?;
    drop(line);

    // Other clients can read and write immediately, and open any number of cursors.
    for number in 0..20 {
        use_it(&cluster, DOCUMENTS + number).await?;
    }
    let (others, refused) = open_cursors(&cluster.client()?, "shop", "things", CURSORS / 4).await;
    ensure!(others == CURSORS / 4, "another client could open {others} cursors: {refused:?}");
    let after = cluster.member_mut(leader).resident_bytes()?;
    eprintln!(
        "memory of the leader: {} MiB, {} with the cursors, {} later",
        before >> 20,
        open >> 20,
        after >> 20
    );
    for now in [open, after] {
        ensure!(now < before + MOST_BYTES, "{} MiB became {}", before >> 20, now >> 20);
    }
    // Nor do they delay a member's shutdown.
    cluster.member_mut(leader).terminate()?;
    let status = cluster.member_mut(leader).exited(SOON).await?;
    ensure!(status.success(), "member {leader} ended with {status}");
    use_it(&cluster, 2 * DOCUMENTS).await?;
    cluster.finish()
}
