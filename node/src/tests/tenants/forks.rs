//! A recovery that gives up entries forks the log: both histories have databases with the same ids.

use std::collections::BTreeSet;

use anyhow::ensure;
use bson::doc;
use coffer_client::Client;
use coffer_client::tenants::{ChangeTenantRequest, RestoreTenantRequest, TenantDetails};
use coffer_proto::message;
use coffer_proto::v1::restore_target::Target;
use coffer_proto::v1::{BackupPolicy, RestoreTarget, SetBackupsRequest};

use super::decryptor::{Finding, Place, marker};
use super::operator::{
    Receipt, attest, lost_places, new_customer_key, pending_places, running_members, set_key, set_store,
};
use super::places::{convert, erase, findings, sign_up, start_with_tenant};
use super::{ReplicaSet, count, eventually, insert, ship_log, until_details};

/// The first words of the failure of a restore that mixes up the databases of two histories.
pub(super) const FOREIGN_DATABASE: &str = "a tenant has got another customer's database";

/// How many databases the lost members create.
const LOST_DATABASES: usize = 24;

/// What the members have done that a recovery has given up.
pub(super) struct LostHistory {
    /// The ids of the databases that those members have created.
    ids: BTreeSet<u64>,
    /// A backup that has those databases.
    backup_id: u64,
}

impl LostHistory {
    /// Kills `survivor`, and lets the other members create databases and back them up.
    pub(super) async fn write(set: &mut ReplicaSet, survivor: u64) -> Self {
        let client = set.client();
        set.applied_everywhere(ship_log(&client).await).await;
        set.kill(survivor);
        let mut ids = BTreeSet::new();
        for number in 0..LOST_DATABASES {
            ids.insert(create_database(set, &client, &format!("customer{number}")).await);
        }
        let backup_id = eventually(async || client.backups().start(Default::default()).await).await.id;
        eventually(async || {
            let status = client.backups().show().await?;
            ensure!(status.newest.as_ref().is_some_and(|newest| newest.id >= backup_id), "{status:?}");
            Ok(())
        })
        .await;
        ship_log(&client).await;
        Self { ids, backup_id }
    }

    /// Gives `tenant` a converted database with the id of a lost database, and checks that a restore to the lost history has only the
    /// `own_databases` that the tenant had then. Leaves the tenant with its former databases and patterns, and backups paused.
    pub(super) async fn check_restore(&self, set: &ReplicaSet, tenant: &str, own_databases: u32) {
        let client = set.client();
        // A conversion waits for the log to be shipped, which the store of the lost history refuses.
        pause_backups(&client).await;
        let name = format!("twin{}", self.backup_id);
        let mut id = create_database(set, &client, &name).await;
        while !self.ids.contains(&id) {
            assert!(Some(&id) < self.ids.last(), "the new history has passed the ids {:?}", self.ids);
            client.database(&name).drop().await.unwrap();
            id = create_database(set, &client, &name).await;
        }
        let set_patterns = async |database_patterns: Vec<String>| {
            let change = message!(ChangeTenantRequest { name: tenant.to_owned(), database_patterns });
            eventually(async || client.tenants().change(change.clone()).await).await;
        };
        set_patterns(vec![format!("{tenant}_*"), name.clone()]).await;
        eventually(async || {
            let records = set.leader().await.serving().engine.system().tenants()?;
            let (record, _) = records.named(tenant).unwrap();
            ensure!(
                record.converted_databases.contains(&id) && !record.is_converting,
                "the conversion goes on"
            );
            Ok(())
        })
        .await;

        let target = Some(RestoreTarget { target: Some(Target::BackupId(self.backup_id)) });
        let request =
            message!(RestoreTenantRequest { name: tenant.to_owned(), target, suffix: "~lost".to_owned() });
        let restore_id = client.tenants().restore(request).await.unwrap().id;
        let has_ended = |details: &TenantDetails| {
            details
                .restore
                .as_ref()
                .is_some_and(|restore| restore.id == restore_id && restore.finished_ms != 0)
        };
        let restore = until_details(&client, tenant, has_ended).await.restore.unwrap();
        assert_eq!((restore.failure.as_str(), restore.databases), ("", own_databases), "{FOREIGN_DATABASE}");

        for listed in client.list_databases().await.unwrap() {
            if listed.name == name || listed.name.ends_with("~lost") {
                client.database(listed.name).drop().await.unwrap();
            }
        }
        set_patterns(vec![format!("{tenant}_*")]).await;
    }
}

