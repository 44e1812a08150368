//! Clients that were written for Atlas, and a tester of OpenAPI descriptions.

use anyhow::Result;
use coffer_cluster_tests::stock_client::Program;
use serde_json::json;

use crate::support::double::Double;
use crate::support::*;

/// The program takes an unencrypted cluster to its own key, with a window on Sundays at 3.
async fn whole_way(name: &str, program: Program, login: &str) -> Result<()> {
    let records = lone_member(name).start().await?;
    let cluster = without_key(lone_member(&format!("{name}-data"))).start().await?;
    let_members_assume_roles(&cluster);
    let mut admin = Admin::start(&records).await?;
    let group = admin.project("Shop").await?;
    let key = cluster.aws().owner().create_key(HOME, false);
    admin.adopt(&group, "orders", &cluster.endpoints()).await?;
    let scene = json!({
        "group": group.trim_start_matches("/groups/"),
        "key": key,
        "aws": cluster.aws().emulator().url(),
        "login": login,
        "ownerKey": admin.api_key(&group, "GROUP_OWNER").await?,
    });
    admin.run(program, &records, scene).await?;
    wait_wrapped_by(&cluster, &key).await?;
    let settings = cluster.client()?.key_admin().kms_show(&cluster.endpoints()[0]).await?.settings.unwrap();
    let window = settings.rotation.unwrap().window.unwrap();
    assert_eq!(
        (window.weekdays, window.start_minute, settings.alerts.unwrap().cmk_age_days),
        (vec![7], 180, 30)
    );
    admin.stop().await?;
    cluster.finish_expecting(&["kms_unreachable"]).and(records.finish())
}

#[tokio::test]
async fn pyatlassdk_with_an_api_key() -> Result<()> {
    whole_way("admin-python-digest", Program::Python("atlas_api.py"), "digest").await
}

#[tokio::test]
async fn pyatlassdk_with_a_service_account() -> Result<()> {
    whole_way("admin-python-oauth", Program::Python("atlas_api.py"), "oauth").await
}

#[tokio::test]
async fn mongodb_atlas_api_client() -> Result<()> {
    whole_way("admin-node", Program::Node("atlas_api.js"), "digest").await
}

#[tokio::test]
async fn schemathesis_finds_the_api_as_described() -> Result<()> {
    let cluster = lone_member("admin-schemathesis").start().await?;
    let double = Double::start().await?;
    let mut admin =
        Admin::start_with(&cluster, |config| config.replace("#aws_principal", "aws_principal")).await?;
    let group = admin.project("Shop").await?;
    admin.adopt(&group, "orders", &double.endpoints).await?;
    let key = admin.api_key(&group, "GROUP_OWNER").await?;
    let service = admin.service_account(&group, "GROUP_READ_ONLY").await?;
    let create = async |what: &str, body| admin.owner.ok("POST", &format!("{group}/{what}"), body).await;
    let first = async |what: &str| {
        let listed =
            admin.owner.until(&format!("{group}/{what}"), |reply| reply.json()["totalCount"] != 0).await;
        listed.map(|reply| reply.json()["results"][0]["id"].take())
    };
    let existing = json!({
        "groupId": group.trim_start_matches("/groups/"),
        "groupName": "Shop",
        "clusterName": "orders",
        "memberId": "1",
        "apiUserId": key["id"],
        "clientId": service["clientId"],
        "secretId": service["secrets"][0]["id"],
        "roleId": create("cloudProviderAccess", json!({ "providerName": "AWS" })).await?["roleId"],
        "alertConfigId": create("alertConfigs", json!({ "eventTypeName": "HOST_DOWN", "notifications": [] })).await?["id"],
        "alertId": first("alerts").await?,
        "eventId": first("events").await?,
    });
    let scene = json!({ "token": admin.owner.token(), "existing": existing, "endpoints": double.endpoints });
    admin.run(Program::Python("openapi.py"), &cluster, scene).await?;
    admin.stop().await?;
    cluster.finish()
}
