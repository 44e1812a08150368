//! Whole replica sets, restored to any moment.

use std::collections::BTreeMap;
use std::path::Path;

use bson::doc;
use coffer_client::backups::StartBackupRequest;
use coffer_cluster_tests::invariants::{identical_members, no_marker};
use coffer_cluster_tests::write_load::{Load, LoadOptions, bulk};
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};
use coffer_testkit::seeds;
use rand::RngExt;

use super::{SOON, alert, back_up, builder, finish, idle, mount, run};

const MOMENTS: usize = 50;

/// Starts a backup, and kills the member that takes it.
async fn kill_worker(cluster: &mut Cluster, full: bool) -> anyhow::Result<()> {
    idle(cluster).await?;
    let backups = cluster.client()?.backups();
    backups.start(StartBackupRequest { full, ..StartBackupRequest::default() }).await?;
    let worker = wait_for("a worker", SOON, async || {
        let job = backups.show().await.map_err(|error| error.to_string())?.job;
        job.map(|job| job.member_id).filter(|id| *id != 0).ok_or_else(|| "there is none".to_owned())
    });
    let worker = worker.await?;
    cluster.member_mut(worker).kill();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_moments_are_restored_exactly_while_leaders_workers_and_the_store_fail() -> anyhow::Result<()>
{
    let mut rng = seeds::seeded();
    // So that a backup lasts long enough to be interrupted.
    let slow = builder("backup-moments")
        .quick_elections()
        .settings(|settings| _ = settings.text("backup.bandwidth", "1MiB"));
    let mut cluster = slow.start().await?;
    let client = cluster.client()?;
    bulk(&client.database("load").collection("bulk"), 0, 20, 100_000, &mut rng).await?;
    let store = back_up(&cluster).await?;
    let load = Load::start(&client, &LoadOptions { writers: 2, ..LoadOptions::default() }, &mut rng);

    let mut live = BTreeMap::new();
    for moment in 0..MOMENTS {
        match moment {
            5 | 25 | 37 => {
                let leader = cluster.leader().await?;
                cluster.member_mut(leader).kill();
            }
            10 | 30 => kill_worker(&mut cluster, moment == 30).await?,
            20 | 35 => mount(&store, false)?,
            28 | 42 => mount(&store, true)?,
            _ => {}
        }
        load.progress(rng.random_range(5..40), SOON).await?;
        cluster.start_all()?;
        let leader = cluster.wait_serving(SOON).await?;
        let state = cluster.member(leader).state_hash("load", 0).await?;
        live.insert(state.applied_index.max(state.database_index), state.collections);
    }
    load.stop().await?;
    idle(&cluster).await?;
    run(&cluster, &["backup", "flush"]).await?;
    run(&cluster, &["backup", "verify"]).await?;
    cluster.kill_all()?;
    cluster.member(1).cofferd(&["backup", "verify", &store]).await?.succeeded()?;

    let other = ClusterBuilder::new("backup-moments-restored").members(1).lock_held().settings(|settings| {
        settings.text("encryption.cmk_arn", &cluster.kms().cmk().to_string());
        settings.text("encryption.local_dir", &cluster.kms().dir().display().to_string());
    });
    let mut other = other.prepare().await?;
    assert_eq!(live.len(), MOMENTS);
    for (index, hashes) in live.into_iter().rev().step_by(MOMENTS / super::restored_moments()) {
        other.restore(&["--from", &store, "--at", &index.to_string()]).await?;
        assert_eq!(other.member(1).state_hash("load", index).await?.collections, hashes, "at {index}");
    }
    other.finish()?;
    finish(cluster, &[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_replica_set_is_restored_from_a_store_that_shows_nothing() -> anyhow::Result<()> {
    let mut cluster = builder("backup-lost").start().await?;
    let markers = ["canary-database", "canary-collection", "canary-id", "canary-field", "canary-value"];
    let documents = cluster.client()?.database(markers[0]).collection(markers[1]);
    let document = |number: u32| doc! { "_id": format!("{}{number}", markers[2]), markers[3]: markers[4] };
    documents.insert_one(document(0)).await?;
    let store = back_up(&cluster).await?;
    documents.insert_one(document(1)).await?;
    run(&cluster, &["db", "drop", markers[0], "--yes"]).await?;
    documents.insert_one(document(2)).await?;
    run(&cluster, &["backup", "now"]).await?;
    run(&cluster, &["insert", "late.documents", r#"{"_id": 1}"#]).await?;
    run(&cluster, &["backup", "flush"]).await?;
    let before = identical_members(&mut cluster, SOON).await?;
    no_marker(Path::new(&store), &markers.map(str::to_owned))?;

    cluster.restore(&["--from", &store]).await?;
    assert_eq!(identical_members(&mut cluster, SOON).await?, before);
    alert(&cluster, "restore_not_accepted", true).await?;
    run(&cluster, &["restore", "accept"]).await?;
    alert(&cluster, "restore_not_accepted", false).await?;

    // A later member gets the restored data too, although no log contains it.
    run(&cluster, &["insert", "late.documents", r#"{"_id": 2}"#]).await?;
    cluster.join(4).await?;
    assert_eq!(identical_members(&mut cluster, SOON).await?.len(), before.len());

    cluster.kill_all()?;
    let again = cluster.member(1).cofferd(&["restore", "--from", &store]).await?;
    assert_ne!(again.status, 0, "a restore must not replace a member's data");
    cluster.start_all()?;
    assert_eq!(identical_members(&mut cluster, SOON).await?.len(), before.len());
    finish(cluster, &[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_were_restored_to_different_moments_do_not_start() -> anyhow::Result<()> {
    let mut cluster = builder("backup-different").start().await?;
    let store = back_up(&cluster).await?;
    let mut indexes = Vec::new();
    for _ in 0..2 {
        run(&cluster, &["insert", "shop.orders", "{}"]).await?;
        indexes.push(cluster.client()?.backups().ship_log().await?.shipped_index.to_string());
    }
    cluster.lose_all()?;
    for (member, index) in cluster.members().iter().zip(&indexes) {
        member.cofferd(&["restore", "--from", &store, "--at", index]).await?.succeeded()?;
    }
    cluster.member_mut(1).start()?;
    cluster.member_mut(1).expect_refusal();
    cluster.member_mut(2).start()?;
    cluster.member_mut(2).expect_refusal();
    let said = wait_for("a member to refuse", SOON, async || {
        let mut outputs = cluster.members().iter().map(|member| member.output());
        outputs.find(|output| output.contains("CK0086")).ok_or_else(|| cluster.log_tails())
    });
    let said = said.await?;
    assert!(indexes.iter().all(|index| said.contains(&format!("log index {index}"))), "{said}");
    finish(cluster, &[])
}
