//! Checks that a replica set without faults serves clients.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bson::doc;
use coffer_client::{ClientOptions, FindOptions};

use crate::cluster::Cluster;
use crate::faults::tenants;

/// The database for these writes, separate from those of the workloads.
const DATABASE: &str = "chaos-recovery";

/// Waits until all members are ready under one leader and a new client can write and query, regardless of what other
/// clients have left open, and until they have the keys of all tenants.
///
/// # Errors
/// If that takes longer than `deadline`; with the ends of the members' logs.
pub async fn serves_again(cluster: &mut Cluster, deadline: Duration) -> anyhow::Result<()> {
    let since = Instant::now();
    cluster.wait_serving(deadline).await?;
    let left = deadline.saturating_sub(since.elapsed()).max(Duration::from_secs(1));
    let client = cluster.client_with(ClientOptions { deadline: left, ..ClientOptions::default() })?;
    let rounds = client.database(DATABASE).collection("rounds");
    let written = rounds.insert_one(doc! { "round": true }).await;
    written.with_context(|| cluster.log_tails()).context("a write after all members are serving")?;
    let found = rounds.find_one(&doc! { "round": true }, FindOptions::default()).await;
    let found =
        found.with_context(|| cluster.log_tails()).context("a query after all members are serving")?;
    ensure!(found.is_some(), "a query misses a document written before it");
    let left = deadline.saturating_sub(since.elapsed()).max(Duration::from_secs(1));
    tenants::all_open(cluster, left).await.with_context(|| cluster.log_tails())
}
