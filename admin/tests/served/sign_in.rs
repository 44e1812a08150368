//! Second factors and OpenID Connect.

use std::fs;

use anyhow::Result;
use coffer_cluster_tests::stock_client::Program;
use coffer_testkit::ports::reserve_ports;
use serde_json::json;

use crate::support::*;

#[tokio::test]
async fn people_sign_in_by_a_provider_and_with_codes_that_work_once_also_in_an_outage() -> Result<()> {
    let mut cluster = lone_member("admin-sign-in").start().await?;
    let issuer = format!("https://localhost:{}", reserve_ports(1)?[0]);
    let options = format!("[oidc]\nname = 'Example ID'\nissuer = '{issuer}'\nclient_id = 'coffer'\n")
        + "client_secret_file = 'password'\nca_file = 'website-ca/ca.pem'";
    let mut admin = Admin::start_with(&cluster, |config| config + &options).await?;
    let project = page_of(&admin.project("Shop").await?);
    let codes = admin.directory.join("codes");
    let scene = json!({ "issuer": issuer, "secret": PASSWORD, "certificate": admin.directory.join("website.pem"), "codes": codes });
    admin.run(Program::Node("sign_in.js"), &cluster, scene).await?;
    let codes = fs::read_to_string(codes)?;
    let [used, used_recovery, fresh, spare, ..] = codes.lines().collect::<Vec<_>>()[..] else {
        panic!("{codes}")
    };

    // The provider and the records are down.
    cluster.kill_all()?;
    let anybody = admin.anonymous.clone();
    let enter = async |code| anybody.as_person(OWNER).await?.post("/login/code", &[("code", code)]).await;
    for (code, status) in [(used, 403), (used_recovery, 403), (fresh, 303)] {
        assert_eq!(enter(code).await?.status, status);
    }
    admin.restart().await?;
    assert_eq!([enter(used).await?.status, enter(fresh).await?.status], [403, 403]);
    assert!(anybody.get("/login/provider").await?.text.contains("Sign in with your password"));
    for _ in 0..10 {
        enter("guess").await?;
    }
    assert_eq!(enter("guess").await?.status, 429);
    let ada = anybody.with("cookie", enter(spare).await?.header("set-cookie"));
    assert!(ada.get(&format!("{project}/advanced")).await?.text.contains("AWS KMS key"));

    cluster.start_all()?;
    cluster.wait_serving(TIMEOUT).await?;
    admin.add_owner(OWNER, "Example").await?;
    ada.until("/", |page| page.text.contains("<h1>Sign in")).await?;
    assert_eq!(
        anybody.as_person(OWNER).await?.get("/").await?.header("location"),
        "/profile",
        "for a new factor"
    );
    admin.stop().await?;
    cluster.finish()
}
