//! Orders jobs, gives them a chain and a member, and records their outcomes. Also reports to all members how far the
//! log is shipped.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_archive::{ArchiveError, Chain};
use coffer_keyring::audit::{AuditAction, AuditEvent};
use coffer_keyring::kms::KeyName;
use coffer_proto::internal::v1::report_backup_response::Outcome;
use coffer_proto::internal::v1::{BackupRecord, ChainRecord, JobRecord, OpenChain, ReportBackupResponse};
use coffer_replica::Serving;
use coffer_storage::Feature;
use futures::future::join_all;
use tokio::time::timeout;

use super::schedule::{self, Moment};
use super::{RETRY, Task, alerts, wanted_cmk};
use crate::backups::{Backups, lock};
use crate::error::{BackupError, Result, blocking, refuse};
use crate::peers;
use crate::policy::MAX_CHAINS;
use crate::record::{self, edit, next_id};

/// The time between two steps while a job runs, and otherwise.
const BUSY: Duration = Duration::from_millis(200);
const IDLE: Duration = Duration::from_secs(1);

/// A worker that doesn't answer for this long loses its job.
const SILENCE: Duration = Duration::from_secs(10);

/// The pause after a failed attempt doubles up to this.
const MAX_PAUSE: Duration = Duration::from_secs(30);

/// Attempts of a test. A backup is attempted until it succeeds.
const TEST_ATTEMPTS: u32 = 3;

struct Coordinator<'a> {
    backups: &'a Arc<Backups>,
    serving: &'a Arc<Serving>,
    term: u64,
    /// When the worker last answered.
    heard: Instant,
    /// No attempt starts before this time, and the pause that led to it.
    resumes: (Instant, Duration),
    /// The member whose attempt failed last: another one gets the next.
    failed: u64,
}

pub(super) async fn run(backups: &Arc<Backups>, serving: &Arc<Serving>, term: u64) -> Infallible {
    let now = Instant::now();
    let mut coordinator =
        Coordinator { backups, serving, term, heard: now, resumes: (now, Duration::ZERO), failed: 0 };
    let mut changes = serving.engine.system().changes();
    loop {
        changes.mark_unchanged();
        let pause = coordinator.step().await.unwrap_or_else(|error| {
            tracing::debug!(%error, "can't coordinate backups now");
            RETRY
        });
        drop(timeout(pause, changes.changed()).await);
    }
}

