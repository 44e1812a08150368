//! What tenants cost in throughput. `make tenants` runs these.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context;
use bson::doc;
use coffer_client::{Client, Collection, FindOptions, InsertManyOptions, UpdateOptions};
use coffer_cluster_tests::ClusterBuilder;
use coffer_cluster_tests::binaries::Binaries;
use futures::future::try_join_all;

use super::{builder, create, with_defaults};

/// Many short turns, because a machine's speed changes within seconds.
const TURNS: usize = 41;
const TURN: Duration = Duration::from_millis(250);

/// Calls of eight clients in a second.
async fn throughput(collection: &Collection, kind: &str) -> anyhow::Result<f64> {
    let (began, document) = (Instant::now(), || doc! { "text": "x".repeat(200) });
    let client = async |own: i32| {
        let (mut calls, filter) = (0.0, doc! { "_id": own });
        while began.elapsed() < TURN {
            match kind {
                "finds" => drop(collection.find_one(&filter, FindOptions::default()).await?),
                "inserts" => drop(collection.insert_one(document()).await?),
                "batches" => {
                    drop(collection.insert_many(vec![document(); 100], InsertManyOptions::default()).await?)
                }
                _ => drop(
                    collection
                        .update_one(&filter, &doc! { "$inc": { "n": 1 } }, UpdateOptions::default())
                        .await?,
                ),
            }
            calls += 1.0;
        }
        anyhow::Ok(calls)
    };
    Ok(try_join_all((0..8).map(client)).await?.iter().sum::<f64>() / began.elapsed().as_secs_f64())
}

/// For each kind of call, prints the quartiles of the first set's throughput / the second's. Returns the medians.
async fn compare(clients: [Client; 2]) -> anyhow::Result<Vec<f64>> {
    let both = clients.map(|client| client.database("acme_shop").collection("c"));
    for collection in &both {
        collection
            .insert_many(Vec::from_iter((0..8).map(|id| doc! { "_id": id })), InsertManyOptions::default())
            .await?;
    }
    let mut medians = Vec::new();
    for kind in ["finds", "updates", "inserts", "batches"] {
        let mut ratios = Vec::new();
        for turn in 0..TURNS {
            let first = throughput(&both[turn % 2], kind).await?;
            let second = throughput(&both[1 - turn % 2], kind).await?;
            ratios.push(if turn % 2 == 0 { first / second } else { second / first });
        }
        ratios.sort_by(f64::total_cmp);
        let [low, median, high] = [1, 2, 3].map(|quarter| ratios[TURNS * quarter / 4]);
        eprintln!("{kind}: {median:.2} ({low:.2} to {high:.2})");
        medians.push(median);
    }
    Ok(medians)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "measures times: `make tenants`"]
async fn a_tenant_has_nine_tenths_of_the_throughput_of_a_set_without_tenants() -> anyhow::Result<()> {
    let (with, client) = with_defaults(builder("tenant-speed")).await?;
    let (without, other) = with_defaults(ClusterBuilder::new("plain-speed").lock_held()).await?;
    create(&with, "acme").await?;
    assert!(compare([client, other]).await?.iter().all(|ratio| *ratio >= 0.9));
    without.finish()?;
    with.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "measures times: `make tenants BEFORE=DIR`"]
async fn a_set_without_tenants_is_as_fast_as_programs_from_before() -> anyhow::Result<()> {
    let dir = std::env::var("COFFER_TEST_BEFORE").context("COFFER_TEST_BEFORE")?;
    let earlier =
        ClusterBuilder::new("earlier-speed").lock_held().programs(Binaries::in_dir(Path::new(&dir))?);
    let (now, client) = with_defaults(ClusterBuilder::new("plain-speed")).await?;
    let (before, other) = with_defaults(earlier).await?;
    assert!(compare([client, other]).await?.iter().all(|ratio| *ratio >= 0.98));
    before.finish()?;
    now.finish()
}
