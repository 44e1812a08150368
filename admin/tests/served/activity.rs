//! The activity outlasts restarts, outages and the local disk.

use std::fs;

use anyhow::Result;
use bson::doc;
use coffer_cluster_tests::wait_for;
use serde_json::json;

use crate::support::*;

#[tokio::test]
async fn events_are_kept_once_and_come_back_from_the_records() -> Result<()> {
    let mut cluster = lone_member("admin-activity").start().await?;
    let mut admin = Admin::start(&cluster).await?;
    let group = admin.project("=Shop").await?;
    let all = format!("/api/coffer/v1{}/activity", admin.org);
    admin.adopt(&group, "@orders<i>", &cluster.endpoints()).await?;
    admin.anonymous.post("/login", &[("email", OWNER), ("password", "a wrong one")]).await?;
    admin.with_role(&group, "GROUP_READ_ONLY").await?.send("DELETE", &group, json!({})).await?;
    let events = [
        "the password is wrong",
        "refused: Delete a project",
        "Adopted the cluster",
        "Started, version",
        "Verified the audit",
    ];
    let each_once = async |admin: &Admin| {
        admin
            .owner
            .until(&all, |reply| events.iter().all(|words| reply.text.matches(words).count() == 1))
            .await
    };
    each_once(&admin).await?;
    let ada = admin.anonymous.as_person(OWNER).await?;
    let file = ada.get("/activity.csv").await?.text;
    assert!(file.contains(r#""'=Shop""#) && file.contains(r#""'@orders<i>, member 1""#), "{file}");
    for page in ["activity", "report", "report.html", "keys"] {
        let text = ada.get(&format!("{}/{page}", page_of(&group))).await?.text;
        assert!(text.contains("orders&#60;i") && !text.contains("<i>"), "{page}");
    }
    assert_eq!(ada.get("/activity?from=yesterday").await?.status, 400);

    let newest = admin.owner.get(&format!("{all}?topic=SIGN_INS")).await?.json()["events"][0].take();
    let stored = cluster.client()?.database("coffer_admin").collection("activity");
    let filter = doc! { "_id": { "$regex": text(&newest["id"]) } };
    wait_for("the copy", TIMEOUT, async || {
        stored.find_one(&filter, Default::default()).await.ok().flatten().ok_or(String::new())
    })
    .await?;
    admin.stop().await?;
    let journal = admin.directory.join("state/activity.redb");
    fs::write(&journal, "damaged")?;
    admin.restart().await?;
    assert_eq!([admin.owner.get(&group).await?.status, admin.owner.get(&all).await?.status], [200, 503]);
    fs::remove_file(journal)?;
    admin
        .owner
        .until(&all, |reply| events[..4].iter().all(|words| reply.text.matches(words).count() == 1))
        .await?;

    // A member's log is removed while it is down.
    for database in ["a.b", "c.d", "e.f"] {
        cluster.coffer(&["insert", database, "{}"]).await?.succeeded()?;
    }
    admin
        .owner
        .until(&all, |reply| reply.text.matches("Created version 1 of the key of the database").count() >= 4)
        .await?;
    cluster.stop_all().await?;
    fs::remove_dir_all(cluster.member(1).data_dir().join("audit"))?;
    cluster.start_all()?;
    cluster.wait_serving(TIMEOUT).await?;
    let ada = admin.anonymous.as_person(OWNER).await?;
    let project = page_of(&group);
    ada.until(&format!("{project}/report"), |page| {
        page.text.contains("shortened or replaced") && page.text.contains("Invalid")
    })
    .await?;
    admin.stop().await?;
    cluster.finish_expecting(&["audit"])
}
