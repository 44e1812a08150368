//! Changing the home Region while it is down.

use anyhow::Result;
use coffer_client::status::MemberState;
use coffer_cluster_tests::kms::{AwsKmsOptions, ServiceFault};
use coffer_cluster_tests::{Cluster, ClusterBuilder};
use serde_json::{Value, json};

use crate::support::*;

const WITHOUT_REPLICA: &str = "us-west-2";

/// With a role, and a key that has one replica.
fn at_home(builder: ClusterBuilder) -> ClusterBuilder {
    let options = AwsKmsOptions {
        regions: [HOME, FALLBACK, WITHOUT_REPLICA].map(str::to_owned).into(),
        without_replica: vec![WITHOUT_REPLICA.to_owned()],
        ..AwsKmsOptions::default()
    };
    on_aws(builder).aws(options).settings(|settings| _ = settings.text("health.confirm", "2s"))
}

/// Takes a Region down, and restarts these members, which stay sealed. The others stay down.
async fn seal(cluster: &mut Cluster, region: &str, members: &[u64]) -> Result<()> {
    cluster.kill_all()?;
    cluster.aws().region(region).set(ServiceFault::Refused).await?;
    for id in members {
        cluster.member_mut(*id).start()?;
    }
    for id in members {
        cluster.member(*id).wait_state(MemberState::Sealed, TIMEOUT).await?;
    }
    Ok(())
}

/// Leaves the members no Region to fail over to.
async fn drop_fallbacks(admin: &Admin, cluster: &Cluster, group: &str) -> Result<()> {
    admin.idle(group).await?;
    let change = json!({ "awsKms": { "fallbackRegions": [] } });
    admin.owner.ok("PATCH", &format!("{group}/encryptionAtRest"), change).await?;
    cluster.wait_keys("one Region", TIMEOUT, |key| key.regions.len() == 1).await?;
    admin.idle(group).await
}

/// Adopts the cluster, without fallbacks. Returns the project's path, and an API key of an owner.
async fn adopted(admin: &Admin, cluster: &Cluster) -> Result<(String, String)> {
    let group = admin.project("Shop").await?;
    admin.adopt(&group, "orders", &cluster.endpoints()).await?;
    drop_fallbacks(admin, cluster, &group).await?;
    let key = key_pair(&admin.api_key(&group, "GROUP_OWNER").await?);
    Ok((group, key))
}

async fn patch(admin: &Admin, (group, key): &(String, String), change: Value) -> Result<Value> {
    let path = format!("/api/atlas/v1.0{group}/encryptionAtRest");
    admin.curl(key, "PATCH", &path, json!({ "awsKms": change })).await
}

async fn wait_at_home_in(cluster: &Cluster, region: &str) -> Result<()> {
    cluster
        .wait_keys("the new home Region", TIMEOUT, |key| {
            (key.home_region.as_str(), key.region.as_str(), key.override_region.as_str())
                == (region, region, "")
        })
        .await
}

