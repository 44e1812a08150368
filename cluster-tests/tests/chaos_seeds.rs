//! Chaos runs with fixed seeds: every workload under a fixed number of faults. `make soak` runs longer ones with
//! other seeds. `COFFER_TEST_SEED` sets another seed for all three.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use coffer_cluster_tests::chaos::{RunOptions, run};
use coffer_cluster_tests::checkers::Verdict;
use coffer_cluster_tests::faults::heavy_faults;
use coffer_cluster_tests::faults::keys::RevocationBesideDisk;
use coffer_cluster_tests::history::EventKind;
use coffer_cluster_tests::invariants::RevokedKey;
use coffer_cluster_tests::report;
use coffer_testkit::seeds;

/// The number of faults in one run, however fast the machine is.
const FAULTS: usize = 7;

/// The shortest that `coffer-chaos run` takes, so that the number of faults ends the run.
const LENGTH: Duration = Duration::from_secs(3);

/// Shows that a workload was not stuck. How many more it gets is the machine's speed.
const MIN_ACKNOWLEDGED: usize = 20;

/// Executes one run and checks that all invariants hold, that clients made enough progress, and that faults were
/// installed.
async fn holds(seed: u64, members: u64, at_once: usize) -> anyhow::Result<()> {
    let seed = seeds::given().unwrap_or(seed);
    // Next to the members' directory, which is kept after a violation.
    let out = std::env::temp_dir().join(format!("coffer-chaos-seed-{seed}-{members}"));
    let mut options = RunOptions {
        members,
        at_once,
        min_faults: FAULTS,
        // Fifty clients with shorter pauses would only wait for each other.
        pause: Duration::from_millis(150),
        chaos_build: true,
        ..RunOptions::new(seed, LENGTH, out.clone())
    };
    // These would take most of a short run. `heavy_clients`, `chaos_revocations` and `make soak` have them.
    let mut long = heavy_faults();
    long.extend(RevocationBesideDisk::all(RevokedKey::OfReplicaSet));
    options.faults.retain(|name| long.iter().all(|fault| fault.name() != name));
    eprintln!("repeat with: {}", options.command());
    let done = run(&options).await?;
    eprintln!("{}", report::summary(&done.report));

    for found in &done.report.findings {
        let kept = out.display();
        ensure!(
            matches!(found.verdict, Verdict::Holds { looked_at } if looked_at > 0),
            "{} of {}: {:?}; histories and picture are in {kept}",
            found.name,
            found.subject,
            found.verdict
        );
    }
    for history in &done.histories {
        let acknowledged = history.count(EventKind::Ok);
        ensure!(
            acknowledged > MIN_ACKNOWLEDGED,
            "{}: only {acknowledged} operations were acknowledged",
            history.workload
        );
    }
    let installed = done.report.timeline.faults.iter().filter(|span| span.outcome == "installed").count();
    ensure!(installed >= FAULTS, "only {installed} faults took");
    remove(&out)
}

fn remove(folder: &Path) -> anyhow::Result<()> {
    std::fs::remove_dir_all(folder).with_context(|| format!("removing {}", folder.display()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_two_faults_at_once() -> anyhow::Result<()> {
    holds(11, 3, 2).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_members_four_faults_at_once() -> anyhow::Result<()> {
    holds(12, 3, 4).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes on two cores: `make soak` runs it"]
async fn five_members_three_faults_at_once() -> anyhow::Result<()> {
    holds(13, 5, 3).await
}
