//! Checks a finished run.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};

use super::availability::majority_takes_writes;
use super::invariants::{
    BACKUPS_RESTORE, EACH_ROUND, FINAL_READS, MAJORITY_TAKES_WRITES, NOTHING_DELETED_EARLY,
    OTHERS_UNDISTURBED, REVOCATION_HOLDS, SAME_AFTER_RESTART,
};
use super::nemesis::NemesisReport;
use super::{RunOptions, RunOutcome, perishables};
use crate::checkers::Finding;
use crate::cluster::Cluster;
use crate::faults::{ClusterUnderTest, REVOCATION_TIMES, tenant_data, tenants};
use crate::history::{History, edn};
use crate::invariants::{
    ForwardOnly, MembersEvidence, identical_members, judge_members, members, revocation_holds,
};
use crate::report::{self, Leadership, RunReport, Timeline};
use crate::workloads::Workload;

/// What a run saw.
pub(super) struct Evidence<'a> {
    pub(super) options: &'a RunOptions,
    pub(super) workloads: Vec<Arc<dyn Workload>>,
    /// One for each workload.
    pub(super) histories: Vec<History>,
    pub(super) faults: NemesisReport,
    /// Why final reads are missing.
    pub(super) unread: Vec<String>,
    pub(super) leaderships: Vec<Leadership>,
    pub(super) forward: ForwardOnly,
    pub(super) length: Duration,
    pub(super) marker: String,
    /// When the writes of the probe were acknowledged, counted from the start of the run.
    pub(super) probe_writes: Vec<Duration>,
}

/// Checks the histories and the members. Histories are written first, so that they are available for analysis.
pub(super) async fn judge(field: ClusterUnderTest, evidence: Evidence<'_>) -> anyhow::Result<RunOutcome> {
    let Evidence {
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
    } = evidence;
    let mut findings = Vec::new();
    for (history, workload) in histories.iter().zip(workloads) {
        edn::save(history, &options.out.join(format!("{}.edn", history.workload)))?;
        findings.extend(workload.checkers().iter().map(|checker| Finding::of(&**checker, history)));
    }
    let timeline = Timeline {
        length: u64::try_from(length.as_nanos()).unwrap_or(u64::MAX),
        members: field.cluster.ids(),
        faults: faults.spans.clone(),
        leaders: leaderships,
        operations: Vec::new(),
        violations: faults.violations.clone(),
    };
    findings.push(Finding::of_members(&FINAL_READS, all_read(&unread, histories.len())));
    if options.tenants {
        findings.push(Finding::of_members(&OTHERS_UNDISTURBED, tenants::others_undisturbed(&histories)));
    }
    let markers = if options.encryption { vec![marker] } else { Vec::new() };
    let evidence = MembersEvidence {
        leaders: &timeline.leaders,
        forward,
        markers: &markers,
        expected_errors: &faults.expected_errors,
        deadline: options.recovery,
    };
    findings.extend(judge_replica_set(field, options, &faults, &probe_writes, evidence).await);
    let mut report = RunReport::new(options.seed, options.command(), timeline, &histories);
    report.options = options.by_name();
    report.findings = findings;
    write(options, &report)?;
    Ok(RunOutcome { report, histories })
}

fn write(options: &RunOptions, done: &RunReport) -> anyhow::Result<()> {
    let write = |name: &str, text: String| {
        let path = options.out.join(name);
        std::fs::write(&path, text).with_context(|| format!("writing {}", path.display()))
    };
    write("summary.txt", report::summary(done))?;
    write("timeline.svg", done.picture())?;
    write("run.json", format!("{:#}\n", done.to_json()))
}

/// The invariants of the members.
async fn judge_replica_set(
    mut field: ClusterUnderTest,
    options: &RunOptions,
    faults: &NemesisReport,
    probe_writes: &[Duration],
    evidence: MembersEvidence<'_>,
) -> Vec<Finding> {
    let rounds = each_round(faults);
    // Comparing members that don't serve would only cost a timeout for each check.
    let serve = rounds.is_ok();
    let writes = majority_takes_writes(&faults.healthy_periods, probe_writes);
    let mut findings =
        vec![Finding::of_members(&EACH_ROUND, rounds), Finding::of_members(&MAJORITY_TAKES_WRITES, writes)];
    if !field.revocations.is_empty() {
        let reactions = revocation_holds(&field.revocations, &REVOCATION_TIMES);
        findings.push(Finding::of_members(&REVOCATION_HOLDS, reactions));
    }
    let deadline = evidence.deadline;
    if serve {
        let kept = perishables::verify(&field.cluster, options).await;
        findings.push(Finding::of_members(&NOTHING_DELETED_EARLY, kept));
        findings.extend(judge_members(&mut field.cluster, &evidence).await);
        let again = restarted(&mut field.cluster, deadline).await;
        findings.push(Finding::of_members(&SAME_AFTER_RESTART, again));
        if options.tenants {
            let verified = tenant_data::verify_backups(&field.cluster, deadline).await;
            findings.push(Finding::of_members(&BACKUPS_RESTORE, verified));
        }
    }
    let good = findings.iter().all(|found| !found.verdict.is_violated());
    // The logs of the restart are checked too.
    let ended = field.end(&faults.expected_errors, good && !options.keep);
    if serve && let Err(error) = ended {
        findings.push(Finding::of_members(&members::CLEAN_LOGS, Err(error.context("after the restart"))));
    }
    findings
}

/// The replica set served after each round, and no member ended without a reason.
fn each_round(faults: &NemesisReport) -> anyhow::Result<u64> {
    if let Some((_, what)) = faults.violations.first() {
        bail!("{what}");
    }
    ensure!(!faults.recoveries.is_empty(), "the replica set was never checked without faults");
    Ok(faults.recoveries.len() as u64)
}

fn all_read(unread: &[String], histories: usize) -> anyhow::Result<u64> {
    ensure!(unread.is_empty(), "{}", unread.join("; "));
    Ok(histories as u64)
}

/// Kills all members at once, restarts them, and compares the hashes of all data with those from before.
async fn restarted(cluster: &mut Cluster, deadline: Duration) -> anyhow::Result<u64> {
    let before = identical_members(cluster, deadline).await?;
    cluster.kill_all()?;
    cluster.start_all()?;
    cluster.wait_serving(deadline).await?;
    let after = identical_members(cluster, deadline).await?;
    ensure!(before == after, "the collections changed during the restart of all members");
    Ok(after.len() as u64)
}
