//! The console in Chromium.

use anyhow::Result;
use coffer_cluster_tests::kms::ServiceFault;
use coffer_cluster_tests::stock_client::Program;
use coffer_cluster_tests::{Cluster, ClusterBuilder};
use serde_json::json;

use crate::support::receivers::Receiver;
use crate::support::*;

/// Runs a part of `console.js`.
async fn browse(admin: &Admin, cluster: &Cluster, part: &str, key: &str) -> Result<()> {
    let scene = json!({ "part": part, "key": key, "aws": cluster.aws().emulator().url(), "endpoint": cluster.endpoints()[0] });
    admin.run(Program::Node("console.js"), cluster, scene).await
}

#[tokio::test]
async fn an_owner_protects_three_members_revokes_the_key_and_rescues_them_in_an_outage() -> Result<()> {
    let mut cluster =
        without_key(ClusterBuilder::new("admin-browser").quick_elections()).start_secured().await?;
    let mail = Receiver::smtp().await?;
    let mut admin =
        Admin::start_with(&cluster, |config| config.replace("\"2s\"", "\"5s\"") + &mail.as_smtp()).await?;
    let_members_assume_roles(&cluster);
    let key = cluster.aws_mut().create_cmk()?.to_string();
    browse(&admin, &cluster, "protect", &key).await?;
    wait_wrapped_by(&cluster, &key).await?;
    let group = format!("/groups/{}", text(&admin.owner.get("/groups/byName/Shop").await?.json()["id"]));
    let service = admin.with_role(&group, "GROUP_OWNER").await?;
    let path = format!("{group}/encryptionAtRest");

    browse(&admin, &cluster, "tune", &key).await?;
    browse(&admin, &cluster, "revoke", &key).await?;
    assert!(cluster.all_exited(TIMEOUT).await?.iter().all(|(_, status)| status.code() == Some(77)));
    for words in ["members will stop", "does not answer since it was denied the key"] {
        mail.until(words, |inbox| inbox.letters.iter().any(|letter| letter.body.contains(words))).await?;
    }
    admin.restart().await?;
    assert_eq!(service.get(&path).await?.json()["awsKms"]["valid"], false);
    assert_eq!(admin.curl(&admin.key, "GET", "/api/atlas/v1.0/groups", json!({})).await?["error"], 503);
    browse(&admin, &cluster, "revoked", &key).await?;
    cluster.aws().owner().enable_key(&key);
    cluster.start_all()?;
    cluster.wait_serving(TIMEOUT).await?;
    service.until(&path, |reply| reply.json()["awsKms"]["valid"] == true).await?;

    // The key has a replica, but the project doesn't list its Region.
    cluster.kill_all()?;
    cluster.aws().region(HOME).set(ServiceFault::Refused).await?;
    cluster.start_all()?;
    admin.restart().await?;
    service
        .until(&format!("/api/coffer/v1{group}/clusters/orders/members"), |reply| {
            reply.text.matches("SEALED").count() == 3
        })
        .await?;
    // An outage is no revocation.
    service.until(&path, |reply| reply.json()["awsKms"]["valid"] == true).await?;
    let refused =
        service.send("PATCH", &path, json!({ "awsKms": { "requirePrivateNetworking": true } })).await?;
    assert_eq!((refused.status, refused.header("retry-after")), (503, "5"));
    browse(&admin, &cluster, "rescue", &key).await?;
    for (filter, words, times) in [
        ("search=Moved", "to eu-west-1 in an outage", 1),
        ("topic=REVOCATIONS", "SHUT_DOWN_ON_REVOCATION", 3),
    ] {
        service
            .until(&format!("/api/coffer/v1{group}/activity?{filter}"), |reply| {
                reply.text.matches(words).count() == times
            })
            .await?;
    }
    cluster.wait_keys("the other Region", TIMEOUT, |key| key.home_region == FALLBACK).await?;
    admin.stop().await?;
    cluster.finish_expecting(&["denied", "denial", "revoked", "unreachable"])
}

#[tokio::test]
async fn an_owner_adds_a_tenant_whose_role_comes_later_and_sees_its_revocation() -> Result<()> {
    let builder = on_aws(lone_member("admin-browser-tenants"));
    let cluster = builder.start().await?;
    let mut admin = Admin::start(&cluster).await?;
    let_members_assume_roles(&cluster);
    let key = cluster.aws().owner().create_key(HOME, false);
    browse(&admin, &cluster, "tenants", &key).await?;
    admin.stop().await?;
    cluster.finish_expecting(&["tenant_revoked"])
}

#[tokio::test]
async fn the_same_works_without_scripts() -> Result<()> {
    let mut cluster = without_key(lone_member("admin-no-scripts")).start().await?;
    let mut admin = Admin::start(&cluster).await?;
    let_members_assume_roles(&cluster);
    let key = cluster.aws_mut().create_cmk()?.to_string();
    browse(&admin, &cluster, "protectWithoutScripts", &key).await?;
    wait_wrapped_by(&cluster, &key).await?;
    admin.stop().await?;
    cluster.finish_expecting(&["kms_unreachable"])
}
