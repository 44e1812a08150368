//! Changes of a project's key.

use anyhow::Result;
use coffer_cluster_tests::kms::ServiceFault;
use coffer_cluster_tests::{Cluster, ClusterBuilder};
use coffer_keyring::kms::policy::ACTIONS;
use serde_json::{Value, json};

use crate::support::double::{Double, KEY};
use crate::support::*;

/// Goes through the steps of a role, which may not use any key yet. Returns its id.
async fn authorize_role(admin: &Admin, cluster: &Cluster, group: &str) -> Result<String> {
    let_members_assume_roles(cluster);
    let role = admin
        .owner
        .ok("POST", &format!("{group}/cloudProviderAccess"), json!({ "providerName": "AWS" }))
        .await?;
    assert_eq!(role["principalArns"][0], "arn:aws:iam::111122223333:user/member-1");
    let trust = |external_id: &Value| {
        let condition = json!({ "StringEquals": { "sts:ExternalId": external_id } });
        let statement = json!({ "Effect": "Allow", "Principal": { "AWS": role["atlasAWSAccountArn"] }, "Action": "sts:AssumeRole", "Condition": condition });
        json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string()
    };
    let arn = cluster.aws().owner().create_role("owner", &trust(&"another".into()));
    let path = format!("{group}/cloudProviderAccess/{}", text(&role["roleId"]));
    let body = json!({ "providerName": "AWS", "iamAssumedRoleArn": arn });
    let refused = admin.owner.send("PATCH", &path, &body).await?;
    assert_eq!(refused.outcome(), "400 CANNOT_ASSUME_ROLE", "{}", refused.text);
    assert_eq!(
        refused.json()["parameters"].as_array().unwrap().len(),
        cluster.ids().len(),
        "every member tries"
    );
    cluster.aws().owner().set_trust("owner", &trust(&role["atlasAssumedRoleExternalId"]));
    Ok(text(&admin.owner.ok("PATCH", &path, body).await?["roleId"]))
}

#[tokio::test]
async fn the_documented_call_moves_three_members_to_a_new_key_and_role() -> Result<()> {
    let mut cluster = on_aws(ClusterBuilder::new("admin-curl")).start_secured().await?;
    let mut admin = Admin::start(&cluster).await?;
    let group = admin.project("Shop").await?;
    admin.adopt(&group, "orders", &cluster.endpoints()).await?;
    let role = authorize_role(&admin, &cluster, &group).await?;
    let key = key_pair(&admin.api_key(&group, "GROUP_OWNER").await?);
    let aws = cluster.aws().owner().clone();
    let old = cluster.aws().cmk().to_string();
    let new = aws.create_key(HOME, false);
    let body = json!({ "awsKms": { "enabled": true, "roleId": role, "customerMasterKeyID": new, "region": "US_EAST_1" } });
    let patch = async || {
        admin.curl(&key, "PATCH", &format!("/api/atlas/v1.0{group}/encryptionAtRest"), body.clone()).await
    };

    aws.set_role_policy("owner", "new", &allow(&ACTIONS, &new));
    let refused = patch().await?;
    assert_eq!(refused["errorCode"], "NO_PERMISSION_TO_ENCRYPT_DECRYPT", "{refused}");
    assert!(text(&refused["detail"]).contains(&old), "the role must reach the old key: {refused}");

    aws.set_role_policy("owner", "old", &allow(&ACTIONS, &old.replace(HOME, "*")));
    let follower = cluster.leader().await? % 3 + 1;
    cluster.member_mut(follower).kill();
    assert!(text(&patch().await?["detail"]).ends_with("(CK0043)"));
    cluster.member_mut(follower).start()?;
    cluster.wait_serving(TIMEOUT).await?;

    let answer = patch().await?;
    assert_eq!(
        (&answer["awsKms"]["customerMasterKeyID"], &answer["awsKms"]["valid"]),
        (&json!(new), &json!(true)),
        "{answer}"
    );
    admin.idle(&group).await?;
    // What the API calls done must be.
    aws.disable_key(&old);
    wait_wrapped_by(&cluster, &new).await?;
    cluster.kill_all()?;
    cluster.start_all()?;
    cluster.wait_serving(TIMEOUT).await?;
    cluster.wait_keys("the role", TIMEOUT, |key| key.role_arn.ends_with("role/owner")).await?;
    admin.stop().await?;
    cluster.finish_expecting(&["kms_unreachable"])
}

