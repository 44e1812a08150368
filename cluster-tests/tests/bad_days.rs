//! What the command line says and does on an operator's bad days. `coffer-node`'s tests cover the members' side.

use std::time::Duration;

use anyhow::ensure;
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};

const SOON: Duration = Duration::from_secs(60);

/// Waits until the alert `kind` is open, or until it has ended.
async fn until_alert(cluster: &Cluster, kind: &str, is_open: bool) -> anyhow::Result<()> {
    wait_for(kind, SOON, async || {
        let alerts = cluster.coffer(&["alerts"]).await.map_err(|error| error.to_string())?.stdout;
        if alerts.contains(kind) == is_open { Ok(()) } else { Err(alerts) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_fails_while_only_the_former_leader_is_left() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("lone-leader").quick_elections().start().await?;
    let leader = cluster.leader().await?;
    cluster.coffer(&["status"]).await?.succeeded()?;
    for id in cluster.ids().into_iter().filter(|id| *id != leader) {
        cluster.member_mut(id).kill();
    }
    let status = wait_for("a status that fails", SOON, async || match cluster.coffer(&["status"]).await {
        Ok(status) if status.status != 0 => Ok(status),
        other => Err(format!("{other:?}")),
    })
    .await?
    .ended_with(3)?;
    ensure!(status.stdout.contains("no leader") && !status.stdout.contains("led by"), "{status:?}");

    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;
    cluster.coffer(&["status"]).await?.succeeded()?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_time_of_a_single_member_is_confirmed_only_if_the_operators_clock_agrees() -> anyhow::Result<()> {
    const YEAR: i64 = 365 * 86_400;
    let confirm = ["member", "confirm-time", "--yes"];
    let mut cluster = ClusterBuilder::new("confirm-time").members(1).clocks().start().await?;
    // Without a stored time, the member believes a clock that is a year behind from its start on.
    cluster.member_mut(1).kill();
    drop(std::fs::remove_file(cluster.member(1).data_dir().join("clock.json")));
    cluster.set_clock(1, -YEAR)?;
    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;
    let refused = cluster.coffer(&confirm).await?.ended_with(1)?;
    ensure!(refused.stderr.contains("differ from the clock of your machine"), "{refused:?}");

    cluster.set_clock(1, 0)?;
    until_alert(&cluster, "time_unconfirmed", true).await?;
    ensure!(cluster.coffer(&confirm).await?.succeeded()?.stdout.contains("confirmed the time"));
    until_alert(&cluster, "time_unconfirmed", false).await?;
    cluster.finish()
}
