//! A rolling upgrade from a release, with TLS and under load. `make upgrade` runs it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, ensure};
use bson::doc;
use coffer_client::tenants::{CreateTenantRequest, is_erased};
use coffer_client::{Client, CountOptions, Isolation};
use coffer_cluster_tests::binaries::Binaries;
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants, wait_for};
use coffer_storage::Features;
use coffer_testkit::seeded;
use tonic::Code;

use super::thief::{Guise, Thief};
use super::{SOON, nothing_failed, restart, run};
use crate::tenants::erasure::{until_pending, verify_receipt};
use crate::tenants::{set_rule, until_details};

/// The databases of each transaction.
const DATABASES: [&str; 2] = ["north", "south"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the programs of a release in COFFER_RELEASED_BIN_DIR"]
async fn a_released_set_is_upgraded_member_by_member_without_a_failed_call() -> anyhow::Result<()> {
    let dir = std::env::var("COFFER_RELEASED_BIN_DIR").context("COFFER_RELEASED_BIN_DIR")?;
    let released = Binaries::in_dir(Path::new(&dir))?;
    let current = Binaries::find()?;
    let mut cluster = ClusterBuilder::new("upgrade").programs(released.clone()).start_secured().await?;
    let store = cluster.folder().join("store").display().to_string();
    std::fs::create_dir(&store)?;
    run(&cluster, &["backup", "set", "--to", &store]).await?;
    let cluster_id = cluster.member(1).status().await?.cluster_id;
    let thief = Thief::new(&cluster, &cluster_id, 3, Guise::WithOwnKey)?;
    // A released leader refuses transactions until it has heard from every member.
    for leader in cluster.ids() {
        cluster.client()?.admin().transfer_leader(Some(leader)).await?;
        cluster.wait_converged(SOON).await?;
    }
    let stop = Arc::new(AtomicBool::new(false));
    // The first releases have none.
    let has_transactions = commit(&cluster.client()?, 0).await.is_ok();
    let client = cluster.client()?;
    let stopped = stop.clone();
    let transactions = has_transactions.then(|| tokio::spawn(keep_committing(client, stopped)));
    let load =
        Load::start(&cluster.client()?, &LoadOptions { writers: 4, ..LoadOptions::default() }, &mut seeded());

    // The first member is downgraded once, as after a trial.
    for (id, programs) in [(1, &current), (1, &released), (1, &current), (2, &current), (3, &current)] {
        let refused = thief.read_log(cluster.member(2)).await?;
        eprintln!("a certificate alone reads the log of member 2: {}", refused.is_none());
        restart(&mut cluster, id, |member| member.set_program(programs.cofferd.clone())).await?;
        for leader in cluster.ids() {
            cluster.client()?.admin().transfer_leader(Some(leader)).await?;
            load.progress(200, SOON).await?;
            run(&cluster, &["backup", "flush"]).await?;
        }
    }
    keys_required(&cluster).await?;
    convert(&cluster).await?;
    for member in [1, 2].map(|id| cluster.member(id)) {
        let refused = thief.read_log(member).await?;
        ensure!(refused.is_some_and(|status| status.code() == Code::PermissionDenied));
    }
    stop.store(true, Ordering::Relaxed);
    let committed = match transactions {
        Some(transactions) => transactions.await??,
        None => 0,
    };
    eprintln!("{committed} transactions, and none failed");
    commit(&cluster.client()?, committed).await?;
    for database in DATABASES {
        let commits = cluster.client()?.database(database).collection("commits");
        ensure!(commits.count(&doc! {}, CountOptions::default()).await?.count == committed + 1);
    }
    nothing_failed(&mut cluster, load).await?;
    run(&cluster, &["backup", "verify"]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the programs of a release in COFFER_RELEASED_BIN_DIR"]
async fn members_of_both_releases_send_each_other_snapshots() -> anyhow::Result<()> {
    let dir = std::env::var("COFFER_RELEASED_BIN_DIR").context("COFFER_RELEASED_BIN_DIR")?;
    let builder = ClusterBuilder::new("mixed-snapshots")
        .programs(Binaries::in_dir(Path::new(&dir))?)
        .settings(|settings| {
            settings.text("storage.max_log_size", "32MiB").text("storage.max_replay_size", "8MiB");
        });
    let mut cluster = builder.start_secured().await?;
    let current = Binaries::find()?;
    restart(&mut cluster, 1, |member| member.set_program(current.cofferd.clone())).await?;
    let client = cluster.client()?;
    for (leader, absent) in [(1, 3), (2, 1)] {
        client.admin().transfer_leader(Some(leader)).await?;
        cluster.member_mut(absent).kill();
        let had = cluster.member(leader).status().await?.last_log_index;
        let collection = client.database("shop").collection("c");
        while cluster.member(leader).status().await?.purged_index <= had {
            collection.insert_one(doc! { "text": "x".repeat(200_000) }).await?;
        }
        cluster.member_mut(absent).start()?;
        cluster.wait_converged(SOON).await?;
        invariants::hashes_agree(&mut cluster, "shop", SOON).await?;
        ensure!(cluster.member(absent).output().contains("snapshot received"));
    }
    // Releases before 0.3.0 lack the call for copies, which the new member tries first.
    if cluster.member(2).status().await?.version == "0.3.0" {
        let access_log =
            std::fs::read_to_string(cluster.member(2).data_dir().join("audit-access/audit-00000001.jsonl"))?;
        ensure!(
            !access_log.contains("call_refused"),
            "the new member made a call that the release lacks: {access_log}"
        );
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the programs of a release in COFFER_RELEASED_BIN_DIR"]
async fn an_upgrade_that_holds_the_release_goes_back_with_all_data() -> anyhow::Result<()> {
    /// Older programs refuse an option that they don't know, so it is not in the configuration file.
    const HOLD: &str = "COFFER_CLUSTER__HOLD_RELEASE";
    let dir = std::env::var("COFFER_RELEASED_BIN_DIR").context("COFFER_RELEASED_BIN_DIR")?;
    let released = Binaries::in_dir(Path::new(&dir))?;
    let current = Binaries::find()?;
    let mut cluster = ClusterBuilder::new("held").programs(released.clone()).start_secured().await?;
    let release = cluster.member(1).status().await?.version;
    if ["0.1.0", "0.2.0"].contains(&release.as_str()) {
        eprintln!("release {release} can't be held");
        return cluster.finish();
    }
    let store = cluster.folder().join("store").display().to_string();
    std::fs::create_dir(&store)?;
    run(&cluster, &["backup", "set", "--to", &store]).await?;
    let load =
        Load::start(&cluster.client()?, &LoadOptions { writers: 4, ..LoadOptions::default() }, &mut seeded());
    let upgrade = async |cluster: &mut Cluster| {
        for id in cluster.ids() {
            restart(cluster, id, |member| {
                member.set_program(current.cofferd.clone());
                member.environment(HOLD, &release);
            })
            .await?;
        }
        anyhow::Ok(())
    };
    upgrade(&mut cluster).await?;
    commit(&cluster.client()?, 0).await?;
    convert(&cluster).await?;
    for (number, leader) in (1..).zip(cluster.ids()) {
        cluster.client()?.admin().transfer_leader(Some(leader)).await?;
        load.progress(200, SOON).await?;
        commit(&cluster.client()?, number).await?;
        ensure!(cluster.member(leader).status().await?.release_in_force == release);
    }
    run(&cluster, &["backup", "now"]).await?;

    for id in cluster.ids() {
        restart(&mut cluster, id, |member| {
            member.set_program(released.cofferd.clone());
            member.set_environment(Vec::new());
        })
        .await?;
        load.progress(100, SOON).await?;
    }
    ensure!(cluster.member(1).status().await?.version == release);
    for database in DATABASES {
        let commits = cluster.client()?.database(database).collection("commits");
        ensure!(commits.count(&doc! {}, CountOptions::default()).await?.count == 4);
    }
    run(&cluster, &["backup", "verify"]).await?;
    nothing_failed(&mut cluster, load).await?;

    upgrade(&mut cluster).await?;
    if Features::OWN.release() == release {
        eprintln!("no format has changed since release {release}, so the way back stays open");
        return cluster.finish();
    }
    ensure!(cluster.client()?.admin().finish_upgrade().await?.was_held);
    cluster.wait_converged(SOON).await?;
    ensure!(cluster.member(1).status().await?.release_in_force == env!("CARGO_PKG_VERSION"));

    // There is no way back now.
    let member = cluster.member_mut(3);
    member.terminate()?;
    member.exited(SOON).await?;
    member.set_program(released.cofferd.clone());
    member.set_environment(Vec::new());
    ensure!(member.start_refused(74, SOON).await?.contains("later release"));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the programs of a release in COFFER_RELEASED_BIN_DIR"]
async fn both_releases_verify_each_others_receipts_and_the_ledger_finds_a_member_that_the_release_has_removed()
-> anyhow::Result<()> {
    let dir = std::env::var("COFFER_RELEASED_BIN_DIR").context("COFFER_RELEASED_BIN_DIR")?;
    let released = Binaries::in_dir(Path::new(&dir))?;
    let current = Binaries::find()?;
    let mut cluster = ClusterBuilder::new("upgrade-receipts").programs(released.clone()).start().await?;
    if cluster.member(1).status().await?.version != "0.3.0" {
        eprintln!("only release 0.3.0 has receipts and no ledger");
        return cluster.finish();
    }
    set_rule(&cluster).await?;
    let client = cluster.client()?;
    client.database("acme_shop").collection("c").insert_one(doc! {}).await?;
    client.admin().remove_member(3).await?;
    cluster.member_mut(3).kill();
    cluster.forget(3);
    client.tenants().erase("acme", Some(0)).await?;
    until_details(&cluster, "acme", is_erased).await?;
    verify_receipt(&cluster, &cluster.cli().program(current.coffer.clone())).await?.succeeded()?;

    for id in cluster.ids() {
        restart(&mut cluster, id, |member| member.set_program(current.cofferd.clone())).await?;
    }
    until_pending(&cluster, "acme", "member 3").await?;
    let released_cli = cluster.cli().program(released.coffer.clone());
    verify_receipt(&cluster, &released_cli).await?.ended_with(1)?;
    let places = client.tenants().places(Some("acme")).await?;
    let removed = places.iter().find(|place| place.member_id == 3).context("the ledger lacks member 3")?;
    client.tenants().attest(&removed.id, "Operations", "wiped").await?;
    until_details(&cluster, "acme", is_erased).await?;
    let verified = verify_receipt(&cluster, &released_cli).await?.succeeded()?.stdout;
    ensure!(verified.contains("lists as attested") && verified.contains("can't be known"), "{verified}");
    cluster.finish()
}

/// Makes a tenant's of the load's database, and of one of the transactions'.
async fn convert(cluster: &Cluster) -> anyhow::Result<()> {
    let key =
        cluster.kms().admin().create(&coffer_keyring::kms::Region::parse("ap-south-1")?, false)?.to_string();
    let databases = vec![LoadOptions::default().database, DATABASES[0].to_owned()];
    run(cluster, &["user", "grant", "CN=operator", "projectOwner"]).await?;
    // The release's `coffer` has no tenants, and members refuse them until the new release is in force.
    let tenants = cluster.client()?.tenants();
    let request = CreateTenantRequest { name: "acme".into(), key, databases, login: None };
    wait_for("a tenant", SOON, async || {
        tenants.create(request.clone()).await.map_err(|error| error.to_string())
    })
    .await?;
    wait_for("the conversion", SOON, async || match tenants.list("acme").await {
        Ok(found) if found[0].converted_ms > 0 && found[0].databases.len() == 2 => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await
}

async fn commit(client: &Client, number: u64) -> coffer_client::Result<()> {
    let work = |transaction: coffer_client::Transaction| async move {
        for database in DATABASES {
            transaction
                .database(database)
                .collection("commits")
                .insert_one(doc! { "_id": number.cast_signed() })
                .await?;
        }
        Ok(())
    };
    client.with_transaction(Isolation::Serializable, work).await
}

/// Commits the numbers from 1 on until `stop`, and returns the next one.
async fn keep_committing(client: Client, stop: Arc<AtomicBool>) -> anyhow::Result<u64> {
    let mut number = 1;
    while !stop.load(Ordering::Relaxed) {
        commit(&client, number).await.with_context(|| format!("transaction {number}"))?;
        number += 1;
    }
    Ok(number)
}

/// Waits until all members refuse a certificate alone. Each logs that once, maybe as a member of the release.
async fn keys_required(cluster: &Cluster) -> anyhow::Result<()> {
    let says_so = |log: &std::path::PathBuf| {
        std::fs::read_to_string(log)
            .is_ok_and(|log| log.contains("peers must show that they can use the customer key"))
    };
    wait_for("all members to require keys of their peers", SOON, async || {
        let lenient = cluster.members().iter().find(|member| !member.logs().iter().any(says_so));
        lenient.map_or(Ok(()), |member| Err(member.log_tail()))
    })
    .await
}