#[tokio::test]
async fn refusals_have_the_codes_of_atlas_and_change_nothing() -> Result<()> {
    let cluster = on_aws(lone_member("admin-refusals"))
        .settings(|settings| _ = settings.raw("encryption.allow_off", false))
        .start()
        .await?;
    let mut admin = Admin::start(&cluster).await?;
    let group = admin.project("Shop").await?;
    let aws = cluster.aws().owner();
    admin.adopt(&group, "orders", &cluster.endpoints()).await?;
    let role = authorize_role(&admin, &cluster, &group).await?;
    let path = format!("{group}/encryptionAtRest");
    aws.set_role_policy("owner", "all", &allow(&ACTIONS, "*"));
    let before = admin
        .owner
        .ok("PATCH", &path, json!({ "awsKms": { "roleId": role, "requirePrivateNetworking": true } }))
        .await?;
    admin.owner.until(&format!("{path}/AWS/privateEndpoints"), |reply| reply.text.contains("ACTIVE")).await?;

    let [disabled, doomed, far] = [HOME, HOME, FALLBACK].map(|region| aws.create_key(region, false));
    aws.disable_key(&disabled);
    aws.schedule_key_deletion(&doomed);
    cluster.aws().region(FALLBACK).set(ServiceFault::Refused).await?;
    for (change, expected) in [
        (json!({ "customerMasterKeyID": disabled }), "400 AWS_KMS_CUSTOMER_MASTER_KEY_NOT_ENABLED"),
        (json!({ "customerMasterKeyID": doomed }), "400 AWS_KMS_CUSTOMER_MASTER_KEY_PENDING_DELETION"),
        (
            json!({ "customerMasterKeyID": "1234abcd-12ab-34cd-56ef-1234567890ab" }),
            "404 AWS_CUSTOMER_MASTER_KEY_NOT_FOUND",
        ),
        (json!({ "customerMasterKeyID": far }), "503 SERVICE_UNAVAILABLE"),
        (json!({ "customerMasterKeyID": "" }), "400 MISSING_ATTRIBUTE"),
        (json!({ "customerMasterKeyId": far }), "400 INVALID_ATTRIBUTE"),
        (json!({ "accessKeyID": "id", "secretAccessKey": "secret" }), "400 INVALID_ATTRIBUTE"),
        (json!({ "roleId": "0".repeat(24) }), "400 CLOUD_PROVIDER_ACCESS_ROLE_NOT_AUTHORIZED"),
        (json!({ "enabled": false }), "409 CANNOT_DISABLE_ENCRYPTION_AT_REST"),
    ] {
        let reply = admin.owner.send("PATCH", &path, json!({ "awsKms": change })).await?;
        assert_eq!(reply.outcome(), expected, "{}", reply.text);
    }
    for (method, rest, body, expected) in [
        (
            "PATCH",
            "/encryptionAtRest",
            json!({ "azureKeyVault": { "enabled": true }, "awsKms": { "enabled": true } }),
            "400 INVALID_ENCRYPTION_AT_REST_PROVIDER",
        ),
        ("PATCH", "/clusters/orders", json!({ "encryptionAtRestProvider": "NONE" }), "409 CLUSTER_REFUSED"),
        ("PATCH", "/clusters/orders", json!({ "paused": true }), "400 ATTRIBUTE_READ_ONLY"),
        ("DELETE", &format!("/cloudProviderAccess/AWS/{role}"), json!({}), "400 AWS_IAM_ROLE_IN_USE"),
        ("DELETE", "", json!({}), "409 CANNOT_CLOSE_GROUP_ACTIVE_ATLAS_CLUSTERS"),
    ] {
        assert_eq!(admin.owner.send(method, &format!("{group}{rest}"), body).await?.outcome(), expected);
    }
    assert_eq!(admin.owner.get(&path).await?.json(), before);
    assert_eq!(
        admin.owner.ok("PATCH", &path, before.clone()).await?,
        before,
        "Terraform sends back what it got"
    );

    admin.idle(&group).await?;
    // What an operator changes on the cluster is reported, and stays.
    cluster.coffer(&["kms", "require-private-network", "false"]).await?.succeeded()?;
    admin
        .owner
        .until(&format!("{group}/alerts?status=OPEN"), |reply| reply.text.contains("settings_differ"))
        .await?;
    cluster.wait_keys("a public network", TIMEOUT, |key| key.private_network == "inactive").await?;
    admin.stop().await?;
    cluster.finish_expecting(&["kms_unreachable"])
}

