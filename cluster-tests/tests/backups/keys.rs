//! Backups need their customer keys, and no others.

use std::collections::BTreeSet;

use anyhow::Context;
use coffer_client::backups::{BackupCheck, CheckOutcome};
use coffer_cluster_tests::dev_kms::{HOME_REGION, OTHER_REGION};
use coffer_cluster_tests::{Cluster, wait_for};
use coffer_keyring::kms::local::LocalKmsAdmin;
use coffer_keyring::kms::{KeyName, Region};

use super::{SOON, alert, back_up, builder, finish, idle, mount, newer, run};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_tool_opens_a_backup_while_its_key_is_disabled() -> anyhow::Result<()> {
    let mut cluster = builder("backup-disabled").members(1).start().await?;
    run(&cluster, &["insert", "shop.orders", r#"{"_id": "secret"}"#]).await?;
    let store = back_up(&cluster).await?;
    cluster.lose_all()?;
    let tools = [
        &["backup", "cat", &store, "shop.orders"][..],
        &["backup", "verify", &store],
        &["restore", "--from", &store],
    ];

    cluster.kms().disable()?;
    for tool in tools {
        assert!(!cluster.member(1).cofferd(tool).await?.ended_with(77)?.stdout.contains("secret"));
    }
    assert!(!cluster.member(1).data_dir().exists());

    cluster.kms().enable()?;
    let mut said = String::new();
    for tool in tools {
        said += &cluster.member(1).cofferd(tool).await?.succeeded()?.stdout;
    }
    assert!(said.starts_with("{\"_id\":\"secret\"}\n"), "{said}");
    finish(cluster, &[])
}

/// Tries every backup with each key gone, and checks that exactly those fail that are listed for that key.
async fn assert_listed_keys_are_needed(
    cluster: &Cluster,
    store: &str,
    cmks: &[KeyName],
) -> anyhow::Result<usize> {
    let backups = cluster.client()?.backups();
    let listed = backups.keys().await?.keys;
    let all = backups.list(None).await?.backups;
    let accepted: Vec<_> = cmks.iter().map(|cmk| format!("--cmk={cmk}")).collect();
    let current = cmks.last().context("a key")?;
    for cmk in cmks.iter().filter(|cmk| *cmk != current) {
        cluster.kms().admin().disable(cmk)?;
        let mut failing = BTreeSet::new();
        for backup in &all {
            let id = backup.id.to_string();
            let mut tool = vec!["backup", "cat", store, "shop.orders", "--backup", &id];
            tool.extend(accepted.iter().map(String::as_str));
            let tried = cluster.member(1).cofferd(&tool).await?;
            if tried.status != 0 {
                tried.ended_with(77)?;
                failing.insert(backup.id);
            }
        }
        let needing = listed.iter().filter(|key| key.cmk_arn == cmk.to_string());
        assert_eq!(failing, needing.flat_map(|key| key.backups.clone()).collect(), "{cmk}");
        cluster.kms().admin().enable(cmk)?;
    }
    Ok(listed.len())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_keys_are_named_until_their_backups_are_rewrapped() -> anyhow::Result<()> {
    let cluster = builder("backup-keys").members(1).start().await?;
    run(&cluster, &["insert", "shop.orders", "{}"]).await?;
    let store = back_up(&cluster).await?;
    let mut cmks = vec![cluster.kms().cmk().clone()];
    for _ in 0..2 {
        run(&cluster, &["backup", "now"]).await?;
        cmks.push(replace_key(&cluster, idle(&cluster).await?).await?);
    }
    let oldest = cmks[0].to_string();
    let older = cmks[1].to_string();
    assert!(run(&cluster, &["keys", "progress"]).await?.contains(&oldest));
    assert_eq!(assert_listed_keys_are_needed(&cluster, &store, &cmks).await?, 3);

    run(&cluster, &["backup", "rewrap", "--from", &oldest]).await?;
    assert!(!run(&cluster, &["backup", "keys"]).await?.contains(&oldest));
    assert_eq!(assert_listed_keys_are_needed(&cluster, &store, &cmks).await?, 2);

    cluster.kms().admin().schedule_deletion(&cmks[1], 7)?;
    let keys = cluster.client()?.backups().keys().await?.keys;
    assert!(keys.iter().all(|key| key.problem.is_empty() != (key.cmk_arn == older)), "{keys:?}");
    alert(&cluster, "backup_key_unusable", true).await?;
    finish(cluster, &["CK0083"])
}

/// Switches to a new single-Region key, and waits for the first backup under it.
async fn replace_key(cluster: &Cluster, last_backup: u64) -> anyhow::Result<KeyName> {
    let cmk = cluster.kms().admin().create(&Region::parse(HOME_REGION)?, false)?;
    run(cluster, &["kms", "set-cmk", &cmk.to_string()]).await?;
    cluster.wait_keys("the new key", SOON, |key| key.cmk_arn == cmk.to_string()).await?;
    newer(cluster, last_backup).await?;
    Ok(cmk)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_key_that_backups_need_is_watched() -> anyhow::Result<()> {
    let cluster = builder("backup-watched").members(1).start().await?;
    let store = back_up(&cluster).await?;
    replace_key(&cluster, idle(&cluster).await?).await?;
    // After the look at the stores that follows a backup.
    run(&cluster, &["backup", "list"]).await?;
    cluster.kms().disable()?;
    alert(&cluster, "backup_key_unusable", true).await?;
    let listed = cluster.client()?.backups().list(None).await?;
    let outcomes = listed.backups.iter().map(|backup| backup.key_check.as_ref().map(BackupCheck::outcome));
    assert_eq!(Vec::from_iter(outcomes), [Some(CheckOutcome::Bad), Some(CheckOutcome::Good)]);
    assert!(listed.ranges.iter().all(|range| range.from_index >= listed.backups[1].log_index), "{listed:?}");
    assert!(run(&cluster, &["backup", "list"]).await?.contains("KEY UNUSABLE"));
    assert!(run(&cluster, &["backup", "progress"]).await?.contains("can't be opened with"));
    cluster.kms().enable()?;
    alert(&cluster, "backup_key_unusable", false).await?;

    mount(&store, false)?;
    let keys = cluster.client()?.backups().keys().await?.keys;
    assert!(
        keys.iter()
            .all(|key| key.check.as_ref().is_some_and(|check| check.outcome() == CheckOutcome::Unknown))
    );
    assert!(cluster.coffer(&["backup", "list"]).await?.stdout.contains("it is unknown which backups"));
    mount(&store, true)?;
    finish(cluster, &["CK0083"])
}

/// Waits until `coffer kms inventory` has every text.
async fn listed(cluster: &Cluster, more: &[&str], texts: &[&str]) -> anyhow::Result<String> {
    wait_for(&format!("the list of keys to have {texts:?}"), SOON, async || {
        let list = run(cluster, &[&["kms", "inventory"], more].concat())
            .await
            .map_err(|error| format!("{error:#}"))?;
        if texts.iter().all(|text| list.contains(text)) { Ok(list) } else { Err(list) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_says_which_keys_still_open_data() -> anyhow::Result<()> {
    let mut cluster = builder("backup-inventory").members(1).start().await?;
    let home = cluster.kms().cmk().clone();
    let admin = LocalKmsAdmin::new(cluster.kms().dir());
    let replicas = [
        home.in_region(&Region::parse(OTHER_REGION)?)?,
        admin.replicate(&home, &Region::parse("us-east-1")?)?,
    ];
    let store = back_up(&cluster).await?;
    let backups = format!("opens 1 chain of backups in {store}");
    listed(
        &cluster,
        &[],
        &["the data of member 1", &backups, "us-east-1 (not a configured Region): Enabled"],
    )
    .await?;
    let new = replace_key(&cluster, idle(&cluster).await?).await?;
    listed(
        &cluster,
        &[],
        &[&format!("{new} (current)\n  opens the data of member 1\n  {backups}"), "4 of 4"],
    )
    .await?;

    admin.disable(&new)?;
    assert_eq!(cluster.member_mut(1).exited(SOON).await?.code(), Some(77));
    let open =
        format!("3 of 4 keys and replicas can still open data: {home}, {}, {}.", replicas[0], replicas[1]);
    assert!(cluster.member(1).output().contains(&open), "{}", cluster.log_tails());
    assert!(cluster.coffer(&["kms", "inventory"]).await?.ended_with(3)?.stderr.contains("--data-dir"));
    let data_dir = cluster.member(1).data_dir().display().to_string();
    assert!(run(&cluster, &["kms", "inventory", "--data-dir", &data_dir]).await?.contains(&open));
    admin.disable(&home)?;
    let of_store = cluster.member(1).cofferd(&["backup", "keys", &store]).await?.succeeded()?.stdout;
    assert!(
        of_store.contains(&format!(
            "2 of 4 keys and replicas can still open data: {}, {}.",
            replicas[0], replicas[1]
        )),
        "{of_store}"
    );

    // A sealed member goes on asking.
    cluster.member_mut(1).start()?;
    replicas.iter().try_for_each(|replica| admin.disable(replica))?;
    listed(&cluster, &[], &[&backups, "None of these keys"]).await?;
    finish(cluster, &["customer key", "CK00"])
}
