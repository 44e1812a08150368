//! Database users through the API.

use anyhow::Result;
use bson::doc;
use coffer_cluster_tests::stock_client::Program;
use serde_json::json;

use crate::support::receivers::Receiver;
use crate::support::*;

#[tokio::test]
async fn an_owner_gives_access_to_data_in_plain_sight_and_never_to_keys() -> Result<()> {
    let cluster = lone_member("admin-users").start_secured().await?;
    let mail = Receiver::smtp().await?;
    let mut admin = Admin::start_with(&cluster, |config| config + &mail.as_smtp()).await?;
    let group = admin.project("Shop").await?;
    admin.adopt(&group, "orders", &cluster.endpoints()).await?;
    let scene = json!({ "group": group.trim_start_matches("/groups/"), "ownerKey": admin.api_key(&group, "GROUP_OWNER").await? });
    admin.run(Program::Python("atlas_users.py"), &cluster, scene).await?;
    let expected_text = "create the database user app on orders";
    mail.until(expected_text, |inbox| inbox.letters.iter().any(|letter| letter.body.contains(expected_text)))
        .await?;
    let activity = admin
        .owner
        .until(&format!("/api/coffer/v1{group}/activity"), |reply| {
            ["Was refused insert", "Logged in with SCRAM", "Ran dropUser", "Failed to log in"]
                .iter()
                .all(|words| reply.text.contains(words))
        })
        .await?;
    assert!(!activity.text.contains("shop"), "names of databases stay under their key");

    let users = format!("{group}/databaseUsers");
    for role in ["root", "projectOwner"] {
        let user = json!({ "username": "eve", "password": PASSWORD, "roles": [{ "roleName": role, "databaseName": "admin" }] });
        assert_eq!(admin.owner.send("POST", &users, user).await?.outcome(), "403 FEATURE_UNSUPPORTED");
    }
    assert_eq!(
        admin.owner.send("DELETE", &format!("{users}/%24external/CN=coffer-admin"), "").await?.status,
        403
    );

    // Only the first enrolment is no news.
    assert!(!cluster.member(1).open_alerts().await.unwrap().contains("owner_granted"));
    cluster.coffer(&["user", "drop", "CN=coffer-admin", "--yes"]).await?.succeeded()?;
    let without_users = format!("enroll main --certs ../certs --endpoints {}", cluster.endpoints()[0]);
    let enroll = format!("{without_users} --database-users");
    admin.command(&without_users).await?;
    admin.owner.until(&format!("{group}/alerts"), |reply| reply.text.contains("owner_granted")).await?;
    assert_eq!(admin.owner.get(&users).await?.outcome(), "409 CLUSTER_ACCESS_DENIED");

    // The last enrolment decides.
    admin.command(&enroll).await?;
    admin.owner.until(&users, |reply| reply.status == 200).await?;
    admin.command(&without_users).await?;
    admin.owner.until(&users, |reply| reply.status == 409).await?;
    admin.stop().await?;
    cluster.finish()
}

#[tokio::test]
async fn a_user_is_on_all_clusters_of_its_scopes_or_on_none() -> Result<()> {
    let first = lone_member("admin-scopes-1").plaintext().start().await?;
    let second = lone_member("admin-scopes-2").plaintext().start().await?;
    let mut admin = Admin::start(&first).await?;
    let group = admin.project("Shop").await?;
    let owner = admin.owner.clone();
    admin.adopt(&group, "first", &first.endpoints()).await?;
    admin.adopt(&group, "second", &second.endpoints()).await?;
    let users = format!("{group}/databaseUsers");
    let one = format!("{group}/databaseUsers/admin/a%2Fb");
    let user = |role| json!({ "username": "a/b", "password": PASSWORD, "roles": [{ "roleName": role, "databaseName": "admin" }], "labels": [{ "key": "k", "value": "v" }], "scopes": [] });
    first
        .client()?
        .database("admin")
        .run_command(&doc! { "createRole": "clerk", "roles": [], "privileges": [] })
        .await?;
    assert!(owner.send("POST", &users, user("clerk")).await?.text.contains("Cluster second refused"));
    assert_eq!(owner.get(&one).await?.outcome(), "404 USERNAME_NOT_FOUND");

    let created = owner.ok("POST", &users, user("atlasAdmin")).await?;
    assert!(
        ["username", "roles", "labels", "scopes"]
            .iter()
            .all(|field| created[field] == user("atlasAdmin")[field]),
        "{created}"
    );
    assert_eq!(owner.send("POST", &users, user("atlasAdmin")).await?.outcome(), "409 USER_ALREADY_EXISTS");
    let scopes = json!([{ "name": "second", "type": "CLUSTER" }]);
    assert_eq!(owner.ok("PATCH", &one, json!({ "scopes": scopes })).await?["scopes"], scopes);
    assert_eq!(owner.send("PATCH", &one, json!({ "scopes": [] })).await?.outcome(), "400 MISSING_ATTRIBUTE");
    assert_eq!(owner.ok("PATCH", &one, json!({ "scopes": [], "password": PASSWORD })).await?, created);
    admin.stop().await?;
    first.finish().and(second.finish())
}
