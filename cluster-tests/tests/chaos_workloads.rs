//! The workloads of chaos runs on a healthy replica set: each executes all its operations, and its history can be read
//! back.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use coffer_client::Isolation;
use coffer_cluster_tests::checkers::{Checker as _, IsolationLevel, NoWriteSkew, Verdict};
use coffer_cluster_tests::history::{EventKind, History, Value, edn};
use coffer_cluster_tests::workloads::{self, Clients, ClientsOptions, Predicates};
use coffer_cluster_tests::{Cluster, ClusterBuilder, wait_for};
use coffer_testkit::seeded;
use futures::future::try_join_all;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

/// Steps of each workload.
const STEPS: u64 = 300;

/// The positions of the kinds of index and read in the value of a claim.
const INDEX: usize = 1;
const READ: usize = 2;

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
        "multi-writes" => &[("move", false)],
        "txn-predicates" => &[("claim", true), ("read", false)],
        "stream-times" => &[("write", false)],
        "drops" => &[("read", false)],
        other => panic!("{other}: what are its functions?"),
    };
    functions.iter().copied().collect()
}

/// The further functions of a workload, which are expensive and therefore rare.
fn rare_functions(workload: &str) -> &'static [&'static str] {
    match workload {
        "causal" => &["drop"],
        "multi-writes" => &["update-many", "delete-many", "read"],
        "stream-times" => &["write-many", "transaction", "watch"],
        "drops" => &["snapshot", "commit", "drop", "watch"],
        _ => &[],
    }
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
    pause: Duration,
) -> anyhow::Result<Vec<Clients>> {
    let mut running = Vec::new();
    for workload in workloads::all() {
        let mut options = ClientsOptions::new(rng.random(), members(cluster));
        options.clients = 3;
        options.driver.deadline = deadline;
        options.pause = pause;
        running.push(Clients::start(Arc::from(workload), options).await?);
    }
    Ok(running)
}

/// How many ordinary steps one of `clients` counts as.
fn weight(clients: &Clients) -> u64 {
    match clients.workload().name() {
        // A round has a dozen calls.
        "txn-predicates" => 5,
        // Its calls are cut short, and are retried the more often the busier the machine is.
        "retries" => 2,
        _ => 1,
    }
}

/// Waits until every workload has made this many further steps.
async fn progress(running: &[Clients], steps: u64) -> anyhow::Result<()> {
    let before: Vec<u64> = running.iter().map(Clients::steps).collect();
    wait_for("every workload to go on", Duration::from_secs(180), async || {
        let mut both = running.iter().zip(&before);
        match both.find(|(clients, before)| clients.steps() < **before + steps / weight(clients)) {
            Some((clients, before)) => Err(format!("{clients:?}, from {before} on")),
            None => Ok(()),
        }
    })
    .await
}

/// All checkers of the workload pass, and have checked something.
fn holds(clients: &Clients, history: &History) {
    let name = clients.workload().name();
    let checkers = clients.workload().checkers();
    assert!(!checkers.is_empty(), "{name}");
    for checker in checkers {
        let verdict = checker.check(history);
        assert_matches!(verdict, Verdict::Holds { looked_at } if looked_at > 0,
            "{name}: {}: {verdict:?}",
            checker.name());
    }
}

