//! A follower that has missed more than its memory holds catches up within its budget.

use std::time::Duration;

use anyhow::{Context, ensure};
use coffer_client::ClientOptions;
use coffer_cluster_tests::ClusterBuilder;
use coffer_cluster_tests::write_load::bulk;
use coffer_testkit::seeded;

const SOON: Duration = Duration::from_secs(120);

const BUDGET_MIB: u64 = 512;

/// The missed entries have 780 MiB, which the leader's log still keeps.
const ENTRIES: i64 = 260;
const ENTRY_BYTES: usize = 3 << 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_has_missed_many_large_entries_keeps_its_budget() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("catch-up").chaos_build().settings(|settings| {
        settings.text("limits.memory", &format!("{BUDGET_MIB}MiB"));
    });
    let mut cluster = builder.start().await?;
    let leader = cluster.leader().await?;
    let absent = cluster.ids().into_iter().find(|id| *id != leader).context("a follower")?;
    let generation = cluster.member(absent).status().await?.generation;
    cluster.member_mut(absent).kill();
    let client = cluster.client_with(ClientOptions { deadline: SOON, ..ClientOptions::default() })?;
    bulk(&client.database("shop").collection("large"), 0, ENTRIES, ENTRY_BYTES, &mut seeded()).await?;

    cluster.member_mut(absent).start()?;
    cluster.wait_serving(SOON).await?;
    cluster.wait_converged(SOON).await?;
    let status = cluster.member(absent).status().await?;
    ensure!(status.generation == generation, "the follower has received a copy instead of the entries");
    for member in cluster.members_mut() {
        let (id, peak_mib) = (member.id(), member.peak_resident_bytes()? >> 20);
        eprintln!("member {id}: at most {peak_mib} MiB resident; {leader} led, and {absent} was absent");
        ensure!(id != absent || peak_mib <= BUDGET_MIB, "the follower had {peak_mib} MiB resident");
    }
    cluster.finish()
}
