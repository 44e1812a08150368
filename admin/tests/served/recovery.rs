//! The console after the replica set with its records was lost and restored, as `docs/restoring.md` has it.

use std::fs;

use anyhow::Result;
use coffer_cluster_tests::kms::AwsKmsOptions;
use coffer_cluster_tests::wait_for;
use serde_json::json;

use crate::support::*;

#[tokio::test]
async fn the_records_return_from_a_backup_and_revoked_access_does_not() -> Result<()> {
    let with_role = AwsKmsOptions { regions: vec![HOME.to_owned()], ..AwsKmsOptions::default() };
    let mut cluster = lone_member("admin-recovery").aws(with_role).start_secured().await?;
    let mut admin = Admin::start(&cluster).await?;
    let group = admin.project("Shop").await?;
    admin.adopt(&group, "orders", &cluster.endpoints()).await?;
    let key = admin.api_key(&group, "GROUP_OWNER").await?;
    let roles = format!("{group}/cloudProviderAccess");
    let before = admin.owner.get(&roles).await?.json();

    let store = cluster.folder().join("store").display().to_string();
    fs::create_dir(&store)?;
    cluster.coffer(&["user", "grant", "CN=operator", "projectOwner"]).await?.succeeded()?;
    cluster.coffer(&["backup", "set", "--to", &store]).await?.succeeded()?;
    let backups = cluster.client()?.backups();
    let backup = wait_for("a backup", TIMEOUT, async || {
        backups.show().await.map_err(|error| error.to_string())?.newest.ok_or("none".to_owned())
    })
    .await?;
    // What the backup lacks.
    admin.owner.ok("DELETE", &format!("{}/apiKeys/{}", admin.org, text(&key["id"])), json!({})).await?;
    let webhook = json!({ "typeName": "WEBHOOK", "webhookUrl": "http://127.0.0.1:1/hook" });
    let setting = json!({ "eventTypeName": "AWS_ENCRYPTION_KEY_INVALID", "notifications": [webhook] });
    admin.owner.ok("POST", &format!("{group}/alertConfigs"), setting).await?;

    // The new set has a CA of its own. The website keeps its certificate.
    cluster.lose_all()?;
    let old_certs = cluster.folder().join("old-certs");
    fs::rename(cluster.folder().join("certs"), &old_certs)?;
    (admin.anonymous.ca, admin.owner.ca) = (old_certs.join("ca.pem"), old_certs.join("ca.pem"));
    cluster.make_certificates().await?;
    let restore = ["restore", "--from", &store, "--backup", &backup.id.to_string()];
    cluster.member(1).cofferd(&restore).await?.succeeded()?;
    cluster.start_all()?;
    cluster.wait_serving(TIMEOUT).await?;
    assert!(admin.project("Other").await.unwrap_err().to_string().contains("SERVICE_UNAVAILABLE"));

    let recover = format!("recover --endpoints {} --certs ../certs", cluster.endpoints().join(","));
    assert!(admin.command(&recover).await.unwrap_err().to_string().contains("stop it first"));
    admin.stop().await?;
    let printed = admin.command(&recover).await?;
    assert!(printed.contains("a webhook for") && printed.contains("the credentials restored."), "{printed}");
    assert!(!admin.command(&recover).await?.contains("lost"), "it can be repeated");
    admin.restart().await?;

    let revoked = admin.curl(&key_pair(&key), "GET", "/api/atlas/v1.0/groups", json!({})).await?;
    assert_eq!(revoked["error"], 401);
    assert_eq!(admin.owner.get(&roles).await?.json(), before, "with the external ID");
    admin.owner.ok("DELETE", &format!("/api/coffer/v1{group}/clusters/orders"), json!({})).await?;
    admin.adopt(&group, "orders", &cluster.endpoints()).await?;
    admin.idle(&group).await?;
    assert_eq!(admin.owner.get(&format!("{group}/encryptionAtRest")).await?.json()["awsKms"]["valid"], true);
    assert!(admin.owner.get(&format!("{}/events", admin.org)).await?.text.contains("Recovered the records"));
    admin.stop().await?;
    cluster.finish_expecting(&["CK0080"])
}
