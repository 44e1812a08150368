//! Turning TLS and logins on and off while serving, and changing certificates.

use std::fs;
use std::time::Duration;

use anyhow::ensure;
use coffer_cluster_tests::write_load::{Ledger, Load, LoadOptions};
use coffer_cluster_tests::{Cluster, ClusterBuilder, Member, invariants, wait_for};
use coffer_proto::v1::KeysRequest;
use coffer_proto::v1::admin_client::AdminClient;
use coffer_testkit::seeded;

const SOON: Duration = Duration::from_secs(60);

pub async fn alert(member: &Member, kind: &str, open: bool) -> anyhow::Result<()> {
    wait_for(&format!("the alert {kind} of member {} to be open: {open}", member.id()), SOON, async || {
        let alerts = member.open_alerts().await?;
        if alerts.contains(kind) == open { Ok(()) } else { Err(format!("{alerts:?}")) }
    })
    .await
}

/// Restarts one member after the other with each of `changes`, under load.
async fn roll(cluster: &mut Cluster, ledger: &mut Ledger, changes: &[(&str, &str)]) -> anyhow::Result<()> {
    let first_writer = usize::try_from(ledger.acknowledged())?;
    let options = LoadOptions { writers: 4, first_writer, ..LoadOptions::default() };
    let load = Load::start(&cluster.client()?, &options, &mut seeded());
    for (setting, mode) in changes {
        for id in cluster.ids() {
            let member = cluster.member_mut(id);
            member.terminate()?;
            ensure!(member.exited(SOON).await?.success());
            member.configure(|settings| _ = settings.text(setting, mode))?;
            member.start()?;
            cluster.wait_serving(SOON).await?;
            load.progress(100, SOON).await?;
        }
    }
    ledger.merge(load.stop().await?);
    ensure!(ledger.counts[1..] == [0, 0], "{changes:?}: acknowledged, unknown, refused: {:?}", ledger.counts);
    Ok(())
}

async fn status_says(cluster: &Cluster, text: &str) -> anyhow::Result<()> {
    let status = cluster.coffer(&["status"]).await?.succeeded()?;
    ensure!(status.stdout.contains(text), "{status:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_busy_replica_set_is_secured_and_opened_again_without_a_failed_call() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("tls-modes").start().await?;
    let mut ledger = Ledger::default();
    alert(cluster.member(1), "unprotected", true).await?;
    status_says(&cluster, "neither TLS nor a login is required").await?;
    cluster.make_certificates().await?;
    roll(&mut cluster, &mut ledger, &[("tls.mode", "accept"), ("tls.mode", "prefer")]).await?;
    status_says(&cluster, "127.0.0.1 connects without TLS").await?;
    let plain = cluster.cli();

    cluster.connect_with(Some("ca"), None);
    roll(&mut cluster, &mut ledger, &[("tls.mode", "require"), ("identity.mode", "learn")]).await?;
    status_says(&cluster, "127.0.0.1 calls without a login").await?;
    let anonymous = cluster.cli();

    cluster.connect_with(Some("ca"), Some("operator"));
    cluster.coffer(&["user", "grant", "CN=operator", "root"]).await?.succeeded()?;
    roll(&mut cluster, &mut ledger, &[("identity.mode", "require")]).await?;
    alert(cluster.member(1), "unprotected", false).await?;
    for (cli, reason) in [(plain, "requires TLS"), (anonymous, "requires authentication")] {
        let refused = cli.run(&["count", "load.documents"]).await?;
        ensure!(refused.status != 0 && refused.stderr.contains(reason), "{refused:?}");
    }

    roll(&mut cluster, &mut ledger, &[("identity.mode", "off"), ("tls.mode", "prefer")]).await?;
    cluster.connect_with(None, None);
    roll(&mut cluster, &mut ledger, &[("tls.mode", "accept"), ("tls.mode", "off")]).await?;
    let LoadOptions { database, collection, .. } = LoadOptions::default();
    invariants::settled(&mut cluster, &ledger, &database, &collection, SOON).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_watched_replaced_and_revoked_without_a_restart() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("certificates").default_probes().start_secured().await?;
    for id in cluster.ids() {
        cluster.certs(&["renew", &cluster.pem(&format!("member-{id}")), "--days", "1"]).await?;
    }
    // Without a signal, and within a minute.
    for member in cluster.members() {
        alert(member, "certificate_expiring", true).await?;
    }

    let file = cluster.pem("member-1");
    let whole = fs::read(&file)?;
    fs::write(&file, &whole[..whole.len() / 2])?;
    cluster.member_mut(1).reload()?;
    alert(cluster.member(1), "certificate_refused", true).await?;
    let alerts = format!("{:?}", cluster.member(1).status().await?.alerts);
    ensure!(alerts.contains(&format!("{file}: ")), "{alerts}");
    fs::write(&file, whole)?;
    cluster.certs(&["renew", &file]).await?;
    cluster.member_mut(1).reload()?;
    alert(cluster.member(1), "certificate_refused", false).await?;
    alert(cluster.member(1), "certificate_expiring", false).await?;

    // A revocation also ends connections that are open.
    let mut admin = AdminClient::new(cluster.member(1).connect().await?);
    admin.keys(KeysRequest {}).await?;
    cluster.certs(&["revoke", &cluster.pem("operator")]).await?;
    cluster.member_mut(1).reload()?;
    wait_for("the connection to end", SOON, async || match admin.keys(KeysRequest {}).await {
        Ok(_) => Err("it is served".to_owned()),
        Err(_) => Ok(()),
    })
    .await?;
    ensure!(cluster.member(1).keys().await.is_err() && cluster.member_mut(1).is_running());
    cluster.finish_expecting(&["certificate"])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_of_a_secured_replica_set_is_replaced() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("tls-members").default_probes().start_secured().await?;
    let old = cluster.leader().await? % 3 + 1;
    cluster.join(4).await?;
    cluster.client()?.admin().remove_member(old).await?;
    // The peers refuse nearly all calls of the removed member, but tell it of its removal, also at its next start.
    assert_eq!(cluster.member_mut(old).exited(SOON).await?.code(), Some(76));
    let output = cluster.member_mut(old).start_refused(76, SOON).await?;
    ensure!(output.contains("CK0121"), "{output}");
    cluster.forget(old);
    cluster.coffer(&["insert", "shop.rows", "{}"]).await?.succeeded()?;
    invariants::identical_members(&mut cluster, SOON).await?;
    cluster.finish()
}
