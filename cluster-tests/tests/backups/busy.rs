//! A bucket that is busy or slow. `COFFER_TEST_OUTAGE_SECONDS=60` makes the outages last a whole minute.

use std::time::{Duration, Instant};

use anyhow::Context;
use coffer_client::backups::{StartBackupRequest, StartRestoreRequest};
use coffer_client::tenants::{RestoreTenantRequest, is_erased};
use coffer_cluster_tests::kms::AwsKmsOptions;
use coffer_cluster_tests::{Cluster, wait_for};
use coffer_proto::message;
use coffer_proto::v1::RestoreTarget;
use coffer_proto::v1::restore_target::Target;
use serde_json::json;

use super::proxy::{StoreProxy, is_deletion};
use super::{SOON, alert, builder, finish, idle, newer, run};
use crate::tenants::{receipt, set_rule};

const STORE: &str = "s3://backups/set";

/// An outage that only [`StoreProxy::end_outage`] ends.
const ENDLESS: Duration = Duration::from_secs(3600);

fn outage() -> Duration {
    Duration::from_secs(
        std::env::var("COFFER_TEST_OUTAGE_SECONDS").map_or(5, |seconds| seconds.parse().unwrap()),
    )
}

fn is_pack_upload(line: &str) -> bool {
    line.starts_with("PUT ") && line.contains("/packs/")
}

fn is_pack_download(line: &str) -> bool {
    line.starts_with("GET /backups/set/") && line.contains("/packs/")
}

/// Starts members with the tenants acme and globex, and with a first backup in a bucket behind a proxy.
pub(super) async fn start(
    name: &str,
    members: u64,
    options: &[&str],
) -> anyhow::Result<(Cluster, StoreProxy)> {
    let cluster = builder(name).members(members).aws(AwsKmsOptions::default()).start().await?;
    let proxy = StoreProxy::start(cluster.aws().emulator().address()).await?;
    let owner = cluster.aws().owner();
    owner.s3("PUT /backups", "", "");
    let statement = json!({ "Effect": "Allow", "Action": "s3:*", "Resource": ["arn:aws:s3:::backups", "arn:aws:s3:::backups/*"] });
    let policy = json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string();
    (1..=members).for_each(|id| owner.set_user_policy(&format!("member-{id}"), "backups", &policy));
    set_rule(&cluster).await?;
    for collection in ["shop.orders", "acme_shop.orders", "globex_shop.orders"] {
        run(&cluster, &["insert", collection, "{}"]).await?;
    }
    let set = ["backup", "set", "--to", STORE, "--s3-endpoint", &proxy.url, "--region", "us-east-1"];
    run(&cluster, &[&set, options].concat()).await?;
    idle(&cluster).await?;
    Ok((cluster, proxy))
}

async fn count(cluster: &Cluster, collection: &str) -> anyhow::Result<String> {
    Ok(run(cluster, &["count", collection]).await?.trim().to_owned())
}

