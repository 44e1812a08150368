//! A project's key in other services than AWS.

use anyhow::Result;
use coffer_cluster_tests::ClusterBuilder;
use coffer_cluster_tests::kms::{KeyServer, log_in_to};
use serde_json::json;

use crate::support::*;

#[tokio::test]
async fn atlas_s_fields_move_a_cluster_to_azure_and_on_to_google() -> Result<()> {
    let azure = KeyServer::start("azure");
    let google = KeyServer::start("google");
    let builder = ClusterBuilder::new("admin-services").members(1).settings(|settings| {
        log_in_to(settings, &azure);
        log_in_to(settings, &google);
        settings.text("encryption.azure.client_id", "not-the-owners");
    });
    let cluster = builder.start().await?;
    let mut admin = Admin::start(&cluster).await?;
    let group = admin.project("Shop").await?;
    admin.adopt(&group, "orders", &cluster.endpoints()).await?;
    let path = format!("{group}/encryptionAtRest");
    let orders = format!("{group}/clusters/orders");

    let mut body = json!({ "awsKms": { "enabled": false }, "azureKeyVault": { "enabled": true, "keyIdentifier": azure.key } });
    let refused = admin.owner.send("PATCH", &path, &body).await?;
    assert_eq!(refused.outcome(), "400 NO_PERMISSION_TO_ENCRYPT_DECRYPT", "{}", refused.text);
    assert!(refused.text.contains("AADSTS700016"), "{}", refused.text);
    body["azureKeyVault"]["clientID"] = azure.options["azure"]["client_id"].clone();
    assert_eq!(admin.owner.ok("PATCH", &path, body).await?["azureKeyVault"]["valid"], true);
    wait_wrapped_by(&cluster, &azure.key).await?;
    assert_eq!(admin.owner.get(&orders).await?.json()["encryptionAtRestProvider"], "AZURE");

    let version = format!("{}/cryptoKeyVersions/1", google.key);
    admin
        .owner
        .ok("PATCH", &path, json!({ "googleCloudKms": { "enabled": true, "keyVersionResourceID": version } }))
        .await?;
    wait_wrapped_by(&cluster, &google.key).await?;
    assert_eq!(admin.owner.get(&orders).await?.json()["encryptionAtRestProvider"], "GCP");
    let wrong = admin.owner.send("PATCH", &orders, json!({ "encryptionAtRestProvider": "AWS" })).await?;
    assert_eq!(wrong.outcome(), "400 INVALID_ENCRYPTION_AT_REST_PROVIDER");

    let ada = admin.anonymous.as_person(OWNER).await?;
    let page = format!("{}/advanced", page_of(&group));
    ada.submit(&format!("{}/access", page_of(&group)), &[("action", "own")]).await?;
    ada.until(&page, |page| page.text.contains("orders: none")).await?;
    let standby = |key| [("action", "standby"), ("cluster", "orders"), ("standby", key)];
    let refused = ada.submit(&page, &standby(&google.key)).await?;
    assert!(refused.text.contains("is the customer key itself"), "{}", refused.text);
    let saved = ada.submit(&page, &standby(&azure.key)).await?;
    assert!(saved.text.contains("Remove a standby key"), "{}", saved.text);
    cluster
        .wait_keys("a standby key", TIMEOUT, |key| key.regions.iter().any(|one| one.region == "standby"))
        .await?;
    let removed = ada.submit(&page, &[("action", "remove-standby"), ("cluster", "orders")]).await?;
    assert!(removed.text.contains("orders: none"), "{}", removed.text);
    admin.stop().await?;
    cluster.finish()
}
