//! The calls of Terraform's provider for a project and a backup schedule. It reports whatever reads back differently.

use anyhow::Result;
use serde_json::json;

use crate::support::*;

#[tokio::test]
async fn a_project_and_a_schedule_read_back_as_they_were_written() -> Result<()> {
    let cluster = lone_member("admin-terraform").start().await?;
    let mut admin = Admin::start(&cluster).await?;
    let owner = admin.owner.clone();
    let tags = json!([{ "key": "team", "value": "shop" }]);
    let group = format!(
        "/groups/{}",
        text(&owner.ok("POST", "/groups", json!({ "name": "Shop", "tags": tags })).await?["id"])
    );
    let read = async |path: &str| owner.ok("GET", &format!("{group}{path}"), json!({})).await;
    let mut settings = read("/settings").await?;
    (settings["isDataExplorerEnabled"], settings["isPerformanceAdvisorEnabled"]) =
        (true.into(), false.into());
    owner.ok("PATCH", &format!("{group}/settings"), settings.clone()).await?;
    for (path, field, wanted) in [
        ("", "/tags", tags),
        ("/teams", "/totalCount", json!(0)),
        ("/limits", "/0/value", json!(100)),
        ("/settings", "", settings),
        ("/ipAddresses", "/services/clusters", json!([])),
        ("/managedSlowMs", "", json!(false)),
    ] {
        assert_eq!(read(path).await?.pointer(field), Some(&wanted), "{path}");
    }

    let id = text(&admin.adopt(&group, "orders", &cluster.endpoints()).await?["id"]);
    let page =
        owner.as_person(OWNER).await?.get(&format!("{}/clusters/{id}/queries", page_of(&group))).await?;
    assert!(page.text.contains("Queries are hidden"));
    let schedule = format!("{group}/clusters/orders/backup/schedule");
    let store = cluster.folder().join("store");
    std::fs::create_dir(&store)?;
    owner
        .ok(
            "PATCH",
            &format!("/api/coffer/v1{group}/clusters/orders/backup"),
            json!({ "store": { "url": store } }),
        )
        .await?;
    let items = [("hourly", 6, "days", 2), ("daily", 1, "days", 7), ("weekly", 6, "weeks", 4), ("monthly", 40, "months", 12), ("yearly", 12, "years", 2)]
        .map(|(kind, interval, unit, value)| json!({ "frequencyType": kind, "frequencyInterval": interval, "retentionUnit": unit, "retentionValue": value }));
    let policy = owner.ok("DELETE", &schedule, json!({})).await?["policies"][0]["id"].take();
    let written = json!({ "referenceHourOfDay": 3, "referenceMinuteOfHour": 45, "restoreWindowDays": 4, "policies": [{ "id": policy, "policyItems": items }] });
    owner.ok("PATCH", &schedule, written.clone()).await?;
    let found = owner.get(&schedule).await?.json();
    assert!(written.as_object().unwrap().iter().all(|(field, value)| found[field] == *value), "{found}");

    owner.ok("PATCH", &schedule, json!({ "copySettings": [], "autoExportEnabled": false })).await?;
    for promise in [
        json!({ "copySettings": [{ "cloudProvider": "AWS", "regionName": "EU_WEST_1", "frequencies": ["DAILY"] }] }),
        json!({ "extraRetentionSettings": [{ "frequencyType": "DAILY", "retentionDays": 30 }] }),
        json!({ "autoExportEnabled": true, "restoreWindowDays": 1 }),
    ] {
        assert_eq!(owner.send("PATCH", &schedule, promise).await?.outcome(), "403 FEATURE_UNSUPPORTED");
    }
    assert_eq!(owner.get(&schedule).await?.json()["restoreWindowDays"], 4);
    admin.stop().await?;
    cluster.finish()
}
