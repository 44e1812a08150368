//! Chaos runs in which keys are revoked while disks hang, are very slow or are full.

use std::time::Duration;

use anyhow::{Context, ensure};
use coffer_cluster_tests::chaos::{RunOptions, run_with};
use coffer_cluster_tests::checkers::Verdict;
use coffer_cluster_tests::faults::keys::RevocationBesideDisk;
use coffer_cluster_tests::invariants::RevokedKey;
use coffer_cluster_tests::{report, workloads};
use coffer_testkit::seeds;

/// Injects each of the three faults of `key` once, and checks that all invariants hold.
async fn holds(seed: u64, key: RevokedKey) -> anyhow::Result<()> {
    let out = tempfile::tempdir()?;
    let faults = RevocationBesideDisk::all(key);
    let options = RunOptions {
        min_faults: faults.len(),
        chaos_build: true,
        tenants: key == RevokedKey::OfTenant,
        ..RunOptions::new(seeds::given().unwrap_or(seed), Duration::from_secs(1), out.path().to_owned())
    };
    let workload = workloads::by_name("set").context("the workload `set`")?;
    let report = run_with(&options, vec![workload.into()], faults).await?.report;
    eprintln!("{}", report::summary(&report));
    for span in &report.timeline.faults {
        eprintln!("{}: {}", span.fault, span.detail);
    }
    for found in &report.findings {
        ensure!(matches!(found.verdict, Verdict::Holds { .. }), "{}: {:?}", found.name, found.verdict);
    }
    let checked = report.findings.iter().find(|found| found.name == "revocation-holds");
    let verdict = &checked.context("no key was revoked")?.verdict;
    ensure!(matches!(verdict, Verdict::Holds { looked_at: 9 }), "three faults, three members: {verdict:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_stop_in_time_whatever_their_disks_do() -> anyhow::Result<()> {
    holds(1, RevokedKey::OfReplicaSet).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_is_locked_in_time_whatever_a_disk_does() -> anyhow::Result<()> {
    holds(1, RevokedKey::OfTenant).await
}