impl Coordinator<'_> {
    /// Returns when to look again, unless a record changes.
    async fn step(&mut self) -> Result<Duration> {
        let mut record = record::read(&self.serving.engine)?;
        alerts::raise(self.backups, self.serving, &record)?;
        if record.stores.is_empty() {
            return Ok(Duration::MAX);
        }
        let cmk = wanted_cmk(self.backups, self.serving)?;
        let arn = cmk.as_ref().map(ToString::to_string).unwrap_or_default();
        let advance = |record: &mut BackupRecord| {
            schedule::advance(record, Moment { now_ms: self.serving.now_ms(), cmk: &arn });
            self.end_restores(record);
            Ok(())
        };
        let before = record.clone();
        advance(&mut record)?;
        if record != before {
            record = edit(self.serving, advance).await?.0;
        }
        let reports = self.ask_members().await;
        let Some(job) = record.job.clone() else {
            self.backups.leading.note(Task::Job, None);
            self.resumes.1 = Duration::ZERO;
            return Ok(IDLE);
        };
        if job.member_id != 0 {
            self.watch(&job, reports.get(&job.member_id)).await?;
        } else if Instant::now() < self.resumes.0 {
            return Ok(IDLE);
        } else if job.chain == 0 && !job.test {
            self.begin_chain(record, &job, cmk, &arn).await?;
        } else {
            self.appoint(&job, &reports).await?;
        }
        Ok(BUSY)
    }

    /// A restore ends with its leader's term; the next one drops its temporary collections.
    fn end_restores(&self, record: &mut BackupRecord) {
        let earlier = record.restores.iter_mut().filter(|restore| restore.term < self.term);
        for job in earlier.filter_map(|restore| restore.job.as_mut()).filter(|job| job.finished_ms == 0) {
            (job.finished_ms, job.failure) =
                (self.serving.now_ms(), "the leader changed: start the restore again".to_owned());
        }
    }

    async fn ask_members(&self) -> BTreeMap<u64, ReportBackupResponse> {
        let member = &self.backups.member;
        let shipped = self.backups.leading.shipped.borrow().index;
        let ids = member.peers().into_keys().chain([member.identity().member_id.0]);
        let asked = ids.map(|id| async move { Some((id, peers::report(self.backups, id, shipped).await?)) });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// Changes the record if it still has this attempt of the job.
    async fn edit_job(&self, job: &JobRecord, change: impl Fn(&mut BackupRecord)) -> Result<bool> {
        let edited = edit(self.serving, |record| {
            Ok((record.job.as_ref() == Some(job)).then(|| change(record)).is_some())
        });
        Ok(edited.await?.1)
    }

    async fn begin_chain(
        &mut self,
        mut record: BackupRecord,
        job: &JobRecord,
        cmk: Option<KeyName>,
        arn: &str,
    ) -> Result<()> {
        let now_ms = self.serving.now_ms();
        let backups = self.backups.clone();
        let can_go_on = !job.on_demand && job.full && schedule::current(&record, arn).is_some();
        let store = record.stores.last().map_or(0, |store| store.id);
        let mut chain = ChainRecord {
            id: next_id(&mut record, now_ms),
            store,
            cmk_arn: arn.to_owned(),
            version: 1,
            lock: schedule::store_lock(&record).into(),
            has_detached_wraps: self.serving.features().has(Feature::TenantLifecycle),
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
            // Without KMS, the old chain goes on.
            Err(error @ (BackupError::Archive(ArchiveError::Kms { .. }) | BackupError::Service(_)))
                if can_go_on =>
            {
                self.backups.leading.note(Task::Chain, Some(format!("can't start a full backup: {error}")));
                return self
                    .edit_job(job, |record| record.job.iter_mut().for_each(|job| job.full = false))
                    .await
                    .map(drop);
            }
            Err(error) => {
                return {
                    self.pause(format!("can't start a full backup: {error}"));
                    Ok(())
                };
            }
        };
        self.backups.leading.note(Task::Chain, None);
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

    /// Chooses the most up-to-date follower, or else the leader.
    async fn appoint(
        &mut self,
        job: &JobRecord,
        reports: &BTreeMap<u64, ReportBackupResponse>,
    ) -> Result<()> {
        let own = self.backups.member.identity().member_id.0;
        let best = reports
            .iter()
            .max_by_key(|(id, report)| (**id != self.failed, **id != own, report.applied_index));
        let Some((&member_id, _)) = best else { return Ok(()) };
        self.heard = Instant::now();
        let next = JobRecord { member_id, attempt: job.attempt + 1, ..job.clone() };
        self.edit_job(job, |record| record.job = Some(next.clone())).await.map(drop)
    }

    async fn watch(&mut self, job: &JobRecord, report: Option<&ReportBackupResponse>) -> Result<()> {
        let report = report.filter(|report| (report.job, report.attempt) == (job.id, job.attempt));
        if let Some(report) = report {
            self.heard = Instant::now();
            *lock(&self.backups.leading.read_bytes) = report.read_bytes;
        }
        let silent =
            (self.heard.elapsed() > SILENCE).then(|| Outcome::Failed("it doesn't answer".to_owned()));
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

    fn pause(&mut self, problem: String) {
        self.backups.leading.note(Task::Job, Some(problem));
        let pause = (self.resumes.1 * 2).clamp(RETRY, MAX_PAUSE);
        self.resumes = (Instant::now() + pause, pause);
    }
}
