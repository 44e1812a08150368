//! What holds for a customer key in every service, and moves between them. `make compare` runs the tests with the real
//! Vault; the others have its recorded answers.

mod conformance;
mod moving;
mod standby;

use std::time::Duration;

use anyhow::ensure;
use bson::doc;
use coffer_client::CountOptions;
use coffer_cluster_tests::{Cluster, wait_for};

const SOON: Duration = Duration::from_secs(60);

/// Runs `coffer`, which must succeed, and returns its output.
async fn run(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<String> {
    Ok(cluster.coffer(arguments).await?.succeeded()?.stdout)
}

/// Adds a document, and finds it with the `documents` that were added before.
async fn write(cluster: &Cluster, documents: &mut u64) -> anyhow::Result<()> {
    let orders = cluster.client()?.database("shop").collection("orders");
    orders.insert_one(doc! {}).await?;
    *documents += 1;
    ensure!(orders.count(&doc! {}, CountOptions::default()).await?.count == *documents);
    Ok(())
}

/// Waits until the inventory of keys contains `text`.
pub(crate) async fn inventory_says(cluster: &Cluster, text: &str) -> anyhow::Result<()> {
    wait_for(text, SOON, async || {
        let list = run(cluster, &["kms", "inventory"]).await.map_err(|error| format!("{error:#}"))?;
        if list.contains(text) { Ok(()) } else { Err(list) }
    })
    .await
}

/// Waits until `coffer kms can-retire` succeeds with these arguments.
pub(crate) async fn until_retirable(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<()> {
    wait_for("nothing to need the key", SOON, async || {
        run(cluster, &[&["kms", "can-retire"], arguments].concat())
            .await
            .map(drop)
            .map_err(|error| format!("{error:#}"))
    })
    .await
}

/// Sets up backups to a new directory, and returns its path when the first is complete.
pub(crate) async fn back_up(cluster: &Cluster) -> anyhow::Result<String> {
    let store = cluster.folder().join("store").display().to_string();
    std::fs::create_dir(&store)?;
    run(cluster, &["backup", "set", "--to", &store]).await?;
    backed_up(cluster, 0).await?;
    Ok(store)
}

/// Waits for a backup after the one with the id `known`, and returns its id when no job runs.
pub(crate) async fn backed_up(cluster: &Cluster, known: u64) -> anyhow::Result<u64> {
    let backups = cluster.client()?.backups();
    wait_for("a backup, and no job", SOON, async || {
        let status = backups.show().await.map_err(|error| error.to_string())?;
        let newest = status.newest.as_ref().filter(|backup| backup.id > known && status.job.is_none());
        newest.map(|backup| backup.id).ok_or_else(|| format!("{status:?}"))
    })
    .await
}
