//! Versions, pages, envelopes and limits, and text that stays text.

use anyhow::Result;
use serde_json::json;

use crate::support::double::Double;
use crate::support::*;

#[tokio::test]
async fn the_api_speaks_as_atlas_does() -> Result<()> {
    let cluster = lone_member("admin-protocol").start().await?;
    let mut admin = Admin::start(&cluster).await?;
    let owner = admin.owner.clone();
    let group = admin.project("a").await?;
    admin.project("b").await?;
    admin.adopt(&group, "orders", &cluster.endpoints()).await?;

    let refused = admin.anonymous.get("/groups?envelope=true").await?;
    let challenge = refused.header("www-authenticate");
    assert!(
        challenge.starts_with(r#"Digest realm="MMS Public API", domain="", nonce=""#)
            && challenge.ends_with(r#"", algorithm=MD5, qop="auth", stale=false"#)
    );
    assert_eq!(refused.outcome(), "401 UNEXPECTED_ERROR");

    let dated = owner
        .with("accept", "application/vnd.atlas.2024-01-01+json")
        .get(&format!("{group}/clusters/orders/"))
        .await?;
    assert_eq!(dated.header("content-type"), "application/vnd.atlas.2023-02-01+json");
    assert_eq!(dated.json(), owner.get(&format!("/api/atlas/v1.5{group}/clusters/orders")).await?.json());
    assert_eq!(
        owner.get(&format!("/api/atlas/v1.0{group}/clusters/orders")).await?.json()["providerSettings"]["instanceSizeName"],
        "M10"
    );

    let first = owner.get("/groups?itemsPerPage=1&includeCount=false").await?.json();
    let second = owner.get(text(&first["links"][1]["href"]).trim_start_matches(&owner.origin())).await?;
    assert_eq!([&first, &second.json()].map(|page| text(&page["results"][0]["name"])), ["a", "b"]);
    assert!(
        second.text.contains("previous")
            && !second.text.contains("next")
            && !second.text.contains("totalCount")
    );
    assert_eq!(owner.get("/groups?envelope=true").await?.json()["status"], 200);
    let wrapped = owner.get("/groups/none?envelope=true&pretty=true").await?;
    assert_eq!(
        (wrapped.status, &wrapped.json()["content"]["errorCode"], wrapped.text.contains("\n  ")),
        (200, &json!("GROUP_NOT_FOUND"), true)
    );

    for (method, path, body, expected) in [
        ("POST", "/groups", "\u{feff}{\"name\": \"A\"}", "409 GROUP_ALREADY_EXISTS"),
        ("POST", "/groups", "{", "400 INVALID_JSON"),
        ("POST", "/groups", &"[".repeat(60_000), "400 INVALID_JSON"),
        ("POST", "/groups", &" ".repeat(65_537), "413 REQUEST_TOO_LARGE"),
        ("PUT", "/groups", "", "405 METHOD_NOT_ALLOWED"),
        ("GET", "/groups?pageNum=-1", "", "400 INVALID_ATTRIBUTE"),
        ("POST", &format!("{group}/clusters"), "{}", "403 FEATURE_UNSUPPORTED"),
        ("DELETE", &format!("/api/coffer/v1{group}/clusters/orders"), "", "204"),
        ("PATCH", &format!("{group}/encryptionAtRest"), r#"{"awsKms": {"enabled": false}}"#, "200"),
        ("DELETE", &group, "", "202"),
    ] {
        assert_eq!(owner.send(method, path, body).await?.outcome(), expected, "{method} {path}");
    }

    admin.configure(|config| config.replace("= 100000", "= 1"))?;
    admin.restart().await?;
    let [allowed, limited] = [owner.get("/groups").await?, owner.get("/groups").await?];
    assert_eq!(
        (allowed.status, allowed.header("ratelimit-limit"), allowed.header("ratelimit-remaining")),
        (200, "1", "0")
    );
    assert_eq!(
        (limited.outcome().as_str(), limited.header("retry-after").is_empty()),
        ("429 RATE_LIMITED_TOKEN_BUCKET", false)
    );
    admin.stop().await?;
    cluster.finish()
}

#[tokio::test]
async fn what_people_type_stays_text_on_every_page_and_in_csv() -> Result<()> {
    let name = r#"=1+1 <script>"'/x"#;
    let cluster = lone_member("admin-text").start().await?;
    let double = Double::start().await?;
    let mut admin = Admin::start(&cluster).await?;
    let group = admin.project(name).await?;
    let person = admin.anonymous.as_person(OWNER).await?;
    double.with(|script| script.alerts.push(("<script>", "\"><script>")));
    admin.adopt(&group, name, &double.endpoints).await?;
    let encoded = percent_encoding::utf8_percent_encode(name, percent_encoding::NON_ALPHANUMERIC);
    assert_eq!(admin.owner.get(&format!("{group}/clusters/{encoded}")).await?.json()["name"], name);
    let service =
        json!({ "name": name, "description": name, "roles": ["GROUP_OWNER"], "secretExpiresAfterHours": 8 });
    admin.owner.ok("POST", &format!("{group}/serviceAccounts"), service).await?;
    admin
        .owner
        .until(&format!("{group}/alerts"), |reply| {
            reply.text.contains("owners_changed") && reply.text.contains("NOT_MET")
        })
        .await?;

    let mut paths = vec!["/".to_owned()];
    let mut pages = Vec::new();
    while let Some(path) = paths.get(pages.len()) {
        let page = person.get(path).await?;
        assert!(
            page.status == 200 && page.header("content-security-policy").starts_with("default-src 'none'"),
            "{path}"
        );
        for link in page.text.split("<a href=\"").skip(1).filter_map(|rest| rest.split(['"', '#']).next()) {
            if link.starts_with('/') && !link.contains(['.', '&']) && !paths.iter().any(|known| known == link)
            {
                paths.push(link.to_owned());
            }
        }
        pages.push(page.text);
    }
    pages.push(person.submit("/", &[("action", "create"), ("name", name)]).await?.text);
    assert_eq!(pages.iter().find(|page| page.contains("<script>") || page.contains("\"'/x")), None);
    assert!(pages.iter().filter(|page| page.contains("=1+1 &#60;script&#62;")).count() >= 17);

    let file = person.get(&format!("{}/activity.csv", page_of(&group))).await?.text;
    let rows = csv::Reader::from_reader(file.as_bytes()).records().collect::<Result<Vec<_>, _>>()?;
    let cells = || rows.iter().flatten();
    assert!(cells().filter(|cell| **cell == format!("'{name}")).count() >= 2);
    assert_eq!(cells().find(|cell| cell.starts_with('=')), None);
    admin.stop().await?;
    cluster.finish()
}
