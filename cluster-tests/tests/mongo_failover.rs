//! MongoDB's drivers with their default options hide changes of the leader from programs.

use std::time::Duration;

use anyhow::Context as _;
use coffer_cluster_tests::stock_client::{Program, StockClient};
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants};

const SOON: Duration = Duration::from_secs(60);

/// Rounds of every worker between two changes of the leader. Drivers retry only once, so no operation may meet two.
const ROUNDS: u64 = 20;

#[derive(Clone, Copy, Debug)]
enum Change {
    Kill,
    Transfer,
    Shutdown,
}

/// How often a test repeats its cycle of changes.
pub(crate) fn cycles() -> anyhow::Result<usize> {
    let cycles = std::env::var("COFFER_TEST_FAILOVER_CYCLES").map_or(Ok(2), |cycles| cycles.parse());
    cycles.context("COFFER_TEST_FAILOVER_CYCLES must be a number")
}

async fn progress(clients: &mut [StockClient]) -> anyhow::Result<()> {
    let targets: Vec<u64> = clients.iter().map(|client| client.progress() + ROUNDS).collect();
    for (client, target) in clients.iter_mut().zip(targets) {
        client.wait_progress(target).await?;
    }
    Ok(())
}

async fn change_leader(cluster: &mut Cluster, change: Change) -> anyhow::Result<()> {
    let leader = cluster.leader().await?;
    match change {
        Change::Kill => cluster.member_mut(leader).kill(),
        Change::Transfer => {
            cluster.client()?.admin().transfer_leader(None).await?;
        }
        Change::Shutdown => {
            cluster.member_mut(leader).terminate()?;
            cluster.member_mut(leader).exited(SOON).await?;
        }
    }
    Ok(())
}

/// Repeats `cycle`. The programs fail on any error, and on lost or doubled writes.
async fn unnoticed(cycle: &[Change], programs: &[Program]) -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("mongo-failover").quick_elections().start().await?;
    let mut clients = programs
        .iter()
        .map(|&program| StockClient::start(program, &cluster))
        .collect::<anyhow::Result<Vec<_>>>()?;
    progress(&mut clients).await?;

    for (change, changes) in cycle.repeat(cycles()?).into_iter().zip(1..) {
        change_leader(&mut cluster, change).await?;
        progress(&mut clients).await.with_context(|| format!("after change {changes}: {change:?}"))?;
        cluster.start_all()?;
        cluster.wait_converged(SOON).await?;
        progress(&mut clients).await.with_context(|| format!("after the recovery from change {changes}"))?;
    }
    let rounds: Vec<u64> = clients.iter().map(StockClient::progress).collect();
    eprintln!("rounds per worker: {rounds:?}");

    for client in clients {
        client.terminate()?;
        client.succeeded().await?;
    }
    invariants::identical_members(&mut cluster, SOON).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn programs_see_no_error_when_leaders_are_killed() -> anyhow::Result<()> {
    let programs = [Program::Python("failover.py"), Program::Node("failover_crashes.js")];
    unnoticed(&[Change::Kill, Change::Transfer], &programs).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn programs_see_no_error_when_leaders_hand_over() -> anyhow::Result<()> {
    let programs = [Program::Python("failover.py"), Program::Node("failover.js")];
    unnoticed(&[Change::Transfer, Change::Shutdown], &programs).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_take_effect_once_when_leaders_are_killed() -> anyhow::Result<()> {
    let programs = [
        Program::Python("transfers.py"),
        Program::Node("transfers.js"),
        Program::Node("transfers_mongoose.js"),
    ];
    unnoticed(&[Change::Kill, Change::Transfer, Change::Kill], &programs).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_deliver_each_change_once_and_in_order_when_leaders_are_killed() -> anyhow::Result<()> {
    let cycle = [Change::Kill, Change::Transfer, Change::Kill, Change::Shutdown];
    unnoticed(&cycle, &[Program::Python("watchers.py")]).await
}