#[tokio::test]
async fn one_cluster_can_refuse_for_all_and_one_that_lags_is_named_until_it_follows() -> Result<()> {
    let cluster = lone_member("admin-follow").start().await?;
    let mut admin = Admin::start(&cluster).await?;
    let quick = Double::start().await?;
    let slow = Double::start().await?;
    let group = admin.project("Shop").await?;
    let new = KEY.replace("mrk-0", "mrk-f");
    admin.adopt(&group, "quick", &quick.endpoints).await?;
    admin.adopt(&group, "slow", &slow.endpoints).await?;
    let twice = admin.adopt(&admin.project("Other").await?, "again", &slow.endpoints).await;
    assert!(twice.unwrap_err().to_string().contains("CLUSTER_ALREADY_ADOPTED"));
    let path = format!("{group}/encryptionAtRest");
    let body = json!({ "awsKms": { "customerMasterKeyID": new } });
    let keys = || [&quick, &slow].map(|double| double.with(|script| script.access.cmk_arn.clone()));

    slow.with(|script| script.refuses_tests = true);
    assert_eq!(admin.owner.send("PATCH", &path, &body).await?.status, 409);
    assert_eq!(keys(), [KEY, KEY]);

    slow.with(|script| (script.refuses_tests, script.refuses_changes) = (false, true));
    admin.owner.ok("PATCH", &path, body).await?;
    let person = admin.anonymous.as_person(OWNER).await?;
    for page in ["/", &format!("{}/access", page_of(&group))] {
        let shown = person.get(page).await?.text;
        assert!(
            shown.contains("Do not disable or delete the old key yet")
                && shown.contains(&format!(
                    "Shop / slow: members 1, 2, 3 need <span class=\"key-name\"><code title=\"{KEY}\">"
                ))
        );
    }
    admin.owner.until(&format!("{group}/alerts"), |reply| reply.text.contains("settings_refused")).await?;
    let release = admin.owner.send("DELETE", &format!("/api/coffer/v1{group}/clusters/slow"), "").await?;
    assert_eq!(release.outcome(), "409 CLUSTER_NEEDS_OLD_KEY");
    // A form from before the change must not bring the old key back, also not after a test.
    let stale = person
        .submit(
            &format!("{}/advanced", page_of(&group)),
            &[("action", "key"), ("revision", "1"), ("key", KEY)],
        )
        .await?;
    assert_eq!((stale.status, stale.text.contains(&format!("value=\"{new}"))), (409, true));
    slow.with(|script| script.refuses_changes = false);
    admin.restart().await?;
    admin.owner.until(&format!("{group}/clusters"), |reply| reply.text.matches("IDLE").count() == 2).await?;
    assert_eq!(keys(), [new.as_str(); 2]);
    admin.anonymous.as_person(OWNER).await?.until("/", |page| !page.text.contains("old key")).await?;
    admin.stop().await?;
    cluster.finish()
}

#[tokio::test]
async fn without_a_cluster_nothing_is_valid_or_authorized_until_one_has_tested_it() -> Result<()> {
    let cluster = lone_member("admin-untested").start().await?;
    let double = Double::start().await?;
    let mut admin =
        Admin::start_with(&cluster, |config| config.replace("#aws_principal", "aws_principal")).await?;
    let group = admin.project("Shop").await?;
    let owner = admin.owner.clone();
    let roles = format!("{group}/cloudProviderAccess");
    let path = format!("{group}/encryptionAtRest");
    let id = text(&owner.ok("POST", &roles, json!({ "providerName": "AWS" })).await?["roleId"]);
    let arn = "arn:aws:iam::111122223333:role/nobody";
    let role = owner
        .ok("PATCH", &format!("{roles}/{id}"), json!({ "providerName": "AWS", "iamAssumedRoleArn": arn }))
        .await?;
    assert_eq!((&role["iamAssumedRoleArn"], &role["authorizedDate"]), (&json!(arn), &Value::Null));
    let change = json!({ "awsKms": { "enabled": true, "roleId": id, "customerMasterKeyID": KEY } });
    assert_eq!(
        owner.ok("POST", &format!("/api/coffer/v1{path}/test"), change.clone()).await?["tested"],
        false
    );
    assert_eq!(owner.ok("PATCH", &path, change).await?["awsKms"]["valid"], false);
    let page =
        admin.anonymous.as_person(OWNER).await?.get(&format!("{}/advanced", page_of(&group))).await?.text;
    assert!(page.matches("Not tested").count() == 2 && !page.contains("state good"), "{page}");

    double.with(|script| script.refuses_tests = true);
    assert!(admin.adopt(&group, "orders", &double.endpoints).await.is_err());
    double.with(|script| script.refuses_tests = false);
    admin.adopt(&group, "orders", &double.endpoints).await?;
    assert_eq!(owner.get(&path).await?.json()["awsKms"]["valid"], true);
    assert!(owner.get(&format!("{roles}/{id}")).await?.json()["authorizedDate"].is_string());
    admin.stop().await?;
    cluster.finish()
}