/// Checks that a history has enough operations, and every outcome that its workload can have. The number of steps doesn't
/// show that, because a client that waits for its turn makes steps without operations.
fn check_coverage(history: &History) -> Result<(), String> {
    let operations = history.count(EventKind::Invoke) as u64;
    if operations <= STEPS / 2 {
        return Err(format!("only {operations} operations"));
    }
    for (function, is_sometimes_refused) in functions(&history.workload) {
        if count(history, function, EventKind::Ok) <= 5 {
            return Err(format!("{function} is hardly ever acknowledged"));
        }
        if is_sometimes_refused && count(history, function, EventKind::Fail) == 0 {
            return Err(format!("{function} is never refused"));
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_workload_does_what_it_says() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut cluster = ClusterBuilder::new("chaos-workloads").start().await?;
    let mut running =
        start_all(&cluster, &mut rng, Duration::from_secs(10), Duration::from_millis(5)).await?;
    // Each stops after its own steps, or the quick ones would take the processors from the slow ones.
    try_join_all(running.iter_mut().map(async |clients| {
        progress(std::slice::from_ref(clients), STEPS).await?;
        let what = format!("every outcome of {}", clients.workload().name());
        wait_for(&what, Duration::from_secs(180), async || check_coverage(&clients.recorder().history()))
            .await?;
        clients.stop().await
    }))
    .await?;
    for mut clients in running {
        let name = clients.workload().name();
        let history = clients.finish().await?;
        assert_eq!(history.workload, name);
        assert_eq!(clients.recorder().history().events.len(), 0, "it was taken");
        let operations = history.operations();
        assert!(operations.iter().all(|(_, completion)| completion.is_some()), "{name}: open operations");

        let known = functions(name);
        let mut seen: BTreeSet<_> = history.events.iter().map(|event| event.function.as_str()).collect();
        seen.retain(|function| !rare_functions(name).contains(function));
        // Only at the end, where its checker requires it.
        seen.remove("compare");
        assert_eq!(seen, known.keys().copied().collect(), "{name}");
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
    let writes = writes.count() as u64;
    let entries = after - before;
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

/// Transfers leadership until that has happened twice within an `update-many` of `clients`.
async fn change_leader_during_update(cluster: &Cluster, clients: &Clients) -> anyhow::Result<()> {
    let open_update = || {
        let events = clients.recorder().history().events;
        let last = events.into_iter().rfind(|event| event.function == "update-many");
        last.filter(|event| event.kind == EventKind::Invoke).map(|event| event.index)
    };
    let admin = cluster.client()?.admin();
    let mut interrupted = None;
    for _ in 0..2 {
        let update = wait_for("a change of leader within an update", Duration::from_secs(120), async || {
            let update = open_update().filter(|update| Some(*update) != interrupted).ok_or("none runs")?;
            admin.transfer_leader(None).await.map_err(|error| error.to_string())?;
            if open_update() == Some(update) { Ok(update) } else { Err("it had ended".to_owned()) }
        });
        interrupted = Some(update.await?);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rare_operations_are_acknowledged_and_break_no_invariant() -> anyhow::Result<()> {
    let mut rng = seeded();
    let cluster = ClusterBuilder::new("chaos-rare").start().await?;
    let mut running = Vec::new();
    for name in ["multi-writes", "stream-times", "drops"] {
        let mut options = ClientsOptions::new(rng.random(), members(&cluster));
        (options.clients, options.pause) = (2, Duration::from_millis(50));
        running.push(Clients::start(workloads::by_name(name).unwrap().into(), options).await?);
    }
    change_leader_during_update(&cluster, &running[0]).await?;
    for mut clients in running {
        let name = clients.workload().name();
        wait_for(&format!("each function of {name}"), Duration::from_secs(180), async || {
            let history = clients.recorder().history();
            let missing =
                rare_functions(name).iter().find(|function| count(&history, function, EventKind::Ok) == 0);
            missing.map_or(Ok(()), |function| Err(format!("no {function} was acknowledged")))
        })
        .await?;
        let history = clients.finish().await?;
        holds(&clients, &history);
    }
    cluster.finish()
}

/// Runs `rounds` of `txn-predicates`. Returns the most claims that were acknowledged in one round, for the cases that
/// agree in `parts` of their values. Each occurs several times, so an election in between changes nothing.
async fn most_commits(
    isolation: Isolation,
    rounds: u64,
    parts: &[RangeInclusive<usize>],
) -> anyhow::Result<BTreeMap<Vec<Value>, usize>> {
    let cluster = ClusterBuilder::new("chaos-predicates").start().await?;
    let options =
        ClientsOptions { pause: Duration::ZERO, ..ClientsOptions::new(seeded().random(), members(&cluster)) };
    let mut clients = Clients::start(Arc::new(Predicates::new(isolation)), options).await?;
    // In parts, each with its own timeout.
    while clients.steps() < rounds {
        progress(std::slice::from_ref(&clients), 100).await?;
    }
    let history = clients.finish().await?;
    assert_eq!(NoWriteSkew.check(&history).is_violated(), isolation == Isolation::Snapshot);
    let mut commits = BTreeMap::<&[Value], usize>::new();
    for event in history.events.iter().filter(|event| event.function == "claim") {
        *commits.entry(event.value.as_list().unwrap()).or_default() +=
            usize::from(event.kind == EventKind::Ok);
    }
    let mut most = BTreeMap::new();
    for (case, commits) in commits {
        for part in parts {
            let known = most.entry(case[part.clone()].to_vec()).or_insert(0);
            *known = commits.max(*known);
        }
    }
    cluster.finish().map(|()| most)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[expect(clippy::single_range_in_vec_init, reason = "the argument is a list of ranges")]
async fn one_serializable_claim_commits_with_every_index_and_read() -> anyhow::Result<()> {
    let rounds = Predicates::combinations();
    let mut most = most_commits(Isolation::Serializable, rounds, &[INDEX..=READ]).await?;
    assert_eq!(most.len() as u64, rounds / 4, "an index can't be created");
    most.retain(|_, commits| *commits != 1);
    assert_eq!(most, BTreeMap::new());
    Ok(())
}

/// So it is the reads that make serializable claims conflict, and not their writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_claims_commit_under_snapshot_isolation() -> anyhow::Result<()> {
    let rounds = Predicates::combinations() / 10;
    let mut most = most_commits(Isolation::Snapshot, rounds, &[INDEX..=INDEX, READ..=READ]).await?;
    most.retain(|_, commits| *commits != 2);
    assert_eq!(most, BTreeMap::new());
    Ok(())
}

/// Leaders are killed and frozen under all workloads: some outcomes are unknown, and every invariant holds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_leaders_break_no_invariant() -> anyhow::Result<()> {
    let mut rng = seeded();
    let mut cluster = ClusterBuilder::new("chaos-lost-leaders").quick_elections().start().await?;
    // Shorter than an election, so that calls end without an answer.
    let deadline = Duration::from_millis(600);
    let running = start_all(&cluster, &mut rng, deadline, Duration::from_millis(100)).await?;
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
