//! Clients fill the disks of members. No member exits, no acknowledged write is lost, and writes resume without a restart.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bson::doc;
use coffer_client::tenants::TenantState;
use coffer_client::{Client, CountOptions};
use coffer_cluster_tests::write_load::bulk;
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants, wait_for};
use coffer_testkit::seeded;

use crate::advice::start_with_roles;
use crate::key_services::{back_up, backed_up};
use crate::tenants;

const SOON: Duration = Duration::from_secs(60);

/// Room for the reserve, the ballast, a short log and some tens of documents.
const CAPACITY: u64 = 192 << 20;

/// Less than the reserve and the ballast, so that an empty member is short of space.
const TINY_CAPACITY: u64 = 80 << 20;

const DOCUMENT_BYTES: usize = 512 << 10;

/// More documents than a disk of that size can hold.
const TOO_MANY: i64 = 400;

const OUT_OF_DISK_SPACE: i32 = 14_031;

async fn start(name: &str, roles: &[&str]) -> anyhow::Result<(Cluster, Client)> {
    let builder = ClusterBuilder::new(name).chaos_build().settings(|settings| {
        settings.text("storage.reserve", "64MiB").text("backup.ship_interval", "200ms");
        settings.text("storage.max_log_size", "64MiB").text("storage.max_replay_size", "8MiB");
    });
    let cluster = start_with_roles(builder, roles).await?;
    let client = cluster.client()?;
    client.database("kept").collection("c").insert_many(vec![doc! {}; 2], Default::default()).await?;
    Ok((cluster, client))
}

async fn set_capacity(cluster: &Cluster, id: u64, bytes: u64) -> anyhow::Result<()> {
    let member = cluster.member(id);
    member.chaos(&format!("disk capacity {bytes} {}", member.data_dir().display())).await.map(drop)
}

async fn wait_for_alert(cluster: &Cluster, id: u64, is_open: bool) -> anyhow::Result<()> {
    wait_for(&format!("the disk alert of member {id}"), SOON, async || {
        let open = cluster.member(id).open_alerts().await?;
        if open.contains("disk_reserve") == is_open { Ok(()) } else { Err(format!("{open:?}")) }
    })
    .await
}

async fn count(client: &Client, database: &str) -> anyhow::Result<i64> {
    Ok(client.database(database).collection("c").count(&doc! {}, CountOptions::default()).await?.count as i64)
}

/// Inserts until a document is refused for lack of space. Returns the number of the acknowledged ones.
async fn fill(client: &Client) -> anyhow::Result<i64> {
    let mut random = seeded();
    for id in 0..TOO_MANY {
        let Err(error) =
            bulk(&client.database("large").collection("c"), id, 1, DOCUMENT_BYTES, &mut random).await
        else {
            continue;
        };
        let code = error.downcast_ref::<coffer_client::Error>().and_then(coffer_client::Error::code);
        ensure!(code == Some(OUT_OF_DISK_SPACE), "{error:#}");
        return Ok(id);
    }
    bail!("no insert was refused")
}

async fn wait_for_writes(client: &Client) -> anyhow::Result<()> {
    let collection = client.database("kept").collection("later");
    wait_for("a write", SOON, async || {
        collection.insert_one(doc! {}).await.map(drop).map_err(|error| error.to_string())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_disks_fill_and_a_drop_lets_writes_resume() -> anyhow::Result<()> {
    let (mut cluster, client) = start("full-disks", &["dbAdminAnyDatabase"]).await?;
    for id in cluster.ids() {
        set_capacity(&cluster, id, CAPACITY).await?;
    }
    let acknowledged = fill(&client).await?;
    ensure!(acknowledged > 20, "only {acknowledged} documents were taken");
    assert_eq!(count(&client, "large").await?, acknowledged);
    let delete = doc! { "delete": "c", "deletes": [{ "q": {}, "limit": 1 }] };
    assert_eq!(client.database("kept").run_command(&delete).await?.get_i32("n")?, 1);

    // The advice of `docs/on-call.md`.
    cluster.coffer(&["db", "drop", "large", "--yes"]).await?.succeeded()?;
    wait_for_writes(&client).await?;
    for id in cluster.ids() {
        wait_for_alert(&cluster, id, false).await?;
    }
    assert_eq!(count(&client, "kept").await?, 1);
    invariants::hashes_agree(&mut cluster, "kept", SOON).await?;
    cluster.finish_expecting(&["disk_reserve"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_and_revocations_go_on_while_writes_are_refused() -> anyhow::Result<()> {
    let (cluster, client) = start("full-backups", &["projectOwner"]).await?;
    let key = tenants::create(&cluster, "acme").await?;
    back_up(&cluster).await?;
    let first = backed_up(&cluster, 0).await?;
    let orders = client.database("acme_shop").collection("c");
    orders.insert_one(doc! {}).await?;
    for id in cluster.ids() {
        set_capacity(&cluster, id, TINY_CAPACITY).await?;
        wait_for_alert(&cluster, id, true).await?;
    }

    cluster.coffer(&["backup", "now"]).await?.succeeded()?;
    backed_up(&cluster, first).await?;
    cluster.kms().admin().disable(&key)?;
    tenants::all_are(&cluster, "acme", TenantState::Revoked).await?;
    cluster.kms().admin().enable(&key)?;
    tenants::all_are(&cluster, "acme", TenantState::Open).await?;
    assert_eq!(count(&client, "acme_shop").await?, 1);
    assert_eq!(orders.insert_one(doc! {}).await.unwrap_err().code(), Some(OUT_OF_DISK_SPACE));
    cluster.finish_expecting(&["disk_reserve", "tenant_revoked"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_full_disk_stops_no_writes_and_two_refuse_them() -> anyhow::Result<()> {
    let (mut cluster, client) = start("full-leader", &[]).await?;
    let first = cluster.leader().await?;
    set_capacity(&cluster, first, TINY_CAPACITY).await?;
    wait_for_alert(&cluster, first, true).await?;
    wait_for_writes(&client).await?;
    let leader = cluster.leader().await?;
    assert_ne!(leader, first);

    let third =
        cluster.ids().into_iter().find(|id| ![first, leader].contains(id)).context("a third member")?;
    set_capacity(&cluster, third, TINY_CAPACITY).await?;
    let later = client.database("kept").collection("later");
    wait_for("a refusal", SOON, async || match later.insert_one(doc! {}).await {
        Err(error) if error.code() == Some(OUT_OF_DISK_SPACE) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await?;
    cluster.member(third).chaos("disk heal").await?;
    wait_for_writes(&client).await?;

    // More than the first member has room for.
    let documents = 90;
    bulk(&client.database("large").collection("c"), 0, documents, DOCUMENT_BYTES, &mut seeded()).await?;
    let applied = async |id| anyhow::Ok(cluster.member(id).status().await?.applied_index);
    assert!(applied(first).await? + 10 < applied(leader).await?);
    cluster.member(first).chaos("disk heal").await?;
    assert_eq!(count(&client, "large").await?, documents);
    invariants::hashes_agree(&mut cluster, "large", SOON).await?;
    cluster.finish_expecting(&["disk_reserve"])
}
