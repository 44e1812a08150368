//! Search indexes in the console and the API.

use anyhow::Result;
use serde_json::json;

use crate::support::*;

#[tokio::test]
async fn a_reader_sees_the_search_indexes_of_a_database_and_what_they_left_out() -> Result<()> {
    let cluster = lone_member("admin-search").start_secured().await?;
    let documents = r#"{"v": [1, 0]} {"v": [0, 1]} {"v": [1, 2, 3]}"#;
    let vectors =
        json!({ "fields": [{ "type": "vector", "path": "v", "numDimensions": 2, "similarity": "cosine" }] });
    for command in [
        &["insert", "shop.<i>items", documents][..],
        &["insert", "shop.plain", "{}"],
        &["run-command", "shop", r#"{"create": "view", "viewOn": "plain", "pipeline": []}"#],
        &["search-index", "create", "shop.<i>items", &vectors.to_string(), "--name", "<b>near"],
    ] {
        cluster.coffer(command).await?.succeeded()?;
    }
    let mut admin = Admin::start(&cluster).await?;
    let group = admin.project("Shop").await?;
    let id = text(&admin.adopt(&group, "orders", &cluster.endpoints()).await?["id"]);

    let reader = admin.with_role(&group, "GROUP_READ_ONLY").await?;
    let path = format!("/api/coffer/v1{group}/clusters/orders/databases/shop/searchIndexes");
    let listed = reader.ok("GET", &path, json!({})).await?;
    let expected = json!({
        "collectionName": "<i>items", "name": "<b>near", "type": "vectorSearch", "status": "READY", "queryable": true,
        "latestDefinition": vectors, "documents": 3, "processed": 3, "notIndexed": 1,
    });
    assert_eq!(listed["totalCount"], 1);
    for (field, value) in expected.as_object().into_iter().flatten() {
        assert_eq!(&listed["results"][0][field], value, "{field}");
    }
    assert_eq!(reader.get(&format!("{path}?collectionName=plain")).await?.json()["totalCount"], 0);
    assert_eq!(reader.get(&path.replace("/shop/", "/none/")).await?.json()["totalCount"], 0);
    assert_eq!(admin.with_role(&admin.org, "ORG_MEMBER").await?.get(&path).await?.status, 401);

    let person = admin.owner.as_person(OWNER).await?;
    let address = format!("{}/clusters/{id}/search?database=shop", page_of(&group));
    let page = person.get(&address).await?.text;
    assert!(
        page.contains(">Ready<") && page.contains(r#"data-label="Not indexed" class="number">1<"#),
        "{page}"
    );
    assert!(page.contains("near") && !page.contains("<b>near") && !page.contains("<i>items"), "{page}");

    let hidden = json!({ "isCollectDatabaseSpecificsStatisticsEnabled": false });
    admin.owner.ok("PATCH", &format!("{group}/settings"), hidden).await?;
    assert_eq!(reader.get(&path).await?.outcome(), "403 FEATURE_UNSUPPORTED");
    assert!(person.get(&address).await?.text.contains("Databases are hidden"));
    admin.stop().await?;
    cluster.finish()
}
