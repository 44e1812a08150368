//! Coordinates backup jobs and restore tests on the leader: creates each job when due, assigns a chain and a
//! member, and records the outcome. Also notifies all members how far the log is shipped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use coffer_archive::{ArchiveError, Chain};
use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_keyring::kms::KeyName;
use coffer_proto::internal::v1::report_backup_response::Outcome;
use coffer_proto::internal::v1::{BackupRecord, ChainRecord, JobRecord, OpenChain, ReportBackupResponse};
use coffer_replica::Serving;
use coffer_replica::jobs::{JobError, Jobs, Next, Step};
use coffer_storage::sequencer::SwitchKind;
use futures::future::join_all;

use super::schedule::{self, Moment};
use super::{RETRY, alerts, delays, store_job, wanted_cmk};
use crate::backups::{Backups, lock};
use crate::error::{BackupError, Result, blocking, refuse};
use crate::peers;
use crate::policy::MAX_CHAINS;
use crate::record::{self, edit, next_id};
use crate::staging::applied_switch;

/// How often a replica set without a store is checked for data, which raises an alert.
const WITHOUT_STORE_INTERVAL: Duration = Duration::from_secs(10);

/// The time between two steps of the coordinator while a job is running.
const BUSY_INTERVAL: Duration = Duration::from_millis(200);
/// The time between two steps of the coordinator while there is no job, or the job waits for a retry.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// How long the assigned member may fail to report on its job before the attempt counts as failed.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// The upper limit of the backoff after a failed attempt. The backoff doubles with each failure.
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// The pauses after the failed attempts of one job.
const BACKOFF: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(RETRY).with_max_delay(MAX_BACKOFF).without_max_times();

/// The most attempts of a restore test. A backup has no such limit, and is retried until it succeeds.
const TEST_ATTEMPTS: u32 = 3;

struct Coordinator {
    backups: Arc<Backups>,
    serving: Arc<Serving>,
    term: u64,
    /// When the assigned member last reported on the job, or when the job was assigned.
    last_report: Instant,
    /// The earliest start of the next attempt.
    next_attempt: Instant,
    /// The pauses after further failures of the current job.
    backoff: ExponentialBackoff,
    /// The id of the member whose attempt failed last. The next attempt prefers any other member.
    failed: u64,
    /// Whether the running attempt has reported that it waits for the store.
    is_stalled: bool,
    /// Why the current backup or test makes no progress. Each step of the coordinator fails with this text until the problem is gone.
    problem: Option<String>,
}

pub(super) fn start(jobs: &Jobs, backups: &Arc<Backups>, serving: &Arc<Serving>, term: u64) {
    let now = Instant::now();
    let coordinator = Coordinator {
        backups: backups.clone(),
        serving: serving.clone(),
        term,
        last_report: now,
        next_attempt: now,
        backoff: BACKOFF.build(),
        failed: 0,
        is_stalled: false,
        problem: None,
    };
    let job = store_job(delays::COORDINATION).wake_on(serving.engine.system().changes()).retry_after(RETRY);
    jobs.start(job, coordinator, |coordinator| Box::pin(coordinator.step()));
}

impl Coordinator {
    async fn step(&mut self) -> Step {
        let next = self.advance().await.map_err(|error| delays::error("can't coordinate backups", error))?;
        self.problem
            .as_ref()
            .map_or(Ok(next), |problem| Err(JobError::new(problem).alerted_elsewhere().then(next)))
    }

    /// Updates the alerts and the schedule, and advances the current job by one step.
    async fn advance(&mut self) -> Result<Next> {
        let mut record = record::read(&self.serving.engine)?;
        alerts::raise(&self.backups, &self.serving, &record)?;
        if record.stores.is_empty() {
            self.problem = None;
            return Ok(Next::After(WITHOUT_STORE_INTERVAL));
        }
        let cmk = wanted_cmk(&self.backups, &self.serving)?;
        let arn = cmk.as_ref().map(ToString::to_string).unwrap_or_default();
        let advance = |record: &mut BackupRecord| {
            schedule::advance(record, Moment { now_ms: self.serving.now_ms(), cmk: &arn });
            self.end_restores(record)
        };
        let before = record.clone();
        advance(&mut record)?;
        if record != before {
            record = edit(&self.serving, advance).await?.0;
        }
        let reports = self.ask_members().await;
        let Some(job) = record.job.clone() else {
            self.problem = None;
            self.backoff = BACKOFF.build();
            return Ok(Next::After(IDLE_INTERVAL));
        };
        if job.member_id != 0 {
            self.watch(&job, reports.get(&job.member_id)).await?;
        } else if Instant::now() < self.next_attempt {
            return Ok(Next::After(IDLE_INTERVAL));
        } else if job.chain == 0 && !job.test {
            self.begin_chain(record, &job, cmk, &arn).await?;
        } else {
            self.assign_member(&job, &reports).await?;
        }
        Ok(Next::After(BUSY_INTERVAL))
    }

