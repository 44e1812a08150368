//! The advice on unusable keystores in `docs/help/CK0050.md`, and on corrupted files in `docs/help/CK0055.md`.

use std::fs;

use anyhow::{Context, ensure};
use coffer_cluster_tests::damage::DamagedFile;
use coffer_cluster_tests::files::{copy_folder, files_under, replace_folder};
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};

use super::{FOREIGN, SOON, STORAGE_FAILED, check_count, run, start_with_roles, until_hashes_agree};

/// Replaces the stopped member `old` by the steps in `docs/help/CK0051.md`, and waits until the member `new` serves as a voter.
async fn replace(cluster: &mut Cluster, old: u64, new: u64) -> anyhow::Result<()> {
    cluster.forget(old);
    cluster.wait_serving(SOON).await?;
    let address = cluster.new_member(new)?.address().to_owned();
    cluster.certify(new).await?;
    cluster.member_mut(new).start()?;
    wait_for("the new member", SOON, async || {
        cluster.member(new).status().await.map_err(|error| error.to_string())
    })
    .await?;
    run(cluster, &["member", "replace", &old.to_string(), &new.to_string(), &address, "--yes"]).await?;
    cluster.wait_converged(SOON).await?;
    let members = cluster.member(new).status().await?.members;
    let voters = members.iter().filter(|member| member.voter).map(|member| member.id);
    ensure!(voters.eq(cluster.ids()), "{members:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_keystore_is_put_back_and_members_beyond_repair_are_replaced() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("advice-directories").quick_elections();
    let mut cluster = start_with_roles(builder, &["clusterAdmin"]).await?;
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
