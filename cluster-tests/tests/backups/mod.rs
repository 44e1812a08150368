//! Backups and restores. The format, and stores that misbehave, are tested in `coffer-archive`.

mod bucket;
mod busy;
mod deleting;
mod kept_copies;
mod keys;
mod kinds;
mod moments;
mod outage;
mod partial;
mod proxy;
mod s3;
#[cfg(any(feature = "simulation", feature = "bench"))]
mod stores;
mod streams;
mod transactions;

use std::time::Duration;

use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};

const SOON: Duration = Duration::from_secs(60);

/// How many random moments a test restores. Each restore starts a new member, so only runs with random seeds, as in `make soak`, take many.
fn restored_moments() -> usize {
    if std::env::var_os(coffer_testkit::seeds::RANDOM_VARIABLE).is_some() { 50 } else { 10 }
}

fn builder(name: &str) -> ClusterBuilder {
    ClusterBuilder::new(name).settings(|settings| _ = settings.text("backup.ship_interval", "200ms"))
}

/// With so short an interval, any delay on a busy machine is an alert too.
fn finish(cluster: Cluster, expected_errors: &[&str]) -> anyhow::Result<()> {
    cluster.finish_expecting(&[&["CK0080"], expected_errors].concat())
}

/// Runs `coffer`, which must succeed, and returns its output.
async fn run(cluster: &Cluster, arguments: &[&str]) -> anyhow::Result<String> {
    Ok(cluster.coffer(arguments).await?.succeeded()?.stdout)
}

/// Sets up backups to a new directory, and returns its path when the first is complete.
async fn back_up(cluster: &Cluster) -> anyhow::Result<String> {
    let store = cluster.folder().join("store").display().to_string();
    std::fs::create_dir(&store)?;
    run(cluster, &["backup", "set", "--to", &store]).await?;
    idle(cluster).await?;
    Ok(store)
}

/// Waits until there is a backup and no job, and returns the backup's id.
async fn idle(cluster: &Cluster) -> anyhow::Result<u64> {
    newer(cluster, 0).await
}

/// The same for a backup after the one with the id `known`.
async fn newer(cluster: &Cluster, known: u64) -> anyhow::Result<u64> {
    let backups = cluster.client()?.backups();
    // Backups yield to other work, so a large backup can take over a minute on a busy machine.
    wait_for("a backup, and no job", 3 * SOON, async || {
        let status = backups.show().await.map_err(|error| error.to_string())?;
        let newest = status.newest.as_ref().filter(|backup| backup.id > known && status.job.is_none());
        newest.map(|backup| backup.id).ok_or_else(|| format!("{status:?}"))
    })
    .await
}

/// Waits until the leader has an alert, or no longer has it.
async fn alert(cluster: &Cluster, kind: &str, is_open: bool) -> anyhow::Result<()> {
    let keys = cluster.client()?.key_admin();
    wait_for(&format!("the alert {kind} to be open: {is_open}"), SOON, async || {
        let leader = cluster.leader().await.map_err(|error| format!("{error:#}"))?;
        let open =
            keys.alerts(cluster.member(leader).address(), false).await.map_err(|error| error.to_string())?;
        if open.alerts.iter().any(|alert| alert.kind == kind) == is_open {
            Ok(())
        } else {
            Err(format!("{open:?}"))
        }
    })
    .await
}

/// Makes a directory unavailable as an unmounted share is, or available again.
fn mount(store: &str, is_mounted: bool) -> std::io::Result<()> {
    let away = format!("{store}.away");
    if is_mounted { std::fs::rename(away, store) } else { std::fs::rename(store, away) }
}
