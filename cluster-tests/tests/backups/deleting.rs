//! Owners delete backups, and get rid of what was stored with encryption off.

use std::path::Path;

use anyhow::Context;
use coffer_client::backups::{BackupInfo, CheckOutcome, DeletionTarget};
use coffer_cluster_tests::{Cluster, wait_for};

use super::{SOON, alert, back_up, builder, finish, idle, newer, run};

async fn listed(cluster: &Cluster) -> anyhow::Result<Vec<BackupInfo>> {
    Ok(cluster.client()?.backups().list(None).await?.backups)
}

async fn folder(cluster: &Cluster, store: &str, chain: &str) -> anyhow::Result<std::path::PathBuf> {
    Ok(Path::new(store).join(cluster.member(cluster.leader().await?).status().await?.cluster_id).join(chain))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_other_backups_of_a_chain_outlive_a_deletion() -> anyhow::Result<()> {
    let cluster = builder("backup-delete").members(1).start().await?;
    run(&cluster, &["insert", "shop.orders", r#"{"_id": "shared"}"#]).await?;
    let store = back_up(&cluster).await?;
    for _ in 0..2 {
        run(&cluster, &["backup", "now"]).await?;
    }
    let ids: Vec<_> = listed(&cluster).await?.iter().map(|backup| backup.id.to_string()).collect();
    cluster.coffer(&["backup", "delete", &ids[0]]).await?.ended_with(2)?;
    assert!(
        cluster.coffer(&["backup", "delete", "7", "--yes"]).await?.stderr.contains("there is no backup 7")
    );

    let full = cluster.coffer(&["backup", "delete", &ids[0], "--yes"]).await?.succeeded()?;
    assert!(full.stderr.contains("its data stays in the store"), "{full:?}");
    run(&cluster, &["backup", "delete", &ids[2], "--yes"]).await?;
    assert_eq!(idle(&cluster).await?.to_string(), ids[1]);
    run(&cluster, &["backup", "now"]).await?;
    run(&cluster, &["backup", "verify"]).await?;
    run(&cluster, &["restore", "shop", "--as", "back", "--backup", &ids[1]]).await?;
    assert_eq!(run(&cluster, &["count", "back.orders"]).await?.trim(), "1");
    cluster.member(1).cofferd(&["backup", "verify", &store]).await?.succeeded()?;

    // The chain that is being written.
    let last = listed(&cluster).await?.pop().context("a backup")?;
    assert!(!last.full);
    run(&cluster, &["backup", "delete", "--chain", &last.chain, "--yes"]).await?;
    newer(&cluster, last.id).await?;
    assert_eq!(listed(&cluster).await?.len(), 1);
    let folder = folder(&cluster, &store, &last.chain).await?;
    std::fs::create_dir_all(folder.join("log"))?;
    std::fs::write(folder.join("log/late"), "a write that was under way")?;
    wait_for("the late write to go", SOON, async || (!folder.exists()).then_some(()).ok_or(String::new()))
        .await?;
    assert!(cluster.member(1).output().contains(&format!("deleted chain {}", last.chain)));
    finish(cluster, &[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_backups_raise_an_alert_until_the_next_leader_has_deleted_them() -> anyhow::Result<()> {
    let plain = builder("backup-plain").quick_elections().settings(|settings| {
        settings.raw("encryption.allow_off", true).raw("encryption.enabled", false);
    });
    let mut cluster = plain.start().await?;
    run(&cluster, &["insert", "shop.orders", "{}"]).await?;
    let store = back_up(&cluster).await?;
    let old = listed(&cluster).await?.pop().context("a backup")?;
    let unencrypted = ["backup", "delete", "--unencrypted", "--yes"];
    assert!(cluster.coffer(&unencrypted).await?.stderr.contains("encryption is off"));
    // The replica set takes its customer key from the first leader that is configured to use it.
    cluster.kill_all()?;
    for member in cluster.members_mut() {
        member.configure(|settings| _ = settings.raw("encryption.enabled", true))?;
    }
    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;
    run(&cluster, &["encryption", "enable"]).await?;
    for member in cluster.members() {
        wait_for("encrypted data", SOON, async || {
            member.keys().await.is_ok_and(|keys| keys.encryption_enabled).then_some(()).ok_or(String::new())
        })
        .await?;
    }
    cluster.wait_serving(SOON).await?;
    newer(&cluster, old.id).await?;
    alert(&cluster, "backup_unencrypted", true).await?;
    assert!(run(&cluster, &["backup", "progress"]).await?.contains("PLAIN"));

    // A file in place of a folder stops the deletion after the manifests.
    let folder = folder(&cluster, &store, &old.chain).await?;
    std::fs::write(folder.join("shredded"), "")?;
    let backups = cluster.client()?.backups();
    let deleting = tokio::spawn(async move { backups.delete(DeletionTarget::Unencrypted(true)).await });
    wait_for("the deletion to get stuck", SOON, async || {
        let text = run(&cluster, &["backup", "progress"]).await.map_err(|error| format!("{error:#}"))?;
        if text.contains("can't delete chain") { Ok(()) } else { Err(text) }
    })
    .await?;
    alert(&cluster, "backup_unencrypted", true).await?;
    assert!(!folder.join("backups").exists());
    let leader = cluster.leader().await?;
    cluster.member_mut(leader).kill();
    deleting.abort();
    std::fs::create_dir(folder.join("empty"))?;
    std::fs::remove_file(folder.join("shredded"))?;

    let backups = cluster.client()?.backups();
    wait_for("the next leader to finish it", SOON, async || {
        let status = backups.show().await.map_err(|error| error.to_string())?;
        let is_good = status.store_check.as_ref().is_some_and(|check| check.outcome() == CheckOutcome::Good);
        if status.unencrypted_chains.is_empty() && is_good { Ok(()) } else { Err(format!("{status:?}")) }
    })
    .await?;
    assert_eq!(std::fs::read_dir(&folder)?.count(), 1, "only the empty folder is left");
    alert(&cluster, "backup_unencrypted", false).await?;
    assert!(listed(&cluster).await?.iter().all(|backup| !backup.cmk_arn.is_empty()));
    assert!(run(&cluster, &unencrypted).await?.contains("has no backups that need no key"));
    finish(cluster, &[])
}
