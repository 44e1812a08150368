//! Stubs with only the service config and retry tokens hide failures of members from programs.

use anyhow::Context as _;
use coffer_cluster_tests::stock_client::{Program, StockClient};
use coffer_cluster_tests::{Cluster, ClusterBuilder, invariants, wait_for};

use super::haproxy::HaProxy;
use super::{SOON, all_members, finish, follower_of, progress, start};
use crate::mongo_failover::cycles;

/// These programs fail on any error, and on lost or doubled writes.
const WRITERS: [Program; 2] = [Program::GrpcPython("grpc_writers.py"), Program::Node("grpc_writers.js")];

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Stop,
    Freeze,
    /// Cuts the member off from the other members, but not from clients.
    Isolate,
}

#[derive(Clone, Copy, Debug)]
enum Victim {
    Leader,
    Follower,
}

impl Fault {
    /// Returns the id of the victim.
    async fn inject(self, cluster: &mut Cluster, victim: Victim) -> anyhow::Result<u64> {
        let leader = cluster.leader().await?;
        let id = match victim {
            Victim::Leader => leader,
            Victim::Follower => follower_of(cluster, leader),
        };
        match self {
            Self::Kill => cluster.member_mut(id).kill(),
            Self::Stop => {
                cluster.member_mut(id).terminate()?;
                cluster.member_mut(id).exited(SOON).await?;
            }
            Self::Freeze => cluster.member_mut(id).freeze()?,
            Self::Isolate => cluster.network().context("no simulated network")?.isolate(id),
        }
        Ok(id)
    }

    async fn repair(self, cluster: &mut Cluster, id: u64) -> anyhow::Result<()> {
        match self {
            Self::Kill | Self::Stop => cluster.member_mut(id).start()?,
            Self::Freeze => cluster.member_mut(id).thaw()?,
            Self::Isolate => cluster.network().context("no simulated network")?.heal(),
        }
        cluster.wait_converged(SOON).await.map(drop)
    }
}

fn start_writers(cluster: &Cluster, target: &str) -> anyhow::Result<Vec<StockClient>> {
    WRITERS.into_iter().map(|program| start(program, cluster, target)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn programs_behind_a_load_balancer_see_no_error_when_members_fail() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("grpc-balancer").quick_elections().network(0).prepare().await?;
    let balancer = HaProxy::start_with_members(&mut cluster).await?;
    let mut writers = start_writers(&cluster, &balancer.address.to_string())?;
    progress(&mut writers).await?;

    let mut faults =
        [Fault::Kill, Fault::Stop, Fault::Freeze].map(|fault| (fault, Victim::Leader)).repeat(cycles()?);
    faults.extend([
        (Fault::Kill, Victim::Follower),
        (Fault::Freeze, Victim::Follower),
        (Fault::Isolate, Victim::Leader),
    ]);
    for (fault, victim) in faults {
        let id = fault.inject(&mut cluster, victim).await?;
        if matches!(fault, Fault::Freeze | Fault::Isolate) {
            balancer.wait_member(id, false).await?;
        }
        progress(&mut writers).await.with_context(|| format!("after {fault:?} of the {victim:?} {id}"))?;
        fault.repair(&mut cluster, id).await?;
        balancer.wait_member(id, true).await?;
        progress(&mut writers).await.with_context(|| format!("after the repair of {fault:?}"))?;
    }

    finish(writers).await?;
    invariants::identical_members(&mut cluster, SOON).await?;
    cluster.finish()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn programs_with_round_robin_see_no_error_when_leaders_end() -> anyhow::Result<()> {
    let mut cluster = ClusterBuilder::new("grpc-round-robin").quick_elections().start().await?;
    let mut writers = start_writers(&cluster, &all_members(&cluster))?;
    progress(&mut writers).await?;

    for fault in [Fault::Kill, Fault::Stop] {
        let id = fault.inject(&mut cluster, Victim::Leader).await?;
        progress(&mut writers).await.with_context(|| format!("after {fault:?} of the leader {id}"))?;
        fault.repair(&mut cluster, id).await?;
    }

    finish(writers).await?;
    cluster.finish()
}

/// Only Python runs here, because grpc-js has no client-side health checks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_health_name_of_the_leader_sends_all_calls_to_the_leader() -> anyhow::Result<()> {
    const DIRECT_WRITES: u64 = 30;

    let cluster = ClusterBuilder::new("grpc-leader").start().await?;
    let writer = start(Program::GrpcPython("grpc_leader.py"), &cluster, &all_members(&cluster))?;
    for transfer in [false, true] {
        if transfer {
            cluster.client()?.admin().transfer_leader(None).await?;
        }
        // A forwarded write resets the program's progress to 0.
        let target = writer.progress() + DIRECT_WRITES;
        wait_for(&format!("{target} writes in a row that are not forwarded"), SOON, async || {
            let direct = writer.progress();
            if direct >= target { Ok(()) } else { Err(format!("there are {direct}")) }
        })
        .await?;
    }
    finish([writer]).await?;
    cluster.finish()
}
