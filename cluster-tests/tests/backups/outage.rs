//! A store that is out never stops the writes.

use coffer_cluster_tests::ClusterBuilder;
use coffer_cluster_tests::invariants::identical_members;
use coffer_cluster_tests::write_load::bulk;
use coffer_testkit::seeds;

use super::{SOON, alert, back_up, builder, finish, idle, mount, newer, run};

/// Members that purge their log after 32 MiB, unless it is held.
fn with_short_log(name: &str, held: &str) -> ClusterBuilder {
    builder(name).settings(|settings| {
        settings.text("storage.max_log_size", "32MiB").text("storage.max_replay_size", "8MiB");
        settings.text("backup.hold_log", held);
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_is_held_across_restarts_until_the_store_is_back() -> anyhow::Result<()> {
    let mut cluster = with_short_log("backup-held", "1GiB").start().await?;
    let store = back_up(&cluster).await?;
    mount(&store, false)?;
    bulk(&cluster.client()?.database("load").collection("bulk"), 0, 80, 1 << 20, &mut seeds::seeded())
        .await?;
    alert(&cluster, "backup_delayed", true).await?;
    assert!(cluster.coffer(&["--timeout", "1s", "backup", "flush"]).await?.status != 0);
    cluster.stop_all().await?;
    cluster.start_all()?;
    let before = identical_members(&mut cluster, SOON).await?;

    mount(&store, true)?;
    run(&cluster, &["--timeout", "60s", "backup", "flush"]).await?;
    alert(&cluster, "backup_delayed", false).await?;
    let listed = cluster.client()?.backups().list(None).await?;
    assert_eq!((listed.backups.len(), listed.ranges.len()), (1, 1), "{listed:?}");
    cluster.restore(&["--from", &store]).await?;
    assert_eq!(identical_members(&mut cluster, SOON).await?, before);
    finish(cluster, &[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn beyond_the_limit_a_gap_is_named_and_a_new_backup_ends_it() -> anyhow::Result<()> {
    let mut cluster = with_short_log("backup-gap", "32MiB").members(1).start().await?;
    let store = back_up(&cluster).await?;
    let first = idle(&cluster).await?;
    run(&cluster, &["backup", "flush"]).await?;
    mount(&store, false)?;
    let documents = cluster.client()?.database("load").collection("bulk");
    let mut rng = seeds::seeded();
    bulk(&documents, 0, 1, 10, &mut rng).await?;
    let lost = cluster.member(1).status().await?.applied_index.to_string();
    bulk(&documents, 1, 120, 1 << 20, &mut rng).await?;
    alert(&cluster, "backup_gap", true).await?;

    mount(&store, true)?;
    newer(&cluster, first).await?;
    let before = identical_members(&mut cluster, SOON).await?;
    let refused = cluster.member(1).cofferd(&["backup", "cat", &store, "load.bulk", "--at", &lost]).await?;
    assert!(refused.ended_with(2)?.stderr.contains("can't be restored"));
    cluster.restore(&["--from", &store]).await?;
    assert_eq!(identical_members(&mut cluster, SOON).await?, before);
    finish(cluster, &["CK0081"])
}
