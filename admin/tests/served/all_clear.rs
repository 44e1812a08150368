//! Nothing is green, verified or "none" that nobody has looked at.

use std::fs;

use anyhow::Result;
use bson::doc;
use coffer_cluster_tests::stock_client::Program;
use coffer_cluster_tests::{Cluster, wait_for};
use serde_json::json;

use crate::support::*;

/// Regions that the members don't use.
const SEEN: &str = "ap-south-1";
const HIDDEN: &str = "sa-east-1";

/// Waits until `coffer kms inventory` has every text.
async fn inventory(cluster: &Cluster, texts: &[&str]) -> Result<String> {
    wait_for("the list of keys", TIMEOUT, async || {
        let list = cluster.coffer(&["kms", "inventory"]).await.map_err(|error| error.to_string())?.stdout;
        if texts.iter().all(|text| list.contains(text)) { Ok(list) } else { Err(list) }
    })
    .await
}

#[tokio::test]
async fn a_replica_that_members_may_not_describe_prevents_the_all_clear() -> Result<()> {
    let mut cluster = on_aws(lone_member("admin-hidden-replica")).prepare().await?;
    let home = cluster.aws().cmk_in(HOME);
    let url = cluster.aws().emulator().url();
    let [seen, hidden] = [SEEN, HIDDEN].map(|region| cluster.aws().owner().replicate_key(&home, region));
    let describe = allow(&["kms:DescribeKey"], &hidden);
    cluster.aws().owner().set_user_policy("member-1", "hidden", &describe.replace("Allow", "Deny"));
    // Unlike `encryption.endpoints`, the variable leads to the emulator in every Region.
    cluster.member_mut(1).environment("AWS_ENDPOINT_URL_KMS", &url);
    cluster.member_mut(1).configure(|settings| _ = settings.raw("encryption.endpoints", "{}"))?;
    cluster.start_all()?;
    cluster.wait_serving(TIMEOUT).await?;
    let mut admin = Admin::start(&cluster).await?;
    let group = admin.project("Shop").await?;
    admin.adopt(&group, "orders", &cluster.endpoints()).await?;
    let path = format!("/api/coffer/v1{group}/clusters/orders/keyInventory");
    admin.owner.until(&path, |reply| reply.status == 200).await?;

    cluster.kill_all()?;
    for arn in [&home, &cluster.aws().cmk_in(FALLBACK), &seen] {
        cluster.aws().owner().disable_key(arn);
    }
    cluster.start_all()?;
    // The policy that `coffer kms policy` prints shows a Region that members don't use.
    let disabled =
        [format!("{HOME}: Disabled"), format!("{FALLBACK}: Disabled"), "Region): Disabled".to_owned()];
    let list = inventory(&cluster, &disabled.each_ref().map(String::as_str)).await?;
    let unknown = format!("1 of 4 keys and replicas could not be checked, and may open data: {hidden}.");
    assert!(list.trim_end().ends_with(&unknown) && !list.contains("None"), "{list}");
    let shown = admin.owner.until(&path, |reply| reply.json()["summary"] == unknown).await?.json();
    assert_eq!(shown["closed"]["state"], "UNKNOWN");
    admin.run(Program::Node("console.js"), &cluster, json!({ "part": "hiddenReplica" })).await?;

    cluster.kill_all()?;
    cluster.aws().owner().set_user_policy("member-1", "hidden", &describe);
    cluster.aws().owner().disable_key(&hidden);
    cluster.start_all()?;
    inventory(&cluster, &["None of these keys and replicas could open data at"]).await?;
    admin.owner.until(&path, |reply| reply.json()["closed"]["state"] == "GOOD").await?;
    admin.stop().await?;
    cluster.finish_expecting(&["denied", "denial", "revoked", "customer key"])
}