#[tokio::test]
async fn one_call_brings_three_members_and_the_records_back_but_not_against_a_denial() -> Result<()> {
    let mut cluster = at_home(ClusterBuilder::new("admin-outage").quick_elections()).start_secured().await?;
    let mut admin = Admin::start(&cluster).await?;
    let project = adopted(&admin, &cluster).await?;
    let cmk = cluster.aws().cmk().to_string();
    let group = &project.0;
    let path = format!("{}/encryptionAtRest", project.0);
    let role = admin.owner.get(&path).await?.json()["awsKms"]["roleId"].take();
    let to =
        |region| json!({ "enabled": true, "roleId": role, "customerMasterKeyID": cmk, "region": region });

    seal(&mut cluster, HOME, &[1, 2, 3]).await?;
    for (change, code) in [
        (to("US_WEST_2"), "AWS_CUSTOMER_MASTER_KEY_NOT_FOUND"),
        (json!({ "region": "EU_WEST_1", "requirePrivateNetworking": true }), "SERVICE_UNAVAILABLE"),
    ] {
        let refused = patch(&admin, &project, change).await?;
        assert_eq!(refused["errorCode"], code, "{refused}");
    }
    let answer = patch(&admin, &project, to("EU_WEST_1")).await?;
    assert_eq!(answer["awsKms"]["region"], "EU_WEST_1", "{answer}");
    assert_eq!(answer["awsKms"]["fallbackRegions"], json!(["US_EAST_1"]));
    cluster.wait_serving(TIMEOUT).await?;
    wait_at_home_in(&cluster, FALLBACK).await?;
    admin
        .owner
        .until(&format!("{group}/events"), |reply| reply.text.contains("requested in an outage"))
        .await?;

    // The way back, without a fallback, while one member is down. After a restart, only service accounts get in.
    let service = (group.clone(), admin.owner.token().to_owned());
    drop_fallbacks(&admin, &cluster, group).await?;
    cluster.aws().region(HOME).set(ServiceFault::None).await?;
    seal(&mut cluster, FALLBACK, &[1, 2]).await?;
    admin.restart().await?;
    let answer = patch(&admin, &service, json!({ "region": HOME, "fallbackRegions": [] })).await?;
    assert_eq!(answer["awsKms"]["region"], "US_EAST_1", "{answer}");
    cluster.member_mut(3).start()?;
    wait_at_home_in(&cluster, HOME).await?;
    cluster.aws().region(FALLBACK).set(ServiceFault::None).await?;
    admin.idle(group).await?;

    // Only members 1 and 2 learn of the revocation before the outage. Member 3 would take the replica.
    cluster.member_mut(3).kill();
    cluster.aws().owner().disable_key(&cmk);
    for id in [1, 2] {
        assert_eq!(cluster.member_mut(id).exited(TIMEOUT).await?.code(), Some(77));
    }
    seal(&mut cluster, HOME, &[1, 2, 3]).await?;
    admin.restart().await?;
    let refused = patch(&admin, &service, to("EU_WEST_1")).await?;
    assert_eq!(refused["errorCode"], "ENCRYPTION_AT_REST_SETTINGS_INVALID", "{refused}");
    let shown = admin.owner.get(&path).await?.json()["awsKms"].take();
    assert_eq!((&shown["region"], &shown["valid"]), (&json!("US_EAST_1"), &json!(false)));
    for member in cluster.members() {
        let status = member.status().await?;
        assert_eq!(status.state(), MemberState::Sealed);
        assert_eq!(status.encryption.unwrap().override_region, "");
    }
    admin.stop().await?;
    cluster.finish_expecting(&["denied", "denial", "revoked", "unreachable"])
}

#[tokio::test]
async fn the_new_region_waits_over_a_restart_for_records_that_are_elsewhere() -> Result<()> {
    let mut records = lone_member("admin-pending").start().await?;
    let mut cluster = at_home(lone_member("admin-pending-data")).start().await?;
    let mut admin = Admin::start(&records).await?;
    let project = adopted(&admin, &cluster).await?;
    let path = format!("{}/encryptionAtRest", project.0);

    records.kill_all()?;
    seal(&mut cluster, HOME, &[1]).await?;
    let answer = patch(&admin, &project, json!({ "region": "EU_WEST_1" })).await?;
    assert_eq!(answer["awsKms"]["region"], "EU_WEST_1", "{answer}");
    cluster.wait_serving(TIMEOUT).await?;
    admin.restart().await?;
    assert_eq!(admin.owner.get(&path).await?.json(), answer);
    let repeated = admin.owner.ok("PATCH", &path, json!({ "awsKms": { "region": "EU_WEST_1" } })).await?;
    assert_eq!(repeated, answer);

    records.start_all()?;
    wait_at_home_in(&cluster, FALLBACK).await?;
    assert_eq!(admin.owner.get(&path).await?.json(), answer);
    admin.stop().await?;
    // At first, one Region has no replica.
    cluster.finish_expecting(&["unreachable", "CK0006"]).and(records.finish())
}