    /// Ends the unfinished restores of earlier terms. A restore can't outlive its leader's term, because the next leader drops the
    /// restore's temporary collections. The restore has succeeded if its switch was applied, and has changed nothing otherwise.
    fn end_restores(&self, record: &mut BackupRecord) -> Result<()> {
        let earlier = record.restores.iter_mut().filter(|restore| restore.term < self.term);
        for job in earlier.filter_map(|restore| restore.job.as_mut()).filter(|job| job.finished_ms == 0) {
            job.finished_ms = self.serving.now_ms();
            if applied_switch(&self.serving, SwitchKind::Database, job.id)?.is_none() {
                "the leader changed: start the restore again".clone_into(&mut job.failure);
            }
        }
        Ok(())
    }

    /// Notifies all members of the shipped log index, and returns the job reports of the members that answer,
    /// by member id.
    async fn ask_members(&self) -> BTreeMap<u64, ReportBackupResponse> {
        let member = &self.backups.member;
        let shipped = self.backups.leading.shipped.borrow().index;
        let ids = member.peers().into_keys().chain([member.identity().member_id.0]);
        let asked = ids.map(|id| async move { Some((id, peers::report(&self.backups, id, shipped).await?)) });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Applies `change` to the backup record, unless the record's job differs from `job` by now. Returns
    /// whether `change` was applied.
    async fn edit_job(&self, job: &JobRecord, change: impl Fn(&mut BackupRecord)) -> Result<bool> {
        let edited = edit(&self.serving, |record| {
            Ok((record.job.as_ref() == Some(job)).then(|| change(record)).is_some())
        });
        Ok(edited.await?.1)
    }

    /// Creates a chain for `job` in the current store, under the customer key `cmk`, and adds the chain to
    /// the backup record.
    async fn begin_chain(
        &mut self,
        mut record: BackupRecord,
        job: &JobRecord,
        cmk: Option<KeyName>,
        arn: &str,
    ) -> Result<()> {
        let now_ms = self.serving.now_ms();
        let backups = self.backups.clone();
        let can_fall_back = !job.on_demand && job.full && schedule::current(&record, arn).is_some();
        let store = record.stores.last().map_or(0, |store| store.id);
        let mut chain = ChainRecord {
            id: next_id(&mut record, now_ms),
            store,
            cmk_arn: arn.to_owned(),
            version: 1,
            lock: schedule::store_lock(&record).into(),
            has_detached_wraps: true,
            ..Default::default()
        };
        let place = backups.place(&record, &chain)?;
        let created = blocking(move || {
            if record.chains.len() >= MAX_CHAINS {
                return Err(refuse(format!(
                    "there are {MAX_CHAINS} full backups, which is the limit: let some expire"
                )));
            }
            let (first_until_ms, rest_until_ms) = schedule::date_chain(&mut record, now_ms);
            let cmks = coffer_archive::Cmks { accepts_plain: true, ..backups.cmks(&record) };
            Ok(Chain::create(place, &cmks, cmk.as_ref(), first_until_ms, rest_until_ms)?)
        });
        let created = match created.await {
            Ok(created) => created,
            // If KMS fails or the limit on chains is reached, a scheduled full backup becomes an incremental
            // backup in the current chain, so that backups don't stop.
            Err(error @ (BackupError::Archive(ArchiveError::Kms { .. }) | BackupError::Service(_)))
                if can_fall_back =>
            {
                self.note_fallback(format!("can't start a full backup: {error}"));
                return self
                    .edit_job(job, |record| record.job.iter_mut().for_each(|job| job.full = false))
                    .await
                    .map(drop);
            }
            Err(error) => {
                self.pause(format!("can't start a full backup: {error}"));
                return Ok(());
            }
        };
        self.problem = None;
        *lock(&self.backups.leading.chain_problem) = None;
        chain.open = Some(OpenChain { head: created.head().encode(), ..OpenChain::default() });
        let applied = self.serving.engine.databases().applied_index();
        let enter = |record: &mut BackupRecord| {
            schedule::date_chain(record, now_ms);
            let mut chain = chain.clone();
            chain.open.iter_mut().for_each(|open| open.log_after = *applied.borrow());
            record.last_id = record.last_id.max(chain.id);
            record.job.iter_mut().for_each(|job| job.chain = chain.id);
            record.chains.push(chain);
        };
        if self.edit_job(job, enter).await? {
            lock(&self.backups.chains).insert(chain.id, created);
            let under = if arn.is_empty() { "no key" } else { arn };
            self.backups.audit(format!("created the key of chain {} under {under}", chain.id));
        }
        Ok(())
    }

    /// Assigns the next attempt of `job` to a member that has answered. Avoids first the member that failed
    /// last, and then the leader. Among the rest, chooses the member with the highest applied index.
    async fn assign_member(
        &mut self,
        job: &JobRecord,
        reports: &BTreeMap<u64, ReportBackupResponse>,
    ) -> Result<()> {
        let own = self.backups.member.identity().member_id.0;
        let best = reports
            .iter()
            .max_by_key(|(id, report)| (**id != self.failed, **id != own, report.applied_index));
        let Some((&member_id, _)) = best else { return Ok(()) };
        self.last_report = Instant::now();
        self.is_stalled = false;
        let next = JobRecord { member_id, attempt: job.attempt + 1, ..job.clone() };
        self.edit_job(job, |record| record.job = Some(next.clone())).await.map(drop)
    }

    /// Processes the assigned member's `report` on `job`, and records the outcome once the attempt has ended
    /// or timed out.
    async fn watch(&mut self, job: &JobRecord, report: Option<&ReportBackupResponse>) -> Result<()> {
        let report = report.filter(|report| (report.job, report.attempt) == (job.id, job.attempt));
        if let Some(report) = report {
            self.last_report = Instant::now();
            *lock(&self.backups.leading.read_bytes) = report.read_bytes;
            let was_stalled = std::mem::replace(&mut self.is_stalled, !report.store_problem.is_empty());
            if self.is_stalled {
                let problem =
                    format!("member {} waits for the store: {}", job.member_id, report.store_problem);
                self.problem = Some(problem);
            } else if was_stalled {
                self.problem = None;
            }
        }
        let silent = (self.last_report.elapsed() > REPORT_TIMEOUT)
            .then(|| Outcome::Failed("it doesn't answer".to_owned()));
        let Some(outcome) = report.map_or(silent, |report| report.outcome.clone()) else { return Ok(()) };
        let now_ms = self.serving.now_ms();
        let applied = self.serving.engine.databases().applied_index();
        let ends_test = job.test && (!matches!(outcome, Outcome::Failed(_)) || job.attempt >= TEST_ATTEMPTS);
        let change = |record: &mut BackupRecord| match &outcome {
            Outcome::Stored(backup) => schedule::stored(record, backup, *applied.borrow() + 1),
            Outcome::Passed(_) => {
                schedule::tested(record, None, now_ms);
                record.untested_databases = report.map_or(0, |report| report.untested_databases);
            }
            Outcome::Failed(why) | Outcome::Damaged(why) => {
                let is_damage = matches!(outcome, Outcome::Damaged(_));
                let is_increment = record::open_chains(record)
                    .any(|(chain, open)| chain.id == job.chain && open.backups > 0);
                if ends_test {
                    schedule::tested(record, Some(why), now_ms);
                }
                if is_damage && (job.test || is_increment) {
                    schedule::damaged(record, why, now_ms);
                }
                record.job.iter_mut().for_each(|job| job.member_id = 0);
            }
        };
        if self.edit_job(job, change).await? && ends_test {
            let event = AuditEvent::new(AuditAction::BackupTested { job: job.id });
            self.backups.keys.audit.record(match outcome {
                Outcome::Damaged(_) => event.failed(&"the backup is damaged"),
                Outcome::Failed(_) => event.failed(&"no member could complete the test"),
                Outcome::Passed(_) | Outcome::Stored(_) => event,
            });
        }
        *lock(&self.backups.leading.read_bytes) = 0;
        match outcome {
            Outcome::Stored(backup) => {
                tracing::info!(
                    id = backup.id,
                    log_index = backup.log_index,
                    bytes = backup.stored_bytes,
                    "stored a backup"
                );
                self.backups.leading.survey.notify_one();
                self.backups.leading.try_keys.notify_one();
            }
            Outcome::Passed(id) => tracing::info!(id, "a backup passed its test"),
            Outcome::Failed(why) | Outcome::Damaged(why) => {
                self.failed = job.member_id;
                self.pause(format!("member {} can't finish job {}: {why}", job.member_id, job.id));
            }
        }
        Ok(())
    }

    /// Records that a scheduled full backup has become an incremental one because of `problem`.
    fn note_fallback(&mut self, problem: String) {
        self.problem = None;
        tracing::warn!(problem, "taking an incremental backup instead of a full one");
        let mut known = lock(&self.backups.leading.chain_problem);
        *known = Some((known.take().map_or_else(Instant::now, |(since, _)| since), problem));
    }

    /// Reports `problem` as the job's failure, and doubles the backoff before the next attempt.
    fn pause(&mut self, problem: String) {
        self.problem = Some(problem);
        self.next_attempt = Instant::now() + self.backoff.next().unwrap_or(MAX_BACKOFF);
    }
}
