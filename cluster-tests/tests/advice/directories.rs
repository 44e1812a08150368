//! The advice on unusable keystores in `docs/help/CK0050.md`, and on corrupted files and full disks in `docs/help/CK0055.md`.

use std::fs;

use anyhow::{Context, ensure};
use coffer_cluster_tests::damage::DamagedFile;
use coffer_cluster_tests::files::{copy_folder, files_under, replace_folder};
use coffer_cluster_tests::{ClusterBuilder, wait_for};

use super::{FOREIGN, SOON, STORAGE_FAILED, check_count, replace, run, start_with_roles, until_hashes_agree};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_keystore_is_put_back_and_members_beyond_repair_are_replaced() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("advice-directories").quick_elections();
    let mut cluster = start_with_roles(builder, &[]).await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    cluster.wait_converged(SOON).await?;

    // The keystore is lost, and the operator has the newest copy of its directory.
    let copy = cluster.folder().join("keyring-copy");
    let member = cluster.member_mut(3);
    let keyring = member.data_dir().join("keyring");
    member.kill();
    copy_folder(&keyring, &copy)?;
    fs::remove_file(member.keystore())?;
    let refusal = member.start_refused(FOREIGN, SOON).await?;
    ensure!(refusal.contains("CK0050"), "{refusal}");
    replace_folder(&copy, &keyring)?;
    member.start()?;
    cluster.wait_converged(SOON).await?;

    // The keystore is lost again, and there is no copy.
    let member = cluster.member_mut(3);
    member.kill();
    fs::remove_file(member.keystore())?;
    member.start_refused(FOREIGN, SOON).await?;
    replace(&mut cluster, 3, 4).await?;

    // A record at the beginning of the Raft log is corrupted, which no peer can repair.
    let member = cluster.member_mut(2);
    member.kill();
    let mut segments = files_under(&member.data_dir().join("raft"))?;
    segments.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    DamagedFile::flip(2, segments.last().context("a segment")?, 30)?.context("the segment is gone")?;
    let refusal = member.start_refused(STORAGE_FAILED, SOON).await?;
    ensure!(refusal.contains("CK0055"), "{refusal}");
    replace(&mut cluster, 2, 5).await?;

    check_count(&cluster, "shop.c", 1).await?;
    until_hashes_agree(&cluster, "shop").await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keystore_from_without_encryption_is_allowed_and_then_encrypted() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("advice-plain-keystore")
        .quick_elections()
        .settings(|settings| _ = settings.raw("encryption.enabled", false));
    let mut cluster = start_with_roles(builder, &["projectOwner"]).await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    cluster.kill_all()?;

    for member in cluster.members_mut() {
        member.configure(|settings| _ = settings.raw("encryption.enabled", true))?;
        let refusal = member.start_refused(FOREIGN, SOON).await?;
        ensure!(refusal.contains("CK0050"), "{refusal}");
        member.configure(|settings| _ = settings.raw("encryption.allow_off", true))?;
    }
    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;
    run(&cluster, &["encryption", "enable"]).await?;
    for member in cluster.members() {
        wait_for("encrypted data", SOON, async || {
            let keys = member.keys().await.map_err(|error| format!("{error:#}"))?;
            if keys.encryption_enabled { Ok(()) } else { Err(format!("member {} is plain", member.id())) }
        })
        .await?;
    }
    cluster.wait_serving(SOON).await?;
    check_count(&cluster, "shop.c", 1).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_has_exited_on_a_full_disk_frees_its_ballast_at_the_next_start() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("advice-ballast").members(1).chaos_build();
    let mut cluster = start_with_roles(builder, &[]).await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    cluster.member(1).chaos("disk enospc").await?;
    ensure!(cluster.coffer(&["insert", "other.c", "{}", "--timeout", "2s"]).await?.status != 0);
    let member = cluster.member_mut(1);
    ensure!(member.exited(SOON).await?.code() == Some(STORAGE_FAILED));
    ensure!(member.output().contains("CK0055"), "{}", member.log_tail());

    // A start counts a disk as full if less is free than the ballast holds. A sparse ballast of 15 TiB makes that true without filling a disk.
    fs::File::create(member.data_dir().join("ballast"))?.set_len(15 << 40)?;
    member.start()?;
    cluster.wait_serving(SOON).await?;
    ensure!(cluster.member(1).output().contains("deleted the ballast file"), "{}", cluster.log_tails());
    check_count(&cluster, "shop.c", 1).await?;
    cluster.finish_expecting(&["CK0055", "No space left"])
}
