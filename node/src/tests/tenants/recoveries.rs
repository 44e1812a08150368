//! `cofferd recover` from a volume snapshot that is older than erasures, changes of keys and moves of the backups.

use std::collections::BTreeSet;

use anyhow::ensure;
use bson::doc;
use coffer_archive::Catalog;
use coffer_client::Client;
use coffer_keyring::kms::KeyName;
use coffer_proto::v1::kms_change_request::Change;
use coffer_proto::v1::{KmsChangeRequest, SetCmk};

use super::backup_contents::open_store;
use super::decryptor::{Finding, Place};
use super::operator::{
    Receipt, attest, new_customer_key, pending_places, restore_whole_set, set_key, set_store,
};
use super::places::{convert, erase, findings, sign_up, start_with_tenant};
use super::{ReplicaSet, count, eventually, insert, ship_log, start_with_backups};
use crate::exit::Exit;
use crate::tests::until;

/// Adds a document to the database `shop`, which is no tenant's, and ships the log.
async fn write(client: &Client) -> u64 {
    insert(client, "shop", vec![doc! {}]).await;
    ship_log(client).await
}

async fn documents(set: &ReplicaSet, database: &str) -> i32 {
    let client = set.client();
    eventually(async || count(&client, database).await).await
}

/// Waits until the last cleanup of `tenant` waits for exactly these `places`.
async fn until_pending(client: &Client, tenant: &str, places: &BTreeSet<Place>) {
    eventually(async || {
        let pending = pending_places(client, tenant).await?;
        ensure!(pending == *places, "the cleanup of {tenant} waits for {pending:?}");
        Ok(())
    })
    .await;
}

/// Waits until the record of `acme` on `member` calls its conversion complete, and returns the time of that.
async fn until_converted(set: &ReplicaSet, member: u64) -> i64 {
    eventually(async || {
        let records = set.member(member).serving().engine.system().tenants()?;
        let converted_ms = records.named("acme").unwrap().0.converted_ms;
        ensure!(converted_ms != 0, "the conversion goes on");
        Ok(converted_ms)
    })
    .await
}

