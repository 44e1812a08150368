//! The workloads of chaos runs on a healthy replica set: each executes all its operations, and its history can be read
//! back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use coffer_cluster_tests::checkers::{Checker as _, IsolationLevel, Verdict};
use coffer_cluster_tests::history::{EventKind, History, edn};
use coffer_cluster_tests::workloads::{self, Clients, ClientsOptions};
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};
use coffer_testkit::seeded;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

/// Steps of each workload.
const STEPS: u64 = 300;

/// The functions of each workload, and whether the data sometimes rejects them.
fn functions(workload: &str) -> BTreeMap<&'static str, bool> {
    let functions: &[(&str, bool)] = match workload {
        "register" => &[("read", false), ("write", false), ("cas", true)],
        "append" => &[("txn", false)],
        "txn-snapshot" | "txn-serializable" => &[("txn", true)],
        "transfers" | "txn-transfers" => &[("transfer", true), ("read", false)],
        "set" => &[("add", false), ("read", false)],
        "insert-race" => &[("insert", true), ("read", false)],
        "scan" => &[("bump", false), ("scan", false)],
        "retries" => &[("increment", false), ("read", false)],
        "session" => &[("write", false), ("read", false)],
        "causal" => &[("insert", false), ("read", false)],
        "streams" => &[("write", true), ("bulk", false), ("transaction", true), ("watch", false)],
        other => panic!("{other}: what are its functions?"),
    };
    functions.iter().copied().collect()
}

fn members(cluster: &Cluster) -> Vec<(u64, String)> {
    cluster.members().iter().map(|member| (member.id(), member.address().to_owned())).collect()
}

fn count(history: &History, function: &str, kind: EventKind) -> usize {
    history.events.iter().filter(|event| event.function == function && event.kind == kind).count()
}

async fn start_all(
    cluster: &Cluster,
    rng: &mut ChaCha8Rng,
    deadline: Duration,
) -> anyhow::Result<Vec<Clients>> {
    let mut running = Vec::new();
    for workload in workloads::all() {
        let mut options = ClientsOptions::new(rng.random(), members(cluster));
        (options.clients, options.driver.deadline) = (3, deadline);
        running.push(Clients::start(Arc::from(workload), options).await?);
    }
    Ok(running)
}

/// Waits until every workload has made this many further steps.
async fn progress(running: &[Clients], steps: u64) -> anyhow::Result<()> {
    let before: Vec<u64> = running.iter().map(Clients::steps).collect();
    wait_for("every workload to go on", Duration::from_secs(180), async || {
        let mut both = running.iter().zip(&before);
        match both.find(|(clients, before)| clients.steps() < **before + steps) {
            Some((clients, before)) => Err(format!("{clients:?}, from {before} on")),
            None => Ok(()),
        }
    })
    .await
}

