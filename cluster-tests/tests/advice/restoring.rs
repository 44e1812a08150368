//! Rows of the table in `docs/restoring.md`.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use coffer_cluster_tests::dev_kms::{HOME_REGION, OTHER_REGION};
use coffer_cluster_tests::files::files_under;
use coffer_cluster_tests::kms::{KeyServer, log_in_to};
use coffer_cluster_tests::{Cluster, ClusterBuilder};
use coffer_keyring::kms::Region;

use super::{BACKUP_FAILED, SOON, USAGE, check_count, run, ship_log};
use crate::key_services::{back_up, backed_up, inventory_says};

/// Restores the only member with these `arguments` into its directory as that is, starts the member, and checks how many documents it has.
async fn restore(cluster: &mut Cluster, arguments: &[&str], documents: u64) -> anyhow::Result<()> {
    cluster.member(1).cofferd(arguments).await?.succeeded()?;
    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;
    check_count(cluster, "shop.c", documents).await
}

/// Whether `path` is a segment of the log in a store that has entries, all of them after `index`. The name of a segment begins with
/// its first index and with the index after its last.
fn is_segment_after(path: &Path, index: u64) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let bounds: Vec<u64> = name.split('-').take(2).filter_map(|number| number.parse().ok()).collect();
    path.parent().is_some_and(|folder| folder.ends_with("log"))
        && matches!(bounds[..], [first, end] if index < first && first < end)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_under_another_key_is_restored_with_that_key_or_its_replica() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("advice-restore-keys").members(1).start().await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    let store = back_up(&cluster).await?;
    let [home, other] = [Region::parse(HOME_REGION)?, Region::parse(OTHER_REGION)?];
    let key = cluster.kms().cmk().to_string();
    let replica = cluster.kms().cmk().in_region(&other)?.to_string();

    // The new replica set has a key of its own, outside the home Region of the backup's key.
    cluster.lose_all()?;
    let new_key = cluster.kms().admin().create(&other, false)?.to_string();
    cluster.member_mut(1).configure(|settings| _ = settings.text("encryption.cmk_arn", &new_key))?;
    let refused = cluster.member(1).cofferd(&["restore", "--from", &store]).await?.ended_with(USAGE)?;
    ensure!(refused.stderr.contains(&format!("add --cmk {key}")), "{refused:?}");
    let with_key = ["restore", "--from", &store, "--cmk", &key];
    restore(&mut cluster, &with_key, 1).await?;

    cluster.lose_all()?;
    cluster.kms().admin().outage(&home)?;
    cluster.member(1).cofferd(&with_key).await?.ended_with(BACKUP_FAILED)?;
    restore(&mut cluster, &["restore", "--from", &store, "--cmk", &replica], 1).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_earlier_moment_or_a_backup_is_restored_despite_a_damaged_object() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("advice-restore-damage").members(1).start().await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    let store = back_up(&cluster).await?;
    let backup = backed_up(&cluster, 0).await?.to_string();
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    let earlier = ship_log(&cluster).await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    ship_log(&cluster).await?;
    cluster.lose_all()?;

    let objects = files_under(Path::new(&store))?;
    let segment = objects.iter().rfind(|path| is_segment_after(path, earlier)).context("a later segment")?;
    let mut bytes = fs::read(segment)?;
    *bytes.last_mut().context("an empty segment")? ^= 1;
    fs::write(segment, bytes)?;
    let name = segment.strip_prefix(&store)?.display().to_string();

    let member = cluster.member(1);
    member.cofferd(&["restore", "--from", &store, "--at", "latest"]).await?.ended_with(BACKUP_FAILED)?;
    let verified = member.cofferd(&["backup", "verify", &store]).await?.ended_with(BACKUP_FAILED)?;
    ensure!(verified.stdout.contains(&name), "{verified:?}");
    restore(&mut cluster, &["restore", "--from", &store, "--at", &earlier.to_string()], 2).await?;

    cluster.lose_all()?;
    restore(&mut cluster, &["restore", "--from", &store, "--backup", &backup], 1).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_whose_key_is_lost_is_restored_with_the_standby_key() -> anyhow::Result<()> {
    let kmip = KeyServer::start("kmip");
    let builder = ClusterBuilder::new("advice-restore-standby").members(1);
    let mut cluster = builder.settings(|settings| log_in_to(settings, &kmip)).start().await?;
    run(&cluster, &["insert", "shop.c", "{}"]).await?;
    run(&cluster, &["kms", "set-standby", &kmip.key]).await?;
    let store = back_up(&cluster).await?;
    inventory_says(
        &cluster,
        &format!("{} (standby)\n  opens the data of member 1\n  opens 1 chain", kmip.key),
    )
    .await?;

    cluster.lose_all()?;
    cluster.kms().disable()?;
    let new_key = cluster.kms().admin().create(&Region::parse(HOME_REGION)?, false)?.to_string();
    cluster.member_mut(1).configure(|settings| _ = settings.text("encryption.cmk_arn", &new_key))?;
    cluster.member(1).cofferd(&["restore", "--from", &store]).await?.ended_with(USAGE)?;
    restore(&mut cluster, &["restore", "--from", &store, "--cmk", &kmip.key], 1).await?;
    cluster.finish()
}
