//! Executes one run, from the first member to the report.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use futures::future::join_all;
use rand::{RngExt as _, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::judge::Evidence;
use super::markers::Markers;
use super::nemesis::Nemesis;
use super::schedule::Schedule;
use super::watcher::Watcher;
use super::write_probe::WriteProbe;
use super::{RunOptions, judge, perishables};
use crate::ClusterBuilder;
use crate::cluster::Cluster;
use crate::faults::keys::RevocationBesideDisk;
use crate::faults::{self, ClusterUnderTest, Fault, tenant_data, tenants};
use crate::history::History;
use crate::invariants::RevokedKey;
use crate::kms::KeyServer;
use crate::report::RunReport;
use crate::workloads::{self, Clients, ClientsOptions, Members, Workload};

/// Timeout for a workload's final reads after a short run.
const LAST_READS: Duration = Duration::from_secs(120);

/// Executes a run with the workloads and faults in the options.
///
/// # Errors
/// Where a name is unknown, or the harness itself fails. That a promise was broken is no error but a verdict.
pub async fn run(options: &RunOptions) -> anyhow::Result<RunOutcome> {
    let workload =
        |name: &String| workloads::by_name(name).with_context(|| format!("unknown workload {name}"));
    let chosen = options.workloads.iter().map(|name| workload(name).map(Arc::from));
    run_with(options, chosen.collect::<anyhow::Result<_>>()?, faults(options)?).await
}

/// Starts a replica set, injects faults during workloads, and checks the results. Writes the histories into the
/// directory of the options, whose lists of workloads and faults are ignored.
///
/// # Errors
/// If the harness itself fails. A violation is not an error but a verdict.
pub async fn run_with(
    options: &RunOptions,
    workloads: Vec<Arc<dyn Workload>>,
    faults: Vec<Box<dyn Fault>>,
) -> anyhow::Result<RunOutcome> {
    std::fs::create_dir_all(&options.out).with_context(|| format!("creating {}", options.out.display()))?;
    let mut rng = ChaCha8Rng::seed_from_u64(options.seed);
    let cluster = start_cluster(options).await?;
    let start = Instant::now();
    let first: Vec<(u64, String)> =
        cluster.members().iter().map(|member| (member.id(), member.address().to_owned())).collect();
    // The nemesis reports membership changes to it.
    let members = Members::from(first);
    let watcher = Watcher::start(members.clone(), start);
    let marker = format!("marker-{:016x}{:016x}", rng.random::<u64>(), rng.random::<u64>());
    let markers = Markers::start(&cluster.client()?, marker);
    let mut field = ClusterUnderTest::new(cluster);
    let mut clients = Vec::new();
    for workload in &workloads {
        let own = ClientsOptions {
            clients: options.clients,
            pause: options.pause,
            clocks: field.clocks.clone(),
            start,
            // The longer the run, the more there is to read.
            finish: LAST_READS + options.length,
            ..ClientsOptions::new(rng.random(), members.clone())
        };
        clients.push(Clients::start(Arc::clone(workload), own).await?);
    }

    let probe = WriteProbe::start(members.clone(), start);
    let schedule = Schedule::new(rng.random(), faults.len());
    let nemesis = Nemesis::new(&mut field, faults, (options.at_once, options.recovery), start, &watcher);
    let mut faults = nemesis.run(schedule, options.length, options.min_faults).await;
    let probe_writes = probe.stop();
    faults.expected_errors.extend(tenants::EXPECTED_ERRORS.iter().filter(|_| options.tenants));

    // Stop all of them before the final reads, which take long after a long run, and longer with concurrent writers.
    let stopped = join_all(clients.iter_mut().map(Clients::stop)).await;
    let serves = faults.violations.is_empty();
    let reads =
        clients.iter_mut().zip(stopped).map(|(clients, stopped)| last_reads(clients, stopped, serves));
    let read = join_all(reads).await;
    let (histories, unread): (Vec<_>, Vec<_>) = read.into_iter().unzip();
    let unread = unread.into_iter().flatten().collect();
    let marker = markers.stop();
    let length = start.elapsed();
    let leaderships = watcher.leaderships();
    let forward = watcher.forward();
    drop(watcher);
    let evidence = Evidence {
        options,
        workloads,
        histories,
        faults,
        unread,
        leaderships,
        forward,
        length,
        marker,
        probe_writes,
    };
    judge::judge(field, evidence).await
}

async fn start_cluster(options: &RunOptions) -> anyhow::Result<Cluster> {
    let mut builder = ClusterBuilder::new("chaos")
        .scheduled_work()
        .members(options.members)
        .settings(faults::run_settings)
        .network(options.seed)
        .clocks();
    if let Some(server) = &options.key_server {
        builder = builder.key_server(KeyServer::start(server));
    }
    if options.tenants {
        builder = builder.settings(tenant_data::data_settings);
    }
    if !options.encryption {
        builder = builder.plaintext();
    }
    if options.chaos_build {
        builder = builder.chaos_build();
    }
    let mut cluster = builder.prepare().await?;
    if let Some(bug) = &options.planted {
        for member in cluster.members_mut() {
            member.environment("COFFER_PLANTED_BUG", bug);
        }
    }
    if options.tenants {
        // A replica set with tenants usually has so many databases that small writes wait in backlogs.
        for member in cluster.members_mut() {
            member.environment("COFFER_CHAOS_MANY_DATABASES", "1");
        }
    }
    cluster.start_all()?;
    cluster.wait_serving(options.recovery).await?;
    if let Some(bug) = &options.planted {
        // A program that doesn't know it would run without the bug, and nothing would be found.
        let planted = cluster.members().iter().all(|member| member.output().contains(bug.as_str()));
        ensure!(planted, "the members don't have the planted bug {bug}: rebuild cofferd with `make chaos`");
    }
    if options.tenants {
        tenants::create_first(&cluster, options.recovery).await?;
        tenant_data::start_backups(&cluster, options.recovery).await?;
    }
    perishables::create(&cluster, options).await?;
    Ok(cluster)
}

/// The faults in the options, in their order.
fn faults(options: &RunOptions) -> anyhow::Result<Vec<Box<dyn Fault>>> {
    let mut all = faults::all();
    let mut chosen = Vec::new();
    for name in &options.faults {
        let place = all.iter().position(|fault| fault.name() == name);
        chosen.push(all.swap_remove(place.with_context(|| format!("unknown fault {name}"))?));
    }
    if options.tenants {
        // About two fifths of all.
        for _ in 0..=chosen.len() / 20 {
            chosen.extend(tenants::tenant_faults().into_iter().chain(tenant_data::data_faults()));
        }
        chosen.extend(RevocationBesideDisk::all(RevokedKey::OfTenant));
    }
    Ok(chosen)
}

/// If the clients stopped normally and the replica set serves, runs the final reads; reports what could not be read.
async fn last_reads(
    clients: &mut Clients,
    stopped: anyhow::Result<()>,
    serves: bool,
) -> (History, Option<String>) {
    let ended = match stopped {
        Ok(()) if serves => clients.finish().await,
        stopped => stopped.map(|()| clients.recorder().history()),
    };
    match ended {
        Ok(history) => (history, None),
        Err(error) => (clients.recorder().history(), Some(format!("{error:#}"))),
    }
}

/// The report and the histories.
#[derive(Clone, Debug)]
pub struct RunOutcome {
    /// The events and the findings.
    pub report: RunReport,
    /// One history per workload.
    pub histories: Vec<History>,
}