/// All checkers of the workload pass, and have checked something.
fn holds(clients: &Clients, history: &History) {
    let (name, checkers) = (clients.workload().name(), clients.workload().checkers());
    assert!(!checkers.is_empty(), "{name}");
    for checker in checkers {
        let verdict = checker.check(history);
        assert!(
            matches!(verdict, Verdict::Holds { looked_at } if looked_at > 0),
            "{name}: {}: {verdict:?}",
            checker.name()
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_workload_does_what_it_says() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut cluster = ClusterBuilder::new("chaos-workloads").start().await?;
    let running = start_all(&cluster, &mut rng, Duration::from_secs(10)).await?;
    progress(&running, STEPS).await?;
    for mut clients in running {
        let name = clients.workload().name();
        let history = clients.finish().await?;
        assert_eq!(history.workload, name);
        assert_eq!(clients.recorder().history().events.len(), 0, "it was taken");
        let operations = history.operations();
        assert!(operations.iter().all(|(_, completion)| completion.is_some()), "{name}: open operations");
        assert!(operations.len() as u64 > STEPS / 2, "{name}: {} operations", operations.len());

        let known = functions(name);
        let mut seen: BTreeSet<_> = history.events.iter().map(|event| event.function.as_str()).collect();
        // Only in long runs.
        seen.remove("drop");
        // Only at the end, where its checker requires it.
        seen.remove("compare");
        assert_eq!(seen, known.keys().copied().collect(), "{name}");
        for (function, refused) in known {
            assert!(count(&history, function, EventKind::Ok) > 5, "{name}: {function} is never acknowledged");
            let failed = count(&history, function, EventKind::Fail);
            assert!(!refused || failed > 0, "{name}: {function} is never refused");
        }
        // Calls with short timeouts may end without an answer even here; all others must not.
        assert!(
            ["retries", "transfers"].contains(&name) || history.count(EventKind::Info) == 0,
            "{name}: unknown outcomes"
        );

        let path = cluster.folder().join(format!("{name}.edn"));
        edn::save(&history, &path)?;
        assert_eq!(edn::load(&path)?, history, "{name}");
        holds(&clients, &history);
    }
    cluster.wait_converged(Duration::from_secs(10)).await?;
    cluster.finish()
}

/// A retry is a log entry too: there are more entries than writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_are_sent_again() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut cluster = ClusterBuilder::new("chaos-retries").start().await?;
    let options = ClientsOptions { clients: 6, ..ClientsOptions::new(rng.random(), members(&cluster)) };
    let mut clients = Clients::start(workloads::by_name("retries").unwrap().into(), options).await?;
    let before = cluster.wait_converged(Duration::from_secs(10)).await?;
    wait_for("steps", Duration::from_secs(30), async || {
        if clients.steps() > 400 { Ok(()) } else { Err(format!("{}", clients.steps())) }
    })
    .await?;
    clients.stop().await?;
    let after = cluster.wait_converged(Duration::from_secs(10)).await?;
    let history = clients.finish().await?;
    let writes = history
        .events
        .iter()
        .filter(|event| event.kind == EventKind::Invoke && event.function == "increment");
    let (writes, entries) = (writes.count() as u64, after - before);
    assert!(entries > writes + writes / 10, "{writes} writes made {entries} entries");
    cluster.finish()
}

/// Snapshot isolation allows write skew, so its history must fail the check for serializability, and only for that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_skew_is_found_under_snapshot_isolation() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut cluster = ClusterBuilder::new("chaos-write-skew").start().await?;
    let options = ClientsOptions { clients: 6, ..ClientsOptions::new(rng.random(), members(&cluster)) };
    let mut clients = Clients::start(workloads::by_name("txn-snapshot").unwrap().into(), options).await?;
    wait_for("write skew", Duration::from_secs(60), async || {
        let verdict = IsolationLevel::Serializable.check(&clients.recorder().history());
        if verdict.is_violated() { Ok(()) } else { Err(format!("{verdict:?}")) }
    })
    .await?;
    let history = clients.finish().await?;
    holds(&clients, &history);
    let Verdict::Violated(violations) = IsolationLevel::Serializable.check(&history) else {
        panic!("the write skew is gone after the final reads");
    };
    assert!(violations.iter().all(|violation| violation.what.starts_with("write skew")), "{violations:?}");
    cluster.wait_converged(Duration::from_secs(10)).await?;
    cluster.finish()
}

/// Leaders are killed and frozen under all workloads: some outcomes are unknown, and every invariant holds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_leaders_break_no_invariant() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut cluster = ClusterBuilder::new("chaos-lost-leaders").start().await?;
    // Shorter than an election, so that calls end without an answer.
    let running = start_all(&cluster, &mut rng, Duration::from_millis(600)).await?;
    progress(&running, 30).await?;
    for freeze in [true, false] {
        let leader = cluster.leader().await?;
        if freeze {
            cluster.member_mut(leader).freeze()?;
        } else {
            cluster.member_mut(leader).kill();
        }
        // Under another leader, which takes an election.
        progress(&running, 30).await?;
        if freeze {
            cluster.member_mut(leader).thaw()?;
        } else {
            cluster.member_mut(leader).start()?;
        }
        cluster.wait_serving(Duration::from_secs(20)).await?;
        progress(&running, 30).await?;
    }
    let mut unknown = 0;
    for mut clients in running {
        let history = clients.finish().await?;
        unknown += history.count(EventKind::Info);
        edn::save(&history, &cluster.folder().join(format!("{}.edn", history.workload)))?;
        holds(&clients, &history);
    }
    assert!(unknown > 0, "the deadline is shorter than an election");
    cluster.wait_converged(Duration::from_secs(20)).await?;
    cluster.finish()
}