/// Moves the replica set to a new customer key, and waits until the backups are under that key.
async fn change_customer_key(set: &ReplicaSet, client: &Client) -> KeyName {
    let key = set.kms_admin().create(set.cmk().region(), false).unwrap();
    let change = Change::SetCmk(SetCmk { cmk_arn: key.to_string(), regions: Vec::new() });
    let request = KmsChangeRequest { change: Some(change), ..KmsChangeRequest::default() };
    set.leader().await.key_admin().kms_change(request).await.unwrap();
    eventually(async || {
        let status = client.backups().show().await?;
        let is_under_key = status.newest.as_ref().is_some_and(|backup| backup.cmk_arn == key.to_string());
        ensure!(is_under_key && status.job.is_none(), "{status:?}");
        Ok(())
    })
    .await;
    key
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_shreds_the_keys_that_only_its_lost_directory_had_shredded() {
    let (mut set, client, erased) = start_with_tenant().await;
    let managed = sign_up(&set, &client, "globex").await;
    let survivor = set.take_volume_snapshot().await;
    erase(&client, "acme", 0).await;
    set_key(&client, "globex", &new_customer_key(&set)).await;
    assert!(Receipt::when_settled(&client, "acme", &BTreeSet::new()).await.is_complete);
    until_pending(&client, "globex", &BTreeSet::new()).await;
    write(&client).await;

    set.revert_to_volume_snapshot(survivor);
    let member = Place::Member(set.cluster.clone(), survivor);
    let managed_key = Finding::TenantKey { version: 1 };
    for traces in [&erased, &managed] {
        assert!(findings(&set, &member, traces).await.contains(&managed_key));
    }
    set.recover_from(survivor, &[]).await;
    let client = set.client();
    assert!(!eventually(async || Receipt::fetch(&client, "acme").await).await.is_complete);

    // The lost members stay verified. The unknown place stands for the snapshot.
    let unknown = BTreeSet::from([Place::Unknown(set.cluster.clone())]);
    assert_eq!(Receipt::when_settled(&client, "acme", &unknown).await.pending, unknown);
    assert_eq!(findings(&set, &member, &erased).await, BTreeSet::new());
    until_pending(&client, "globex", &unknown).await;
    assert!(!findings(&set, &member, &managed).await.contains(&managed_key));
    assert_eq!([documents(&set, "globex_shop").await, documents(&set, "shop").await], [1, 1]);

    attest(&client, &unknown).await;
    assert!(Receipt::when_settled(&client, "acme", &BTreeSet::new()).await.is_complete);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receipt_from_before_the_snapshot_stays_complete() {
    let (mut set, client, _) = start_with_tenant().await;
    erase(&client, "acme", 0).await;
    Receipt::when_settled(&client, "acme", &BTreeSet::new()).await;
    set.applied_everywhere(write(&client).await).await;
    let survivor = set.take_volume_snapshot().await;
    write(&client).await;

    set.revert_to_volume_snapshot(survivor);
    set.recover_from(survivor, &[]).await;
    let client = set.client();
    assert!(eventually(async || Receipt::fetch(&client, "acme").await).await.is_complete);
    assert_eq!(documents(&set, "shop").await, 2);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conversion_counts_as_complete_only_when_the_survivor_has_rewritten_its_own_files() {
    let (mut set, client, _) = start_with_tenant().await;
    set.applied_everywhere(write(&client).await).await;
    let survivor = set.take_volume_snapshot().await;
    convert(&set, &client, &["shop"]).await;
    let first_end_ms = until_converted(&set, survivor).await;
    write(&client).await;

    set.revert_to_volume_snapshot(survivor);
    set.recover_from(survivor, &[]).await;
    assert!(until_converted(&set, survivor).await > first_end_ms);
    assert_eq!(documents(&set, "shop").await, 2);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_from_before_a_move_of_the_backups_is_refused_and_a_restore_has_everything() {
    let (mut set, client, _) = start_with_tenant().await;
    set.applied_everywhere(write(&client).await).await;
    let survivor = set.take_volume_snapshot().await;
    set_store(&set, "store2").await;
    erase(&client, "acme", 0).await;
    Receipt::when_settled(&client, "acme", &BTreeSet::new()).await;
    let end = write(&client).await;

    set.revert_to_volume_snapshot(survivor);
    assert_eq!(set.try_recovery(survivor, &[]), Exit::Config, "the new store is further");
    let [new_store, unmounted] = ["store2", "unmounted"].map(|name| set.folder().join(name));
    std::fs::rename(&new_store, &unmounted).unwrap();
    assert_eq!(set.try_recovery(survivor, &[]), Exit::Config, "the new store can't be read");
    std::fs::rename(&unmounted, &new_store).unwrap();
    std::fs::remove_dir_all(set.folder().join("store").join(set.cluster.as_str())).unwrap();
    assert_eq!(set.try_recovery(survivor, &[]), Exit::Config, "the announcement has expired");

    let client = restore_whole_set(&mut set, "store2", end).await;
    assert_eq!(documents(&set, "shop").await, 2);
    assert!(!count(&client, "acme_shop").await.is_ok_and(|found| found > 0));
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_follows_a_change_of_the_customer_key() {
    let (mut set, client) = start_with_backups().await;
    write(&client).await;
    let survivor = set.take_volume_snapshot().await;
    let key = change_customer_key(&set, &client).await;
    write(&client).await;

    set.revert_to_volume_snapshot(survivor);
    let former = std::mem::replace(&mut set.config.encryption.cmk_arn, key.to_string());
    assert_eq!(set.try_recovery(survivor, &[]), Exit::Config, "the directory is under the former key");
    set.config.encryption.cmk_arn = former;
    set.recover_from(survivor, &[]).await;
    assert_eq!(documents(&set, "shop").await, 2);
    let keyring = set.member(survivor).serving().keyring.clone();
    until("a master key under the new key", || async { keyring.wrap_info().unwrap().cmk == key }).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_no_readable_record_names_is_accepted_only_from_the_operator() {
    let (mut set, client) = start_with_backups().await;
    let survivor = set.take_volume_snapshot().await;
    let key = change_customer_key(&set, &client).await.to_string();
    write(&client).await;
    let former = set.cmk().to_string();
    eventually(async || {
        // A repeated rewrap finds no backups under the former key.
        drop(client.backups().rewrap(&former, None).await);
        let catalog = Catalog::read(&open_store(&set.folder().join("store")), &set.cluster)?;
        ensure!(catalog.chains.iter().all(|chain| {
            chain.former_cmks().is_empty() && chain.head.cmk().is_some_and(|cmk| cmk.to_string() == key)
        }));
        Ok(())
    })
    .await;

    set.revert_to_volume_snapshot(survivor);
    assert_eq!(set.try_recovery(survivor, &[]), Exit::Config);
    set.recover_from(survivor, &["--cmk", &key]).await;
    assert_eq!(documents(&set, "shop").await, 1);
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_segment_stops_a_recovery_before_any_change_and_a_copy_of_the_store_completes_it() {
    let (mut set, client) = start_with_backups().await;
    let survivor = set.follower().await.id;
    set.kill(survivor);
    write(&client).await;
    write(&client).await;
    set.members.clear();
    let [store, copy] = ["store", "copy"].map(|name| set.folder().join(name));
    assert!(std::process::Command::new("cp").arg("-a").args([&store, &copy]).status().unwrap().success());
    let chain = Catalog::read(&open_store(&store), &set.cluster).unwrap().chains.pop().unwrap();
    let last = chain.segments.iter().rfind(|segment| segment.first < segment.end).unwrap();
    std::fs::write(store.join(chain.place.name(last)), "damaged").unwrap();

    assert_eq!(set.try_recovery(survivor, &[]), Exit::Config);
    assert!(!set.data_dir(survivor).join("RECOVERING").exists());
    set.recover_from(survivor, &["--from", copy.to_str().unwrap()]).await;
    assert_eq!(documents(&set, "shop").await, 2);
    set.stop().await;
}
