//! Rows of the table in `docs/recovering.md`.

use std::fs;

use anyhow::ensure;
use coffer_cluster_tests::ClusterBuilder;

use super::{SOON, STORAGE_FAILED, USAGE, check_count, delete_admin_tables, run, ship_log};
use crate::key_services::back_up;

const RECOVER: &[&str] = &["recover", "--make-new-set"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_furthest_healthy_directory_is_recovered_once_the_backups_can_be_read() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("advice-recovering").quick_elections().start().await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    let store = back_up(&cluster).await?;
    cluster.wait_converged(SOON).await?;
    cluster.member_mut(3).kill();
    cluster.wait_serving(SOON).await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    ship_log(&cluster).await?;
    cluster.wait_converged(SOON).await?;
    cluster.stop_all().await?;

    // Member 1 has a damaged admin database, so the operator turns to another directory.
    delete_admin_tables(cluster.member(1))?;
    cluster.member(1).cofferd(RECOVER).await?.ended_with(STORAGE_FAILED)?;

    // Member 3 lacks the last write, so the operator goes on to member 2.
    let further = cluster.member(2).data_dir().display().to_string();
    let compared = cluster.member(3).cofferd(&[RECOVER, &["--compare", &further]].concat()).await?;
    let refused = compared.ended_with(USAGE)?;
    ensure!(refused.stderr.contains(&format!("member 2 in {further} is further")), "{refused:?}");

    // The share with the backups is not mounted, until the operator repairs that.
    let unmounted = cluster.folder().join("unmounted");
    fs::rename(&store, &unmounted)?;
    let refused = cluster.member(2).cofferd(RECOVER).await?.ended_with(USAGE)?;
    ensure!(refused.stderr.contains("can't be read"), "{refused:?}");
    fs::rename(&unmounted, &store)?;
    cluster.member(2).cofferd(RECOVER).await?.succeeded()?;

    cluster.forget(1);
    cluster.forget(3);
    cluster.member_mut(2).start()?;
    cluster.wait_serving(SOON).await?;
    check_count(&cluster, "shop.c", 2).await?;
    cluster.finish()
}
