//! Rolling upgrades from the previous release and back, with TLS and under load. `make upgrade` runs these tests.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, ensure};
use bson::doc;
use coffer_client::tenants::CreateTenantRequest;
use coffer_client::{Client, CountOptions, Isolation};
use coffer_cluster_tests::binaries::Binaries;
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants, wait_for};
use coffer_storage::Features;
use coffer_testkit::seeded;
use tonic::Code;

use super::thief::{Guise, Thief};
use super::{SOON, keys_required, nothing_failed, restart, run};

/// The databases of each transaction.
const DATABASES: [&str; 2] = ["north", "south"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the programs of the previous release in COFFER_RELEASED_BIN_DIR"]
async fn a_released_set_is_upgraded_member_by_member_without_a_failed_call() -> anyhow::Result<()> {
    let released = released_programs()?;
    let current = Binaries::find()?;
    let mut cluster = ClusterBuilder::new("upgrade").programs(released.clone()).start_secured().await?;
    until_in_force(&cluster, Features::PREVIOUS).await?;
    keys_required(&cluster).await?;
    set_store(&cluster).await?;
    let cluster_id = cluster.member(1).status().await?.cluster_id;
    let thief = Thief::new(&cluster, &cluster_id, 3, Guise::WithOwnKey)?;
    commit(&cluster.client()?, 0).await?;
    let stop = Arc::new(AtomicBool::new(false));
    let transactions = tokio::spawn(keep_committing(cluster.client()?, stop.clone()));
    let load = start_load(&cluster)?;

    // The first member is downgraded once, as after a trial.
    for (id, programs) in [(1, &current), (1, &released), (1, &current), (2, &current), (3, &current)] {
        restart(&mut cluster, id, |member| member.set_program(programs.cofferd.clone())).await?;
        for leader in cluster.ids() {
            cluster.client()?.admin().transfer_leader(Some(leader)).await?;
            load.progress(200, SOON).await?;
            // The command lines of both releases work with the leaders of both.
            for coffer in [&released.coffer, &current.coffer] {
                cluster.cli().program(coffer.clone()).run(&["backup", "flush"]).await?.succeeded()?;
            }
        }
    }
    until_in_force(&cluster, Features::OWN).await?;
    convert(&cluster).await?;
    for member in [1, 2].map(|id| cluster.member(id)) {
        let refused = thief.read_log(member).await?;
        ensure!(refused.is_some_and(|status| status.code() == Code::PermissionDenied));
    }
    stop.store(true, Ordering::Relaxed);
    let committed = transactions.await??;
    eprintln!("{committed} transactions, and none failed");
    commit(&cluster.client()?, committed).await?;
    has_commits(&cluster, committed + 1).await?;
    nothing_failed(&mut cluster, load).await?;
    run(&cluster, &["backup", "verify"]).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the programs of the previous release in COFFER_RELEASED_BIN_DIR"]
async fn members_of_both_releases_send_each_other_copies() -> anyhow::Result<()> {
    let builder = ClusterBuilder::new("mixed-copies").programs(released_programs()?).settings(|settings| {
        settings.text("storage.max_log_size", "32MiB").text("storage.max_replay_size", "8MiB");
    });
    let mut cluster = builder.start_secured().await?;
    until_in_force(&cluster, Features::PREVIOUS).await?;
    let current = Binaries::find()?;
    restart(&mut cluster, 1, |member| member.set_program(current.cofferd.clone())).await?;
    let client = cluster.client()?;
    // Only member 1 runs today's program: it sends the first copy, and receives the second.
    for (leader, absent) in [(1, 3), (2, 1)] {
        client.admin().transfer_leader(Some(leader)).await?;
        let generation = cluster.member(absent).status().await?.generation;
        cluster.member_mut(absent).kill();
        let had = cluster.member(leader).status().await?.last_log_index;
        let collection = client.database("shop").collection("c");
        while cluster.member(leader).status().await?.purged_index <= had {
            collection.insert_one(doc! { "text": "x".repeat(200_000) }).await?;
        }
        cluster.member_mut(absent).start()?;
        invariants::hashes_agree(&mut cluster, "shop", SOON).await?;
        let has_copy = cluster.member(absent).status().await?.generation > generation;
        ensure!(has_copy, "member {absent} has caught up without a copy");
    }
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the programs of the previous release in COFFER_RELEASED_BIN_DIR"]
async fn an_upgrade_that_holds_the_release_goes_back_with_all_data() -> anyhow::Result<()> {
    let released = released_programs()?;
    let current = Binaries::find()?;
    let mut cluster = ClusterBuilder::new("held").programs(released.clone()).start_secured().await?;
    until_in_force(&cluster, Features::PREVIOUS).await?;
    set_store(&cluster).await?;
    let load = start_load(&cluster)?;
    for member in cluster.members_mut() {
        member
            .configure(|settings| _ = settings.text("cluster.hold_release", Features::PREVIOUS.release()))?;
    }
    roll_out(&mut cluster, &current, &load).await?;
    work_and_go_back(&mut cluster, &released, &load).await?;

    roll_out(&mut cluster, &current, &load).await?;
    ensure!(cluster.client()?.admin().finish_upgrade().await?.was_held);
    until_in_force(&cluster, Features::OWN).await?;
    load.progress(100, SOON).await?;
    nothing_failed(&mut cluster, load).await?;

    // There is no way back now.
    let member = cluster.member_mut(3);
    member.terminate()?;
    member.exited(SOON).await?;
    member.set_program(released.cofferd.clone());
    ensure!(member.start_refused(74, SOON).await?.contains("later release"));
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the programs of the previous release in COFFER_RELEASED_BIN_DIR"]
async fn a_new_set_that_holds_the_previous_release_can_go_to_it() -> anyhow::Result<()> {
    let released = released_programs()?;
    let builder = ClusterBuilder::new("founded-held").settings(|settings| {
        settings.text("cluster.hold_release", Features::PREVIOUS.release());
    });
    let mut cluster = builder.start_secured().await?;
    until_in_force(&cluster, Features::PREVIOUS).await?;
    set_store(&cluster).await?;
    let load = start_load(&cluster)?;
    load.progress(100, SOON).await?;
    work_and_go_back(&mut cluster, &released, &load).await?;
    nothing_failed(&mut cluster, load).await?;
    cluster.finish()
}

fn released_programs() -> anyhow::Result<Binaries> {
    let dir = std::env::var("COFFER_RELEASED_BIN_DIR").context("COFFER_RELEASED_BIN_DIR")?;
    Binaries::in_dir(Path::new(&dir))
}

fn start_load(cluster: &Cluster) -> anyhow::Result<Load> {
    Ok(Load::start(&cluster.client()?, &LoadOptions { writers: 4, ..LoadOptions::default() }, &mut seeded()))
}

/// Turns on backups, into a new directory.
async fn set_store(cluster: &Cluster) -> anyhow::Result<()> {
    let store = cluster.folder().join("store").display().to_string();
    std::fs::create_dir(&store)?;
    run(cluster, &["backup", "set", "--to", &store]).await
}

/// Waits until every member reports that the release of `features` is in force.
async fn until_in_force(cluster: &Cluster, features: Features) -> anyhow::Result<()> {
    let release = features.release();
    wait_for(&format!("release {release} to be in force"), SOON, async || {
        for member in cluster.members() {
            let in_force = member.status().await.map_err(|error| format!("{error:#}"))?.release_in_force;
            if in_force != release {
                return Err(format!("member {} has {in_force} in force", member.id()));
            }
        }
        Ok(())
    })
    .await
}

/// Restarts one member after another with `programs`, while `load` goes on.
async fn roll_out(cluster: &mut Cluster, programs: &Binaries, load: &Load) -> anyhow::Result<()> {
    for id in cluster.ids() {
        restart(cluster, id, |member| member.set_program(programs.cofferd.clone())).await?;
        load.progress(100, SOON).await?;
    }
    Ok(())
}

/// Has today's members, which hold the previous release, write transactions, a tenant and a backup. Then replaces them by
/// the `released` programs, which must find the transactions and verify the backup.
async fn work_and_go_back(cluster: &mut Cluster, released: &Binaries, load: &Load) -> anyhow::Result<()> {
    commit(&cluster.client()?, 0).await?;
    convert(cluster).await?;
    for (number, leader) in (1..).zip(cluster.ids()) {
        cluster.client()?.admin().transfer_leader(Some(leader)).await?;
        load.progress(200, SOON).await?;
        commit(&cluster.client()?, number).await?;
        ensure!(cluster.member(leader).status().await?.release_in_force == Features::PREVIOUS.release());
    }
    run(cluster, &["backup", "now"]).await?;

    roll_out(cluster, released, load).await?;
    has_commits(cluster, 4).await?;
    run(cluster, &["backup", "verify"]).await
}

/// Creates a tenant that takes over the load's database, and one of the transactions' databases.
async fn convert(cluster: &Cluster) -> anyhow::Result<()> {
    let key =
        cluster.kms().admin().create(&coffer_keyring::kms::Region::parse("ap-south-1")?, false)?.to_string();
    let databases = vec![LoadOptions::default().database, DATABASES[0].to_owned()];
    run(cluster, &["user", "grant", "CN=operator", "projectOwner"]).await?;
    let tenants = cluster.client()?.tenants();
    tenants.create(CreateTenantRequest { name: "acme".into(), key, databases, login: None }).await?;
    wait_for("the conversion", SOON, async || match tenants.list("acme").await {
        Ok(found) if found[0].converted_ms > 0 && found[0].databases.len() == 2 => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await
}

/// Checks that each of the transactions' databases has the documents of `expected` transactions.
async fn has_commits(cluster: &Cluster, expected: u64) -> anyhow::Result<()> {
    for database in DATABASES {
        let commits = cluster.client()?.database(database).collection("commits");
        let found = commits.count(&doc! {}, CountOptions::default()).await?.count;
        ensure!(found == expected, "{database} has {found} of {expected} transactions");
    }
    Ok(())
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
