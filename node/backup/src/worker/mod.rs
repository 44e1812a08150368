//! The work on backups that every member does, because any member can become the leader or be given a job.

mod pace;
mod rehearse;
mod take;

use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1::report_backup_response::Outcome;
use coffer_proto::internal::v1::{BackupRecord, JobRecord, ReportBackupResponse};
use coffer_replica::Serving;
use coffer_replica::jobs::{Job, JobError, Jobs, Next, Step};
use coffer_storage::{Engine, LogHold};
use tokio_util::sync::DropGuard;

use pace::Pace;
pub(crate) use pace::in_background;

use crate::backups::{BackupLimits, Backups, lock};
use crate::error::blocking;
use crate::record::{self, open_chains};

/// The pause before KMS is asked again for a chain's key that it did not unwrap.
const KEY_RETRY: Duration = Duration::from_secs(10);

/// Keeps a starting member from purging its log until a leader reports how far the log is shipped. Call this before the first purge.
pub fn hold_log(engine: &Engine, limits: &BackupLimits) {
    engine.log_archive().hold(record::read(engine).ok().and_then(|record| hold(&record, 0, limits)));
}

/// The part of the log that open chains still need; `None` if no chain is open.
fn hold(record: &BackupRecord, shipped_index: u64, limits: &BackupLimits) -> Option<LogHold> {
    let start = open_chains(record).map(|(_, open)| open.log_after).min()?;
    Some(LogHold { from: start.max(shipped_index) + 1, max_bytes: limits.hold_log })
}

/// Starts the background job that follows the record of the backups: it keeps the unshipped log from being purged, and runs the backup or
/// the test that is assigned to this member.
pub(crate) fn follow(jobs: &Jobs, backups: &Arc<Backups>, serving: &Arc<Serving>) {
    let job = Job::new("backup_worker")
        .wake_on(serving.engine.system().changes())
        .wake_on(backups.shipped_index.subscribe());
    let worker = Worker { backups: backups.clone(), serving: serving.clone(), running: None };
    jobs.start(job, worker, |worker| Box::pin(async { worker.step() }));
}

struct Worker {
    backups: Arc<Backups>,
    serving: Arc<Serving>,
    /// The id and the attempt of the backup or test that this member runs, and the guard that cancels that attempt.
    running: Option<((u64, u32), DropGuard)>,
}

impl Worker {
    fn step(&mut self) -> Step {
        let Self { backups, serving, running } = self;
        let shipped_index = *backups.shipped_index.borrow();
        let record = record::read(&serving.engine)?;
        serving.engine.log_archive().hold(hold(&record, shipped_index, &backups.limits));
        let job = record.job.clone().filter(|job| job.member_id == backups.member.identity().member_id.0);
        if running.as_ref().map(|(attempt, _)| *attempt) != job.as_ref().map(|job| (job.id, job.attempt)) {
            *running = job.map(|job| ((job.id, job.attempt), start(backups, serving, record, job)));
        }
        Ok(Next::OnWake)
    }
}

/// Runs `job` until the returned guard is dropped. The outcome stays in this member's report, where any
/// leader can fetch it.
fn start(backups: &Arc<Backups>, serving: &Arc<Serving>, record: BackupRecord, job: JobRecord) -> DropGuard {
    let cancel = backups.member.draining().child_token();
    *lock(&backups.report) = ReportBackupResponse { job: job.id, attempt: job.attempt, ..Default::default() };
    let pace = Pace::new(backups.clone(), serving.clone(), cancel.clone());
    let backups = backups.clone();
    let stopped = cancel.clone();
    tokio::spawn(async move {
        tracing::info!(id = job.id, test = job.test, full = job.full, "starting a backup job");
        let mut untested_databases = 0;
        let result = match job.test {
            true => rehearse::rehearse(pace, record).await.map(|passed| {
                untested_databases = passed.untested_databases;
                Outcome::Passed(passed.backup)
            }),
            false => take::take(pace, record, job.clone()).await.map(Outcome::Stored),
        };
        let mut report = lock(&backups.report);
        if stopped.is_cancelled() || (report.job, report.attempt) != (job.id, job.attempt) {
            return;
        }
        report.untested_databases = untested_databases;
        report.outcome = Some(result.unwrap_or_else(|error| {
            tracing::warn!(id = job.id, test = job.test, %error, "work on a backup failed");
            if error.is_damage() {
                Outcome::Damaged(error.to_string())
            } else {
                Outcome::Failed(error.to_string())
            }
        }));
    });
    cancel.drop_guard()
}

/// Starts the job that keeps the keys of the open chains in memory, so that a new leader needs no KMS to ship the log.
pub(crate) fn keep_keys(jobs: &Jobs, backups: &Arc<Backups>, serving: &Arc<Serving>) {
    let job = Job::new("backup_chain_keys").wake_on(serving.engine.system().changes());
    jobs.start(
        job.retry_after(KEY_RETRY).sleep_through_backoff(),
        (backups.clone(), serving.clone()),
        |(backups, serving)| Box::pin(update_keys(backups, serving)),
    );
}

/// Unwraps the missing keys of open chains, and forgets the keys of closed chains.
async fn update_keys(backups: &Arc<Backups>, serving: &Serving) -> Step {
    let record = record::read(&serving.engine)?;
    let mut missing: Vec<u64> = open_chains(&record).map(|(chain, _)| chain.id).collect();
    {
        let mut chains = lock(&backups.chains);
        chains.retain(|id, _| missing.contains(id));
        missing.retain(|id| !chains.contains_key(id));
    }
    let backups = backups.clone();
    // The newest chain comes first, because an older chain may be under a customer key that is gone.
    let open = move || missing.iter().rev().try_for_each(|id| backups.chain(&record, *id).map(drop));
    blocking(open)
        .await
        .map_err(|error| JobError::from(error).context("can't unwrap the key of an open chain"))?;
    Ok(Next::OnWake)
}
