//! Restores and exports of one tenant, and restores of single databases.

mod copies;
mod databases;
mod erasure;
mod exports;
mod indexes;
mod leftovers;
mod removal;
mod switch;

use bson::{Document, doc};
use coffer_client::Client;
use coffer_client::tenants::{ChangeTenantRequest, RestoreTenantRequest, TenantRestore};
use coffer_proto::internal::v1::TenantRecord;
use coffer_proto::message;
use coffer_proto::v1::restore_target::Target;
use coffer_proto::v1::{
    BackupPolicy, BackupStore, RestoreJob, RestoreTarget, SetBackupsRequest, StartRestoreRequest,
};
use coffer_replica::{PausePoint, Span};

use super::{eventually, set_rule, until_details};
use crate::tests::{ReplicaSet, limits};

/// One member with the rule `{tenant}_*` and a first backup. The member ships its log only when it is asked to.
async fn start() -> (ReplicaSet, Client) {
    let mut set = ReplicaSet::new(limits(), 1 << 30, false);
    set.config.backup.ship_interval = Span::millis(300_000);
    set.elect(1).await;
    let client = set.client();
    let folder = set.folder().join("store");
    std::fs::create_dir(&folder).unwrap();
    let store = Some(BackupStore { url: folder.display().to_string(), ..BackupStore::default() });
    client.backups().set(SetBackupsRequest { store, ..SetBackupsRequest::default() }).await.unwrap();
    until_backed_up(&client).await;
    set_rule(&client).await;
    (set, client)
}

/// Waits until there is a backup, and no backup or test is running.
async fn until_backed_up(client: &Client) {
    eventually(async || match client.backups().show().await {
        Ok(status) if status.newest.is_some() && status.job.is_none() => Ok(()),
        other => Err(other),
    })
    .await;
}

async fn set_paused(client: &Client, is_paused: bool) {
    let policy = Some(BackupPolicy { paused: Some(is_paused), ..BackupPolicy::default() });
    client.backups().set(SetBackupsRequest { policy, ..SetBackupsRequest::default() }).await.unwrap();
}

fn at(log_index: u64) -> RestoreTarget {
    RestoreTarget { target: Some(Target::LogIndex(log_index)) }
}

/// Orders a restore of the tenant acme, and returns the restore's id. An empty `suffix` restores in place.
async fn order(client: &Client, log_index: u64, suffix: &str) -> u64 {
    let request = message!(RestoreTenantRequest {
        name: "acme".to_owned(),
        target: Some(at(log_index)),
        suffix: suffix.to_owned()
    });
    client.tenants().restore(request).await.unwrap().id
}

/// Waits for the end of acme's restore `id`.
async fn outcome(client: &Client, id: u64) -> TenantRestore {
    let has_ended = |restore: &TenantRestore| restore.id == id && restore.finished_ms != 0;
    until_details(client, "acme", |details| details.restore.as_ref().is_some_and(has_ended))
        .await
        .restore
        .unwrap()
}

/// Restores acme, and returns the outcome, which may be a failure.
async fn try_restore(client: &Client, log_index: u64, suffix: &str) -> TenantRestore {
    outcome(client, order(client, log_index, suffix).await).await
}

/// Restores acme, and checks that the restore has succeeded.
async fn restore(client: &Client, log_index: u64, suffix: &str) -> TenantRestore {
    let restore = try_restore(client, log_index, suffix).await;
    assert_eq!(restore.failure, "", "at log index {log_index}");
    restore
}

/// Orders a restore of acme in place, and stops the leader when it has passed `point` `passes` times and reaches it again.
async fn pause_restore(set: &ReplicaSet, log_index: u64, point: PausePoint, passes: usize) -> u64 {
    set.pause_points.pause_at(&[point], passes);
    let id = order(&set.client(), log_index, "").await;
    set.until_paused(async || false).await;
    id
}

/// Starts `coffer restore` of a database, and returns the id of the job.
pub(in crate::tests) async fn order_database(
    client: &Client,
    log_index: u64,
    database: &str,
    to_database: &str,
) -> u64 {
    let request = StartRestoreRequest {
        database: database.to_owned(),
        to_database: to_database.to_owned(),
        target: Some(at(log_index)),
        ..StartRestoreRequest::default()
    };
    client.backups().start_restore(request).await.unwrap().id
}

/// Waits for the end of the restore `id` of a database.
pub(in crate::tests) async fn database_outcome(client: &Client, id: u64) -> RestoreJob {
    eventually(async || {
        let jobs = client.backups().show().await.unwrap().restores;
        jobs.into_iter().find(|job| job.id == id && job.finished_ms != 0).ok_or("the restore is running")
    })
    .await
}

async fn run(client: &Client, database: &str, command: Document) -> Document {
    client.database(database).run_command(&command).await.unwrap()
}

async fn change_acme(client: &Client, change: impl FnOnce(&mut ChangeTenantRequest)) {
    let mut request = message!(ChangeTenantRequest { name: "acme".to_owned() });
    change(&mut request);
    client.tenants().change(request).await.unwrap();
}

/// The record of a tenant on the first member.
fn record(set: &ReplicaSet, name: &str) -> TenantRecord {
    set.member(1).serving().engine.system().tenants().unwrap().named(name).unwrap().0.clone()
}

/// `count` documents of 256 KiB each, which can't be compressed.
fn large_documents(count: usize) -> Vec<Document> {
    let noise = || Vec::from_iter((0..32 << 10).flat_map(|_| rand::random::<u64>().to_le_bytes()));
    let binary = |bytes| bson::Binary { subtype: bson::spec::BinarySubtype::Generic, bytes };
    (0..count).map(|_| doc! { "bytes": binary(noise()) }).collect()
}
