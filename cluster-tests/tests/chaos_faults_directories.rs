//! Real members detect and reject each fault of a member's directory, which affects no other member and ends when the
//! directory is restored. A member that was down for too long returns through a snapshot, and a member with a damaged table
//! repairs itself from a peer.

use std::time::Duration;

use anyhow::{Context, ensure};
use coffer_cluster_tests::faults::directories::{AllLost, CutWal, Lost, OldCopy};
use coffer_cluster_tests::faults::membership::Snapshot;
use coffer_cluster_tests::faults::{ClusterUnderTest, Fault, Injection, damage_faults, run_settings};
use coffer_cluster_tests::write_load::{Load, LoadOptions};
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants, wait_for};
use coffer_testkit::seeded;

const SOON: Duration = Duration::from_secs(30);

/// A few writers, which leave processor time for members and other tests.
fn light() -> LoadOptions {
    LoadOptions { writers: 3, ..LoadOptions::default() }
}

/// What was done.
fn installed(injection: Injection) -> anyhow::Result<String> {
    match injection {
        Injection::Installed(what) => Ok(what),
        other => Err(anyhow::anyhow!("{other:?}")),
    }
}

/// Injects a fault; afterwards the rejected member serves again, and no other one has stopped.
async fn refused(
    fault: &mut dyn Fault,
    field: &mut ClusterUnderTest,
    load: &Load,
    rng: &mut rand_chacha::ChaCha8Rng,
) -> anyhow::Result<String> {
    let what = installed(fault.install(field, rng).await?)?;
    ensure!(what.contains("Refused("), "{}: {what}", fault.name());
    let running =
        field.cluster.members_mut().iter_mut().filter_map(|member| member.is_running().then_some(()));
    ensure!(running.count() == 2, "{what}");
    load.progress(10, SOON).await?;
    fault.lift(field).await?;
    ensure!(field.is_quiet());
    field.cluster.wait_serving(SOON).await?;
    load.progress(10, SOON).await?;
    eprintln!("{}: {what}", fault.name());
    Ok(what)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directories_that_are_not_the_present_are_refused() -> anyhow::Result<()> {
    let mut rng = seeded();
    let cluster = ClusterBuilder::new("chaos-faults-directories").settings(run_settings).start().await?;
    let load = Load::start(&cluster.client()?, &light(), &mut rng);
    load.progress(20, SOON).await?;
    let mut field = ClusterUnderTest::new(cluster);

    refused(&mut Lost::default(), &mut field, &load, &mut rng).await?;
    for _ in 0..3 {
        let said = refused(&mut CutWal::default(), &mut field, &load, &mut rng).await?;
        ensure!(said.contains("Refused(78)"), "{said}");
    }
    // Until every variant has occurred: a current and an earlier copy, inconsistent and consistent.
    let mut fault = OldCopy::default();
    let mut left =
        vec!["from now, copied while running", "from now, copied while paused", "from an earlier round"];
    for _ in 0..25 {
        let said = refused(&mut fault, &mut field, &load, &mut rng).await?;
        left.retain(|kind| !said.contains(kind));
        if left.is_empty() {
            break;
        }
    }
    ensure!(left.is_empty(), "these never came: {left:?}");

    let mut cluster = field.cluster;
    let ledger = load.stop().await?;
    let options = light();
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    cluster.finish()
}

async fn generations(cluster: &Cluster) -> Result<Vec<u64>, String> {
    let mut all = Vec::new();
    for member in cluster.members() {
        all.push(member.status().await.map_err(|error| format!("{error:#}"))?.generation);
    }
    Ok(all)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_away_for_too_long_comes_back_by_a_snapshot() -> anyhow::Result<()> {
    let mut rng = seeded();
    let cluster = ClusterBuilder::new("chaos-faults-snapshot").settings(run_settings).start().await?;
    let load = Load::start(&cluster.client()?, &light(), &mut rng);
    load.progress(20, SOON).await?;
    let mut field = ClusterUnderTest::new(cluster);

    let before = generations(&field.cluster).await.map_err(anyhow::Error::msg)?;
    let mut fault = Snapshot::default();
    let what = installed(fault.install(&mut field, &mut rng).await?)?;
    eprintln!("{what}");
    load.progress(10, SOON).await?;
    fault.lift(&mut field).await?;
    field.cluster.wait_serving(SOON).await?;
    wait_for("one member to have a new generation of its data", SOON, async || {
        let now = generations(&field.cluster).await?;
        let newer = now.iter().zip(&before).filter(|(now, before)| now > before).count();
        if newer == 1 { Ok(()) } else { Err(format!("{before:?} became {now:?}")) }
    })
    .await
    .with_context(|| field.cluster.log_tails())?;
    load.progress(10, SOON).await?;

    let mut cluster = field.cluster;
    let ledger = load.stop().await?;
    let options = light();
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    invariants::hashes_agree(&mut cluster, "chaos_bulk", SOON).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_replica_set_on_empty_directories_yields_to_the_real_one() -> anyhow::Result<()> {
    let mut rng = seeded();
    let builder = ClusterBuilder::new("chaos-faults-all-lost").settings(run_settings).network(7);
    let cluster = builder.start().await?;
    let load = Load::start(&cluster.client()?, &light(), &mut rng);
    load.progress(20, SOON).await?;
    let mut field = ClusterUnderTest::new(cluster);

    let mut fault = AllLost;
    installed(fault.install(&mut field, &mut rng).await?)?;
    fault.lift(&mut field).await?;
    ensure!(field.is_whole());
    field.cluster.wait_serving(SOON).await?;
    load.progress(10, SOON).await?;

    let mut cluster = field.cluster;
    let ledger = load.stop().await?;
    let options = light();
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_of_damaged_table_is_repaired_from_a_peer() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut cluster = ClusterBuilder::new("chaos-faults-tables").settings(run_settings).start().await?;
    let load = Load::start(&cluster.client()?, &light(), &mut rng);
    load.progress(20, SOON).await?;
    // A member that stops writes its data into tables.
    cluster.stop_all().await?;
    cluster.start_all()?;
    cluster.wait_serving(SOON).await?;
    let mut field = ClusterUnderTest::new(cluster);

    for mut fault in damage_faults() {
        // A compaction can remove the damaged table before the member notices the damage.
        let mut outcomes = Vec::new();
        loop {
            load.progress(10, SOON).await?;
            let injection = fault.install(&mut field, &mut rng).await?;
            fault.lift(&mut field).await?;
            field.cluster.wait_serving(SOON).await?;
            if matches!(&injection, Injection::Installed(what) if what.ends_with("repaired from a peer")) {
                break;
            }
            outcomes.push(injection);
            ensure!(outcomes.len() < 5, "{} never caused a repair: {outcomes:?}", fault.name());
        }
    }

    let mut cluster = field.cluster;
    let ledger = load.stop().await?;
    let options = light();
    invariants::settled(&mut cluster, &ledger, &options.database, &options.collection, SOON).await?;
    cluster.finish()
}