#[tokio::test]
async fn an_owner_and_an_auditor_see_what_is_open_locked_out_and_unverified() -> Result<()> {
    let builder = without_key(lone_member("admin-all-clear"));
    let mut cluster = builder
        .settings(|settings| _ = settings.text("backup.ship_interval", "300ms"))
        .start_secured()
        .await?;
    let mut admin = Admin::start(&cluster).await?;
    let group = admin.project("Shop").await?;
    let store = cluster.folder().join("store");
    admin.adopt(&group, "orders", &cluster.endpoints()).await?;
    let owner = admin.owner.clone();
    let own = format!("/api/coffer/v1{group}/clusters/orders");
    let snapshots = format!("{group}/clusters/orders/backup/snapshots");
    let newest_has = async |key: serde_json::Value| {
        let is_there =
            |newest: &serde_json::Value| newest["status"] == "completed" && newest["masterKeyUUID"] == key;
        owner.until(&snapshots, |reply| is_there(&reply.json()["results"][0])).await
    };
    let users = cluster.client()?.database("admin");
    let roles = [doc! { "role": "readWrite", "db": "coffer_admin" }];
    users.run_command(&doc! { "createUser": "app", "pwd": PASSWORD, "roles": roles.to_vec() }).await?;

    // One backup without a key, one under a key that is then disabled, and one under the current key.
    fs::create_dir(&store)?;
    owner.ok("PATCH", &format!("{own}/backup"), json!({ "store": { "url": store } })).await?;
    newest_has(json!(null)).await?;
    let keys = [cluster.aws().cmk().to_string(), cluster.aws_mut().create_cmk()?.to_string()];
    for key in &keys {
        let change = json!({ "awsKms": { "enabled": true, "customerMasterKeyID": key, "fallbackRegions": [FALLBACK] } });
        owner.ok("PATCH", &format!("{group}/encryptionAtRest"), change).await?;
        if *key == keys[0] {
            owner
                .ok(
                    "PATCH",
                    &format!("{group}/clusters/orders"),
                    json!({ "encryptionAtRestProvider": "AWS" }),
                )
                .await?;
        }
        newest_has(json!(key)).await?;
        admin.idle(&group).await?;
    }
    for region in [FALLBACK, ""] {
        owner.ok("PUT", &format!("{own}/members/1/region"), json!({ "region": region })).await?;
    }
    owner.until(&format!("{own}/backup"), |reply| reply.json()["check"]["state"] == "GOOD").await?;
    for region in [HOME, FALLBACK] {
        cluster.aws().owner().disable_key(&keys[0].replace(HOME, region));
    }
    let alerts = format!("{group}/alerts?status=OPEN");
    owner
        .until(&alerts, |reply| {
            ["backup_key_unusable", "backup_unencrypted"].iter().all(|kind| reply.text.contains(kind))
        })
        .await?;
    assert_eq!(owner.get(&format!("{own}/backup")).await?.json()["check"]["state"], "BAD");
    let activity = format!("/api/coffer/v1{group}/activity");
    let events = [
        format!("{} is Disabled", keys[0]),
        "CN=coffer-admin for ".to_owned(),
        "Verified the audit".to_owned(),
    ];
    owner.until(&activity, |reply| events.iter().all(|words| reply.text.contains(words))).await?;

    let person = admin.anonymous.as_person(OWNER).await?;
    person.submit(&format!("{}/access", page_of(&group)), &[("action", "own")]).await?;
    admin.run(Program::Node("console.js"), &cluster, json!({ "part": "allClear", "key": keys[0] })).await?;
    owner.until(&alerts, |reply| !reply.text.contains("backup_unencrypted")).await?;

    // The backup that nothing opens.
    let listed = owner.get(&snapshots).await?.json();
    let locked_out =
        listed["results"].as_array().unwrap().iter().filter(|one| one["masterKeyUUID"] != keys[1]);
    let paths: Vec<_> = locked_out.map(|one| format!("{snapshots}/{}", text(&one["id"]))).collect();
    assert_eq!(paths.len(), 1, "{listed}");
    let manager = admin.with_role(&group, "GROUP_CLUSTER_MANAGER").await?;
    for (caller, status) in [(&manager, 401), (&owner, 204), (&owner, 404)] {
        assert_eq!(caller.send("DELETE", &paths[0], "").await?.status, status);
    }
    assert_eq!(
        owner.get(&format!("{group}/events")).await?.text.matches("CPS_SNAPSHOT_DELETED_AUDIT").count(),
        3
    );
    owner.until("/metrics", |reply| reply.text.contains(r#"check="backups",state="good"} 1"#)).await?;

    // Nobody can verify, copy or list anything now.
    cluster.kill_all()?;
    let doubts = [
        "Not all verified",
        "Not all recorded",
        "None is known",
        "may be missing or outdated",
        "readWrite on the database #",
    ];
    let report = format!("{}/report", page_of(&group));
    person.until(&report, |page| doubts.iter().all(|words| page.text.contains(words))).await?;
    let metrics = owner.get("/metrics").await?.text;
    assert_eq!(metrics.matches(r#"state="unknown"} 1"#).count(), 3, "{metrics}");
    for page in ["", "/advanced", "/keys", "/alerts"] {
        let shown = person.get(&format!("{}{page}", page_of(&group))).await?.text;
        assert!(!shown.contains("state good"), "{shown}");
    }
    admin.stop().await?;
    cluster.finish_expecting(&["kms_unreachable", "backup_key_unusable", "CK0083"])
}
