//! Tenants through the API.

use anyhow::Result;
use bson::doc;
use coffer_keyring::kms::Region;
use serde_json::json;

use crate::support::*;

#[tokio::test]
async fn a_tenant_is_added_moved_revoked_and_removed_and_no_database_is_named_in_the_activity() -> Result<()>
{
    let builder =
        lone_member("admin-tenants").settings(|settings| _ = settings.raw("encryption.tenants", true));
    let cluster = builder.start().await?;
    let mut admin = Admin::start(&cluster).await?;
    let (group, owner, kms) = (admin.project("Shop").await?, admin.owner.clone(), cluster.kms().admin());
    admin.adopt(&group, "orders", &cluster.endpoints()).await?;
    let all = format!("/api/coffer/v1{group}/clusters/orders/tenants");
    let (one, region) = (format!("{all}/acme"), Region::parse("ap-south-1")?);
    let (first, second) = (kms.create(&region, false)?, kms.create(&region, false)?);
    assert_eq!(owner.get(&one).await?.outcome(), "404 TENANT_NOT_FOUND");

    owner
        .ok(
            "POST",
            &all,
            json!({ "name": "acme", "databasePatterns": ["merger*"], "key": first.to_string() }),
        )
        .await?;
    owner.until(&one, |reply| reply.text.contains("GOOD")).await?;
    cluster.client()?.database("merger").collection("c").insert_one(doc! {}).await?;
    assert_eq!(owner.ok("POST", &format!("{one}/rotations"), json!({})).await?["keyVersion"], 2);
    let key = format!("{one}/key");
    assert_eq!(owner.send("PUT", &key, json!({ "key": "" })).await?.outcome(), "400 MISSING_ATTRIBUTE");
    let moved = owner.ok("PUT", &key, json!({ "key": second.to_string() })).await?;
    assert_eq!(
        (&moved["formerKeys"], &moved["databases"]),
        (&json!([first.to_string()]), &json!(["merger"]))
    );

    kms.disable(&second)?;
    let listed =
        owner.until(&all, |reply| reply.json()["results"][0]["members"][0]["state"] == "revoked").await?;
    assert!(listed.text.contains("BAD"), "{}", listed.text);
    assert_eq!(owner.send("DELETE", &one, "").await?.outcome(), "409 CLUSTER_REFUSED");
    assert_eq!(owner.send("DELETE", &format!("{one}?dropDatabases=true"), "").await?.status, 204);
    assert_eq!(owner.get(&one).await?.json()["removed"], true);

    let told = ["The request to remove the tenant acme on orders failed", "The tenant acme: removed"];
    let activity = format!("/api/coffer/v1{group}/activity");
    let activity =
        owner.until(&activity, |reply| told.iter().all(|words| reply.text.contains(words))).await?;
    assert!(!activity.text.contains("merger"), "{}", activity.text);
    admin.stop().await?;
    cluster.finish()
}
