//! A bad byte in a tenant's file stops nobody, and is repaired from another member or from backups.

use bson::doc;
use coffer_client::tenants::TenantState;
use coffer_cluster_tests::damage::{DamagedFile, EXPECTED_ERRORS, tenant_tables};
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants, wait_for};

use super::{
    SOON, UNAVAILABLE, all_are, builder, count, create, make_idle, new_key, replace, run, until_purged,
};
use crate::key_services::{back_up, backed_up};

fn scrubbing(name: &str) -> ClusterBuilder {
    builder(name).settings(|settings| _ = settings.text("storage.scrub_interval", "200ms"))
}

async fn write(cluster: &Cluster, database: &str) -> anyhow::Result<()> {
    cluster.client()?.database(database).collection("c").insert_one(doc! {}).await?;
    Ok(())
}

/// Flips a bit in a table of the database `acme_shop`, once the member has one.
async fn flip(cluster: &Cluster, member: u64) -> anyhow::Result<DamagedFile> {
    let databases = cluster.client()?.list_databases().await?;
    let id = databases.iter().find(|database| database.name == "acme_shop").unwrap().id;
    wait_for("a table", SOON, async || {
        let table = tenant_tables(cluster.member(member), id).unwrap().pop().ok_or("none yet")?;
        DamagedFile::flip(member, &table, 30).unwrap().ok_or_else(|| "it was compacted".to_owned())
    })
    .await
}

async fn until_replaced(file: &DamagedFile) -> anyhow::Result<()> {
    wait_for("the repair", SOON, async || if file.exists() { Err(format!("{file:?}")) } else { Ok(()) }).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_repairs_its_copy_before_it_sends_it_to_new_members() -> anyhow::Result<()> {
    let mut cluster = builder("tenant-damaged-leader").start().await?;
    create(&cluster, "acme").await?;
    write(&cluster, "acme_shop").await?;
    // Shredding it flushes all databases and purges the log.
    run(&cluster, &["db", "drop", "plain", "--yes"]).await?;
    until_purged(&cluster).await?;
    let leader = cluster.leader().await?;
    let damaged = flip(&cluster, leader).await?;
    for follower in (1..=3).filter(|id| *id != leader) {
        replace(&mut cluster, follower, follower + 3).await?;
    }
    until_replaced(&damaged).await?;
    all_are(&cluster, "acme", TenantState::Open).await?;
    write(&cluster, "acme_shop").await?;
    assert_eq!(count(&cluster, "acme_shop").await?, Ok(2));
    invariants::identical_members(&mut cluster, SOON).await?;
    cluster.finish_expecting(EXPECTED_ERRORS)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_scrub_repairs_an_open_an_idle_and_a_locked_tenant_on_one_member_after_the_other()
-> anyhow::Result<()> {
    let builder = scrubbing("tenant-scrub")
        .quick_elections()
        .settings(|settings| _ = settings.raw("encryption.tenant_keys", 1));
    let mut cluster = builder.start().await?;
    let key = create(&cluster, "acme").await?;
    run(
        &cluster,
        &["tenant", "create", "busy", "--databases", "busy", "--key", &new_key(&cluster)?.to_string()],
    )
    .await?;
    write(&cluster, "acme_shop").await?;
    cluster.wait_converged(SOON).await?;
    make_idle(&mut cluster, "acme", "busy").await?;
    until_replaced(&flip(&cluster, 1).await?).await?;

    // A cursor has the damaged files open.
    write(&cluster, "acme_shop").await?;
    let leader = cluster.leader().await?;
    let shop = cluster.client()?.database("acme_shop");
    let cursor = shop.run_command(&doc! { "find": "c", "batchSize": 1 }).await?;
    assert_ne!(cursor.get_document("cursor")?.get_i64("id")?, 0);
    until_replaced(&flip(&cluster, leader).await?).await?;
    write(&cluster, "acme_shop").await?;

    cluster.kms().admin().disable(&key)?;
    for member in cluster.ids() {
        until_replaced(&flip(&cluster, member).await?).await?;
    }
    cluster.kms().admin().enable(&key)?;
    wait_for("the key to return", SOON, async || match count(&cluster, "acme_shop").await {
        Ok(Ok(3)) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await?;
    invariants::identical_members(&mut cluster, SOON).await?;
    cluster.finish_expecting(&[EXPECTED_ERRORS, &["tenant_revoked"]].concat())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_healthy_copy_backups_go_on_and_an_earlier_one_restores_every_write() -> anyhow::Result<()>
{
    let cluster = scrubbing("tenant-damaged-alone").members(1).start().await?;
    create(&cluster, "acme").await?;
    write(&cluster, "acme_shop").await?;
    back_up(&cluster).await?;
    let first = backed_up(&cluster, 0).await?;
    write(&cluster, "acme_shop").await?;
    flip(&cluster, 1).await?;
    all_are(&cluster, "acme", TenantState::Damaged).await?;
    assert_eq!(count(&cluster, "acme_shop").await?, Err(UNAVAILABLE));
    write(&cluster, "plain").await?;
    write(&cluster, "acme_other").await?;
    run(&cluster, &["backup", "now"]).await?;
    backed_up(&cluster, first).await?;
    cluster.coffer(&["backup", "verify"]).await?.ended_with(1)?;

    // The steps of docs/help/CK0097.md.
    run(&cluster, &["restore", "acme_shop", "--as", "acme_copy"]).await?;
    assert_eq!(count(&cluster, "acme_copy").await?, Ok(2));
    run(&cluster, &["db", "drop", "acme_shop", "--yes"]).await?;
    run(&cluster, &["restore", "acme_shop", "--as", "acme_shop"]).await?;
    assert_eq!(count(&cluster, "acme_shop").await?, Ok(2));
    all_are(&cluster, "acme", TenantState::Open).await?;
    cluster.finish_expecting(&[EXPECTED_ERRORS, &["CK0080", "CK0082"]].concat())
}
