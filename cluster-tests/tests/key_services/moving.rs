//! A replica set takes its data and its backups from one service to the next.

use anyhow::ensure;
use bson::doc;
use coffer_client::CountOptions;
use coffer_cluster_tests::kms::{AwsKmsOptions, KeyServer, log_in_to};
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants, wait_for};
use coffer_testkit::seeded;

use super::{SOON, back_up, backed_up, inventory_says, run};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn from_aws_to_vault_to_kmip() -> anyhow::Result<()> {
    move_through(KeyServer::start("vault")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs `vault` on PATH"]
async fn from_aws_to_real_vault_to_kmip() -> anyhow::Result<()> {
    move_through(KeyServer::start("real-vault")).await
}

async fn move_through(vault: KeyServer) -> anyhow::Result<()> {
    let kmip = KeyServer::start("kmip");
    let builder = ClusterBuilder::new("moving").aws(AwsKmsOptions::default()).settings(|settings| {
        log_in_to(settings, &vault);
        log_in_to(settings, &kmip);
    });
    let mut cluster = builder.start().await?;
    let aws = cluster.aws().cmk().to_string();
    let options = LoadOptions { writers: 2, ..LoadOptions::default() };
    let store = back_up(&cluster).await?;
    run(&cluster, &["insert", "shop.orders", r#"{"_id": "before"}"#]).await?;
    let moment = cluster.wait_converged(SOON).await?.to_string();
    run(&cluster, &["insert", "shop.orders", r#"{"_id": "after"}"#]).await?;

    let elsewhere = cluster.coffer(&["kms", "set-cmk", "vault://127.0.0.1:1/transit/k"]).await?;
    ensure!(
        elsewhere.status != 0 && (elsewhere.stdout + &elsewhere.stderr).contains("encryption.vault.servers")
    );

    let load = Load::start(&cluster.client()?, &options, &mut seeded());
    for key in [&vault.key, &kmip.key] {
        load.progress(100, SOON).await?;
        let known = backed_up(&cluster, 0).await?;
        run(&cluster, &["kms", "set-cmk", key]).await?;
        cluster.wait_keys(key, SOON, |own| own.cmk_arn == *key && own.verdict == "accessible").await?;
        backed_up(&cluster, known).await?;
    }
    for key in [&aws, &vault.key] {
        rewrap(&cluster, key).await?;
        ensure!(!run(&cluster, &["backup", "keys"]).await?.contains(key));
    }
    load.progress(100, SOON).await?;
    let ledger = load.stop().await?;
    ensure!(ledger.counts[1..] == [0, 0], "acknowledged, unknown, refused: {:?}", ledger.counts);

    cluster
        .aws()
        .regions()
        .iter()
        .for_each(|region| cluster.aws().owner().disable_key(&cluster.aws().cmk_in(region.as_str())));
    vault.ask("delete", &vault.key);
    let left = format!("1 of 4 keys and replicas can still open data: {}.", kmip.key);
    cluster.kill_all()?;
    cluster.start_all()?;
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    inventory_says(&cluster, &left).await?;

    for member in cluster.members_mut() {
        member.configure(|settings| {
            _ = settings.text("encryption.cmk_arn", &kmip.key).raw("encryption.regions", "[]")
        })?;
    }
    cluster.restore(&["--from", &store, "--at", &moment]).await?;
    let orders = cluster.client()?.database("shop").collection("orders");
    for (id, count) in [("before", 1), ("after", 0)] {
        ensure!(orders.count(&doc! { "_id": id }, CountOptions::default()).await?.count == count, "{id}");
    }
    cluster.finish_expecting(&["CK0080"])
}

/// Moves the chains under `key` to the current key, when the leader has closed them.
pub(super) async fn rewrap(cluster: &Cluster, key: &str) -> anyhow::Result<()> {
    run(cluster, &["backup", "flush"]).await?;
    wait_for("the chains of the old key to be closed", SOON, async || {
        let arguments = ["--output", "json", "backup", "rewrap", "--from", key];
        let done = cluster.coffer(&arguments).await.map_err(|error| format!("{error:#}"))?;
        let chains = serde_json::from_str::<serde_json::Value>(&done.stdout)
            .ok()
            .and_then(|done| done["chains"].as_u64());
        if chains > Some(0) { Ok(()) } else { Err(done.stdout + &done.stderr) }
    })
    .await
}