/// Waits through an outage until `is_done` says so.
async fn outlast(what: &str, is_done: impl AsyncFn() -> anyhow::Result<bool>) -> anyhow::Result<()> {
    wait_for(what, outage() + SOON, async || match is_done().await {
        Ok(true) => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_restores_and_an_erasure_complete_despite_refusals_and_outages() -> anyhow::Result<()> {
    let (mut cluster, proxy) = start("backup-busy", 3, &[]).await?;
    let client = cluster.client()?;
    let backups = client.backups();
    let tenants = client.tenants();

    proxy.plan_outage(is_pack_upload, outage());
    let job = backups.start(StartBackupRequest { full: true, ..Default::default() }).await?;
    proxy.outage_begun().await?;
    // The refusals begin only now, because a member whose first request keeps failing leaves the backup to another member.
    proxy.state().refusals = 1.0 / 3.0;
    outlast("the backup", async || {
        Ok(backups.show().await?.newest.is_some_and(|newest| newest.id == job.id))
    })
    .await?;
    let failures =
        cluster.members().iter().filter(|member| member.output().contains("work on a backup failed"));
    assert_eq!(failures.count(), 0, "the backup has started over");

    let moment = backups.ship_log().await?.shipped_index;
    proxy.plan_outage(is_pack_download, outage());
    let database =
        StartRestoreRequest { database: "shop".into(), to_database: "back".into(), ..Default::default() };
    backups.start_restore(database).await?;
    proxy.outage_begun().await?;
    // This restore and this erasure begin during the outage, and must first wait until the log can be shipped.
    let target = Some(RestoreTarget { target: Some(Target::LogIndex(moment)) });
    tenants.restore(message!(RestoreTenantRequest { name: "acme".to_owned(), target })).await?;
    tenants.erase("globex", Some(0)).await?;
    let details = async |name| anyhow::Ok(tenants.describe(name).await?.tenants.remove(0));
    outlast("the restore", async || Ok(backups.show().await?.restores[0].finished_ms != 0)).await?;
    outlast("the tenant's restore", async || {
        Ok(details("acme").await?.restore.is_some_and(|job| job.finished_ms != 0))
    })
    .await?;
    outlast("the erasure", async || Ok(is_erased(&details("globex").await?))).await?;
    assert_eq!(backups.show().await?.restores[0].failure, "");
    assert_eq!(details("acme").await?.restore.context("a restore")?.failure, "");
    assert_eq!(
        [count(&cluster, "back.orders").await?, count(&cluster, "acme_shop.orders").await?],
        ["1", "1"]
    );
    assert_eq!(receipt(&cluster, "globex").await?["complete"], true);

    cluster.stop_all().await?;
    proxy.plan_outage(is_pack_download, outage());
    cluster
        .restore(&[
            "--from",
            STORE,
            "--s3-endpoint",
            &proxy.url,
            "--region",
            "us-east-1",
            "--at",
            &moment.to_string(),
        ])
        .await?;
    proxy.outage_begun().await?;
    assert_eq!(count(&cluster, "acme_shop.orders").await?, "1");
    finish(cluster, &[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_backup_raises_the_alert_and_delays_no_answer_and_no_shutdown() -> anyhow::Result<()> {
    let (mut cluster, proxy) = start("backup-waiting", 1, &[]).await?;
    let backups = cluster.client()?.backups();
    let first = idle(&cluster).await?;
    proxy.plan_outage(is_pack_upload, ENDLESS);
    backups.start(StartBackupRequest { full: true, ..Default::default() }).await?;
    outlast("the problem", async || {
        Ok(backups.show().await?.problems.concat().contains("waits for the store"))
    })
    .await?;
    alert(&cluster, "backup_delayed", true).await?;

    let listed = cluster.coffer(&["backup", "list"]).await?;
    assert!(format!("{listed:?}").contains("in the backup store"), "{listed:?}");
    let began = Instant::now();
    assert!(cluster.stop_all().await?.iter().all(|(_, status)| status.success()));
    assert!(began.elapsed() < Duration::from_secs(8), "{:?}", began.elapsed());

    proxy.end_outage();
    cluster.start_all()?;
    newer(&cluster, first).await?;
    finish(cluster, &[])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_are_listed_while_a_slow_expiry_runs() -> anyhow::Result<()> {
    let keep_nothing = [
        "--keep",
        "1s",
        "--keep-weekly",
        "0s",
        "--keep-monthly",
        "0s",
        "--window",
        "0s",
        "--expire",
        "false",
    ];
    let (cluster, proxy) = start("backup-slow-expiry", 1, &keep_nothing).await?;
    let backups = cluster.client()?.backups();
    let expired = backups.show().await?.newest.context("a backup")?;
    for _ in 0..2 {
        run(&cluster, &["backup", "now", "--full", "--keep", "1h"]).await?;
    }
    let has_objects = || {
        let listed = cluster.aws().owner().s3("GET /backups?list-type=2", "", "");
        listed.contains(&format!("/{}/", expired.chain))
    };
    proxy.state().forwarded.clear();
    proxy.state().deletion_delay = Duration::from_secs(2);
    // Each change of the settings starts a survey, which deletes nothing before the backup's second is over.
    outlast("the expiry to begin", async || {
        run(&cluster, &["backup", "set", "--expire", "true"]).await?;
        Ok(proxy.state().forwarded.iter().any(|line| is_deletion(line)))
    })
    .await?;
    outlast("a listing without the expired backup", async || {
        Ok(backups.list(None).await?.backups.iter().all(|backup| backup.id != expired.id))
    })
    .await?;
    assert!(has_objects(), "the listing has waited for the end of the expiry");
    proxy.state().deletion_delay = Duration::ZERO;
    outlast("the end of the expiry", async || Ok(!has_objects())).await?;
    finish(cluster, &[])
}
