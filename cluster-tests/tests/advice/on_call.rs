//! The rows of the table in `docs/on-call.md` whose symptom is no alert.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bson::doc;
use coffer_client::status::MemberState;
use coffer_cluster_tests::files::replace_folder;
use coffer_cluster_tests::network::LinkState;
use coffer_cluster_tests::{ClusterBuilder, wait_for};

use super::{
    ON_CALL, REVOKED, ROLLED_BACK, SOON, check_count, replace, run, ship_log, start_with_roles,
    until_hashes_agree,
};
use crate::key_services::back_up;

/// The number of writes that a snapshot lacks. They are many, so that the leader is sure to remember a later entry.
const LATER_WRITES: u64 = 100;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_is_mounted_and_the_newest_member_outlives_a_majority_of_old_snapshots() -> anyhow::Result<()>
{
    let mut cluster = start_with_roles(ClusterBuilder::new("advice-volumes"), ON_CALL).await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    cluster.wait_converged(SOON).await?;
    let newest = cluster.leader().await?;
    let others = Vec::from_iter(cluster.ids().into_iter().filter(|id| *id != newest));
    let folder = cluster.folder().to_owned();
    let snapshot = |id: u64| folder.join(format!("snapshot-{id}"));
    for id in others.iter().copied() {
        let member = cluster.member_mut(id);
        let data_dir = member.data_dir();
        member.copy_while_frozen(&data_dir, &snapshot(id))?;
    }
    let collection = cluster.client()?.database("shop").collection("c");
    for _ in 0..LATER_WRITES {
        collection.insert_one(doc! {}).await?;
    }
    cluster.wait_converged(SOON).await?;

    // A member starts before its volume is mounted.
    let volume = folder.join("volume");
    let member = cluster.member_mut(others[0]);
    member.kill();
    fs::rename(member.data_dir(), &volume)?;
    let refusal = member.start_refused(ROLLED_BACK, SOON).await?;
    ensure!(refusal.contains("is empty"), "{refusal}");
    replace_folder(&volume, &member.data_dir())?;
    member.start()?;
    cluster.wait_converged(SOON).await?;
    until_hashes_agree(&cluster, "shop").await?;

    // A majority starts from old snapshots.
    for id in others.iter().copied() {
        let member = cluster.member_mut(id);
        member.kill();
        replace_folder(&snapshot(id), &member.data_dir())?;
        member.start_refused(ROLLED_BACK, SOON).await?;
        cluster.forget(id);
    }
    cluster.member_mut(newest).kill();
    cluster.member(newest).cofferd(&["recover", "--make-new-set"]).await?.succeeded()?;
    cluster.member_mut(newest).start()?;
    cluster.wait_serving(SOON).await?;
    run(&cluster, &["status"]).await?;
    check_count(&cluster, "shop.c", 1 + LATER_WRITES).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documents_that_were_deleted_by_mistake_are_restored_under_a_new_name() -> anyhow::Result<()> {
    // The page on backups names this role for restores.
    let builder = ClusterBuilder::new("advice-deleted").members(1);
    let cluster = start_with_roles(builder, &["projectOwner"]).await?;
    run(&cluster, &["insert", "shop.orders", "{}"]).await?;
    back_up(&cluster).await?;
    run(&cluster, &["insert", "shop.orders", "{}"]).await?;
    let before = ship_log(&cluster).await?.to_string();
    let delete = doc! { "delete": "orders", "deletes": [{ "q": {}, "limit": 0 }] };
    cluster.client()?.database("shop").run_command(&delete).await?;
    check_count(&cluster, "shop.orders", 0).await?;

    run(&cluster, &["restore", "shop", "--as", "shop_before", "--at", &before]).await?;
    check_count(&cluster, "shop_before.orders", 2).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_fails_while_only_the_former_leader_is_left() -> anyhow::Result<()> {
    let mut cluster = start_with_roles(ClusterBuilder::new("lone-leader").quick_elections(), &[]).await?;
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
async fn a_silent_member_is_started_and_a_member_from_an_old_snapshot_is_replaced() -> anyhow::Result<()> {
    let mut cluster =
        start_with_roles(ClusterBuilder::new("advice-snapshot").quick_elections(), ON_CALL).await?;
    let follower = cluster.leader().await? % 3 + 1;
    let snapshot = cluster.folder().join("snapshot");
    let member = cluster.member_mut(follower);
    let data_dir = member.data_dir();
    member.copy_while_frozen(&data_dir, &snapshot)?;
    member.kill();
    let status = run(&cluster, &["status"]).await?;
    ensure!(status.contains("unreachable"), "{status}");
    cluster.member_mut(follower).start()?;
    let collection = cluster.client()?.database("shop").collection("c");
    for _ in 0..LATER_WRITES {
        collection.insert_one(doc! {}).await?;
    }
    cluster.wait_converged(SOON).await?;
    let status = run(&cluster, &["status"]).await?;
    ensure!(!status.contains("unreachable"), "{status}");

    let member = cluster.member_mut(follower);
    member.kill();
    replace_folder(&snapshot, &data_dir)?;
    let refusal = member.start_refused(ROLLED_BACK, SOON).await?;
    ensure!(!refusal.contains("is empty"), "{refusal}");
    replace(&mut cluster, follower, 4).await?;
    check_count(&cluster, "shop.c", LATER_WRITES).await?;
    until_hashes_agree(&cluster, "shop").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_of_a_sealed_member_has_a_code_whose_page_leads_back_to_service() -> anyhow::Result<()> {
    let mut cluster = start_with_roles(ClusterBuilder::new("advice-sealed").members(1), &[]).await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    cluster.kms().disable()?;
    ensure!(cluster.member_mut(1).exited(SOON).await?.code() == Some(REVOKED));
    cluster.start_all()?;
    cluster.member(1).wait_state(MemberState::Sealed, SOON).await?;

    let code = wait_for("a code in the status", SOON, async || {
        let status = cluster.coffer(&["status"]).await.map_err(|error| error.to_string())?;
        let text = status.stdout + &status.stderr;
        text.find("CK0").map(|at| text[at..at + 6].to_owned()).ok_or(text)
    })
    .await?;
    let page = run(&cluster, &["explain", &code]).await?;
    ensure!(page.to_lowercase().contains("enable"), "{page}");
    cluster.kms().enable()?;
    cluster.wait_serving(SOON).await?;
    check_count(&cluster, "shop.c", 1).await?;
    cluster.finish_expecting(&["customer key", "CK00"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_are_quick_again_once_a_distant_leader_has_handed_over() -> anyhow::Result<()> {
    const ROUND_TRIP: Duration = Duration::from_millis(300);
    let cluster = start_with_roles(ClusterBuilder::new("advice-distant").network(1), ON_CALL).await?;
    run(&cluster, &["member", "transfer-leader", "3"]).await?;
    let network = cluster.network().context("a network")?;
    for (from, to) in [(1, 3), (3, 1), (2, 3), (3, 2)] {
        network.set(from, to, LinkState::slow(ROUND_TRIP / 2, Duration::ZERO));
    }
    let collection = cluster.client()?.database("shop").collection("c");
    let timed_insert = async || {
        let began = Instant::now();
        collection.insert_one(doc! {}).await.map(|_| began.elapsed())
    };
    ensure!(timed_insert().await? >= ROUND_TRIP);

    run(&cluster, &["member", "transfer-leader", "1"]).await?;
    wait_for("a write that doesn't wait for the distant member", SOON, async || match timed_insert().await {
        Ok(took) if took < ROUND_TRIP => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await?;
    cluster.finish()
}
