//! The alert rules and the dashboard, in the real Prometheus.

use anyhow::Result;
use coffer_cluster_tests::ClusterBuilder;
use coffer_cluster_tests::binaries::Binaries;
use coffer_cluster_tests::stock_client::Program;
use coffer_testkit::ports::reserve_ports;
use serde_json::json;

use crate::support::*;

const PROJECT: &str = r#"Shop "1" \n"#;

#[tokio::test]
async fn prometheus_watches_three_members_and_a_disabled_key_fires_its_rule() -> Result<()> {
    let builder = ClusterBuilder::new("admin-prometheus").scheduled_work().settings(|settings| {
        settings.text("health.interval", "1s").text("health.confirm", "6s");
    });
    let mut cluster = builder.prepare().await?;
    let addresses: Vec<_> = reserve_ports(4)?.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    for (member, address) in cluster.members_mut().iter_mut().zip(&addresses) {
        member.configure(|settings| _ = settings.text("metrics.address", address))?;
    }
    cluster.start_all()?;
    cluster.wait_serving(TIMEOUT).await?;
    let mut admin = Admin::start(&cluster).await?;
    let group = admin.project(PROJECT).await?;
    let store = cluster.folder().join("store");
    admin.adopt(&group, "orders", &cluster.endpoints()).await?;
    std::fs::create_dir(&store)?;
    admin
        .owner
        .ok(
            "PATCH",
            &format!("/api/coffer/v1{group}/clusters/orders/backup"),
            json!({ "store": { "url": store } }),
        )
        .await?;
    assert_eq!(admin.anonymous.get("/metrics").await?.status, 401);
    assert!(!admin.with_role(&admin.org, "ORG_MEMBER").await?.get("/metrics").await?.text.contains("Shop"));

    let account = admin.service_account(&admin.org, "ORG_READ_ONLY").await?;
    let scene = json!({
        "members": addresses[..3],
        "listen": addresses[3],
        "clientId": account["clientId"],
        "secret": account["secrets"][0]["secret"],
        "project": PROJECT,
        "disable": [Binaries::find()?.coffer, "dev-kms", "--dir", cluster.kms().dir(), "disable", cluster.kms().cmk().to_string()],
    });
    admin.run(Program::Python("monitoring.py"), &cluster, scene).await?;
    cluster.all_exited(TIMEOUT).await?;
    admin.stop().await?;
    cluster.finish_expecting(&["denied", "denial", "revoked", "backup_key_unusable"])
}
