//! Backups through the API and the console.

use anyhow::Result;
use coffer_cluster_tests::stock_client::Program;
use serde_json::json;

use crate::support::*;

#[tokio::test]
async fn an_owner_sets_up_backups_restores_and_frees_an_old_key() -> Result<()> {
    let mut cluster = on_aws(lone_member("admin-backups")).start().await?;
    cluster.coffer(&["insert", "shop.orders", "{}"]).await?.succeeded()?;
    let mut admin = Admin::start(&cluster).await?;
    let group = admin.project("Shop").await?;
    let id = text(&admin.adopt(&group, "orders", &cluster.endpoints()).await?["id"]);
    let own = format!("/api/coffer/v1{group}/clusters/orders/backup");
    let store = cluster.folder().join("store");
    let snapshots = format!("{group}/clusters/orders/backup/snapshots");
    assert_eq!(admin.owner.get(&snapshots).await?.json()["totalCount"], 0);
    assert_eq!(admin.owner.send("POST", &snapshots, json!({})).await?.outcome(), "409 CLUSTER_REFUSED");

    std::fs::create_dir(&store)?;
    admin.owner.ok("PATCH", &own, json!({ "store": { "url": store } })).await?;
    admin.owner.until(&own, |reply| reply.json()["shippedUntil"].is_string()).await?;
    let old = cluster.aws().cmk().to_string();
    let scene = json!({
        "group": group.trim_start_matches("/groups/"),
        "key": old,
        "ownerKey": admin.api_key(&group, "GROUP_OWNER").await?,
    });
    admin.run(Program::Python("atlas_backups.py"), &cluster, scene).await?;
    assert_eq!(cluster.coffer(&["count", "shop.copy"]).await?.stdout.trim(), "1");

    let new = cluster.aws_mut().create_cmk()?.to_string();
    let change = json!({ "awsKms": { "customerMasterKeyID": new } });
    admin.owner.ok("PATCH", &format!("{group}/encryptionAtRest"), change).await?;
    admin.owner.until(&snapshots, |reply| reply.json()["results"][0]["masterKeyUUID"] == new).await?;
    let person = admin.owner.as_person(OWNER).await?;
    let page = format!("{}/clusters/{id}/backups", page_of(&group));
    person
        .until(&page, |reply| {
            reply.text.contains("backups need it") && reply.text.contains("Free an old key")
        })
        .await?;
    person.submit(&format!("{}/access", page_of(&group)), &[("action", "own")]).await?;
    admin.run(Program::Node("console.js"), &cluster, json!({ "part": "backups" })).await?;
    admin
        .owner
        .until(&format!("{own}/keys"), |reply| reply.text.contains(&new) && !reply.text.contains(&old))
        .await?;
    person.until(&page, |reply| reply.status == 200 && !reply.text.contains("backups need it")).await?;
    admin.stop().await?;
    cluster.finish_expecting(&["kms_unreachable"])
}
