//! Followers with slow disks: they cause no election, reads don't wait for them, and no write fails.

use std::time::{Duration, Instant};

use anyhow::ensure;
use bson::doc;
use coffer_client::{ClientOptions, FindOptions};
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants};
use coffer_testkit::seeded;

const SOON: Duration = Duration::from_secs(30);

/// How many times the followers' disks become slow.
const ROUNDS: usize = 3;

/// The timeout of a write.
const DEADLINE: Duration = Duration::from_secs(5);

/// A round lasts three syncs at most, so reads that waited for them would be fewer.
const READS_IN_ROUND: usize = 4;

/// The leader and its term, if all members agree.
async fn reign(cluster: &mut Cluster) -> anyhow::Result<(u64, u64)> {
    let leader = cluster.wait_serving(SOON).await?;
    Ok((leader, cluster.member(leader).status().await?.term))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_with_slow_disks_depose_nobody_and_fail_no_write() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut cluster = ClusterBuilder::new("slow-followers").quick_elections().chaos_build().start().await?;
    let client = cluster.client_with(ClientOptions { deadline: DEADLINE, ..ClientOptions::default() })?;
    let options = LoadOptions { longest_write: DEADLINE + Duration::from_secs(1), ..LoadOptions::default() };
    let load = Load::start(&client, &options, &mut rng);
    load.progress(100, SOON).await?;
    let documents = client.database("other").collection("documents");
    documents.insert_one(doc! { "_id": 1 }).await?;
    let before = reign(&mut cluster).await?;
    let followers: Vec<u64> = cluster.ids().into_iter().filter(|id| *id != before.0).collect();

    let mut reads = 0;
    for _ in 0..ROUNDS {
        for id in &followers {
            cluster.member(*id).chaos("disk slow-sync 2000ms").await?;
        }
        // Writes wait for the current sync, and for their own; reads continue.
        let begun = Instant::now();
        let wanted = load.acknowledged() + options.writers as u64 + 1;
        while load.acknowledged() < wanted {
            ensure!(begun.elapsed() < SOON, "{} of {wanted} writes", load.acknowledged());
            ensure!(documents.find_one(&doc! { "_id": 1 }, FindOptions::default()).await?.is_some());
            reads += 1;
        }
        ensure!(reign(&mut cluster).await? == before, "another leads, or anew\n{}", cluster.log_tails());
        for id in &followers {
            cluster.member(*id).chaos("disk heal").await?;
        }
        load.progress(50, SOON).await?;
    }
    ensure!(reads >= ROUNDS * READS_IN_ROUND, "only {reads} reads passed the slow writes");
    ensure!(reign(&mut cluster).await? == before, "another leads, or anew");
    let ledger = load.stop().await?;
    ensure!(ledger.counts[1..] == [0, 0], "writes failed: {:?}", ledger.counts);
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    cluster.finish()
}