async fn pause_backups(client: &Client) {
    let policy = BackupPolicy { paused: Some(true), ..BackupPolicy::default() };
    let request = SetBackupsRequest { policy: Some(policy), ..SetBackupsRequest::default() };
    eventually(async || client.backups().set(request.clone()).await).await;
}

/// Creates a database without a tenant, and returns its id.
async fn create_database(set: &ReplicaSet, client: &Client, name: &str) -> u64 {
    eventually(async || client.database(name).collection("c").insert_one(doc! {}).await).await;
    set.leader().await.serving().engine.databases().id(name).unwrap().0
}

/// Recovers from `survivor` without the backups, and attests the lost members. Returns a driver for the survivor.
async fn give_up_backups(set: &mut ReplicaSet, survivor: u64, mut lost: BTreeSet<Place>) -> Client {
    set.recover_from(survivor, &["--without-backups"]).await;
    lost.retain(|place| !running_members(set).contains(place));
    let client = set.client();
    attest(&client, &lost).await;
    client
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_to_a_lost_moment_gives_a_tenant_no_database_of_another_customer() {
    let (mut set, ..) = start_with_tenant().await;
    let lost = LostHistory::write(&mut set, 3).await;
    set.recover_from(3, &["--without-backups"]).await;
    lost.check_restore(&set, "acme", 1).await;
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_covers_a_conversion_in_backups_that_the_recovery_could_not_read() {
    let (mut set, client, traces) = start_with_tenant().await;
    let lost = lost_places(&set);
    let survivor = set.take_volume_snapshot().await;
    insert(&client, "later", vec![doc! { "text": marker("acme") }]).await;
    convert(&set, &client, &["later"]).await;
    // With a member down, the conversion stays unfinished, so the store gets no note of it.
    set.kill(survivor);
    ship_log(&client).await;
    set.revert_to_volume_snapshot(survivor);
    let [store, unmounted] = ["store", "unmounted"].map(|name| set.folder().join(name));
    std::fs::rename(&store, &unmounted).unwrap();
    let client = give_up_backups(&mut set, survivor, lost).await;
    set_store(&set, "store2").await;
    std::fs::rename(&unmounted, &store).unwrap();

    erase(&client, "acme", 0).await;
    assert!(Receipt::when_settled(&client, "acme", &BTreeSet::new()).await.is_complete);
    let store = Place::Store(set.cluster.clone(), "store".to_owned());
    assert_eq!(findings(&set, &store, &traces).await, BTreeSet::new());
    set.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovery_that_gives_up_later_writes_keeps_the_later_erasures_and_keys() {
    let (mut set, client, erased) = start_with_tenant().await;
    let managed = sign_up(&set, &client, "globex").await;
    insert(&client, "older", vec![doc! { "text": marker("acme") }]).await;
    set.applied_everywhere(ship_log(&client).await).await;
    let lost = lost_places(&set);
    let survivor = set.take_volume_snapshot().await;
    set_store(&set, "store2").await;
    convert(&set, &client, &["older"]).await;
    erase(&client, "acme", 0).await;
    let key = new_customer_key(&set);
    set_key(&client, "globex", &key).await;
    Receipt::when_settled(&client, "acme", &BTreeSet::new()).await;
    insert(&client, "globex_shop", vec![doc! {}]).await;
    ship_log(&client).await;

    set.revert_to_volume_snapshot(survivor);
    let client = give_up_backups(&mut set, survivor, lost).await;
    for database in ["acme_shop", "older"] {
        assert!(!count(&client, database).await.is_ok_and(|found| found > 0), "{database} serves");
    }
    assert_eq!(eventually(async || count(&client, "globex_shop").await).await, 1);
    set_store(&set, "store3").await;
    assert!(Receipt::when_settled(&client, "acme", &BTreeSet::new()).await.is_complete);
    eventually(async || {
        let pending = pending_places(&client, "globex").await?;
        ensure!(pending.is_empty(), "the cleanup waits for {pending:?}");
        Ok(())
    })
    .await;
    let member = Place::Member(set.cluster.clone(), survivor);
    assert_eq!(findings(&set, &member, &erased).await, BTreeSet::new());
    assert!(!findings(&set, &member, &managed).await.contains(&Finding::TenantKey { version: 1 }));
    let records = set.member(survivor).serving().engine.system().tenants().unwrap();
    assert_eq!(records.named("globex").unwrap().0.key, key.to_string());
    drop(records);
    set.stop().await;
}
