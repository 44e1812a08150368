//! Rows of the table in `docs/on-call.md`.

use std::fs;

use anyhow::ensure;
use bson::doc;
use coffer_cluster_tests::files::replace_folder;
use coffer_cluster_tests::{ClusterBuilder, invariants};

use super::{ROLLED_BACK, SOON, check_count, run, ship_log, start_with_roles};
use crate::key_services::back_up;

/// The number of writes that a snapshot lacks. They are many, so that the leader is sure to remember a later entry.
const LATER_WRITES: u64 = 100;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volume_is_mounted_and_the_newest_member_outlives_a_majority_of_old_snapshots() -> anyhow::Result<()>
{
    let mut cluster = ClusterBuilder::new("advice-volumes").start().await?;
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
    invariants::hashes_agree(&mut cluster, "shop", SOON).await?;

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
