//! The one runner of a member's background work.
//!
//! A *job* is a named task that repeats a *step*. The step does some work, and says when the next step is due. The runner owns the loop
//! around the step: waiting, wake-ups, backoff, the log line of a failure, and the [`Report`] from which status, metrics and alerts derive.
//!
//! ```text
//! let job = Job::new("scratch_erasures").wake_on(engine.system().changes());
//! jobs.start(job, serving.clone(), |serving| Box::pin(step(serving)));
//! ```
//!
//! Invariants:
//! - The steps of one job never overlap, and no job waits for another job. A step must not block its thread: file I/O belongs in [`blocking`].
//! - A wake-up that arrives during a step causes another step.
//! - The jobs of a leader's term have ended, and their state is dropped, before the jobs of the next term start.
//! - A job's state is dropped when the job ends. So a job cleans up in `Drop`.

mod error;
mod job;
mod report;
mod task;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use coffer_storage::raft::Raft;
use futures::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::error::{Failures, JobError};
pub use self::job::{Job, Next};
pub use self::report::{LastError, Report, State};
use self::task::Task;
use crate::{Boxed, LeadershipWatch};

/// Failed steps of background jobs; label `job`.
pub const JOB_FAILURES: &str = "coffer_job_failures_total";

/// The outcome of one step of a job.
pub type Step = Result<Next, JobError>;

/// The reports of the jobs that have started and are not stopped, by the job's name.
type Reports = Arc<Mutex<BTreeMap<String, Arc<Mutex<Report>>>>>;

/// The part of a member's life in which a job runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// In any state of the member, until the member drains.
    Process,
    /// While the member serves, until a shutdown begins.
    Serving,
    /// During one term in which the member leads, until a shutdown begins.
    Leader,
    /// While the databases are open. These jobs go on until the last call has ended.
    Storage,
}

impl Kind {
    /// The kind's name in the status.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Process => "process",
            Self::Serving => "serving",
            Self::Leader => "leader",
            Self::Storage => "storage",
        }
    }
}

/// Runs the background jobs of one member.
pub struct Runner {
    process: Jobs,
    serving: Jobs,
    storage: Jobs,
}

impl Runner {
    /// Creates a runner without jobs. `draining` stops all jobs, except those of [`Kind::Storage`].
    pub fn new(draining: &CancellationToken) -> Self {
        let reports = Reports::default();
        Self {
            process: Jobs::new(Kind::Process, draining.child_token(), &reports),
            serving: Jobs::new(Kind::Serving, draining.child_token(), &reports),
            storage: Jobs::new(Kind::Storage, CancellationToken::new(), &reports),
        }
    }

    /// The jobs of [`Kind::Process`].
    pub fn process(&self) -> &Jobs {
        &self.process
    }

    /// The jobs of [`Kind::Serving`]. Stopping these jobs stops the leader's jobs too.
    pub fn serving(&self) -> &Jobs {
        &self.serving
    }

    /// The jobs of [`Kind::Storage`].
    pub fn storage(&self) -> &Jobs {
        &self.storage
    }

    /// Calls `start_jobs` with the term's number whenever this member becomes the leader. The jobs that `start_jobs` starts are of
    /// [`Kind::Leader`], and end with that term. The value that `start_jobs` returns is dropped after those jobs have ended, so that its `Drop`
    /// can clear what the jobs share.
    pub fn lead<T: Send>(&self, raft: &Raft, start_jobs: impl Fn(&Jobs, u64) -> T + Send + 'static) {
        let terms = stream::unfold(LeadershipWatch::new(raft), |mut leadership| async move {
            Some((leadership.changed().await, leadership))
        });
        self.follow_terms(terms, start_jobs);
    }

    /// Implements [`Runner::lead`]. Each item of `terms` is a change: the term in which the member now leads, or `None`.
    fn follow_terms<T: Send>(
        &self,
        terms: impl Stream<Item = Option<u64>> + Send + 'static,
        start_jobs: impl Fn(&Jobs, u64) -> T + Send + 'static,
    ) {
        let Jobs { stop, tasks, reports, .. } = self.serving.clone();
        let mut terms = Box::pin(terms.take_until(stop.clone().cancelled_owned()));
        tasks.spawn(async move {
            let mut change = terms.next().await;
            while let Some(leading) = change {
                let Some(term) = leading else {
                    change = terms.next().await;
                    continue;
                };
                tracing::info!(term, "this member leads");
                let jobs = Jobs::new(Kind::Leader, stop.child_token(), &reports);
                let _shared = start_jobs(&jobs, term);
                change = terms.next().await;
                if change == Some(None) {
                    tracing::info!(term, "this member stopped leading");
                }
                jobs.stop();
                jobs.ended().await;
            }
        });
    }

    /// The reports of all jobs, sorted by name.
    pub fn reports(&self) -> Vec<Report> {
        self.process.reports.lock().values().map(|report| report.lock().clone()).collect()
    }

    /// The report of the job `name`; `None` if the member has no such job now.
    pub fn report(&self, name: &str) -> Option<Report> {
        self.process.reports.lock().get(name).map(|report| report.lock().clone())
    }
}

/// The jobs of one [`Kind`], which stop together.
#[derive(Clone)]
pub struct Jobs {
    kind: Kind,
    stop: CancellationToken,
    tasks: TaskTracker,
    reports: Reports,
}

impl Jobs {
    fn new(kind: Kind, stop: CancellationToken, reports: &Reports) -> Self {
        Self { kind, stop, tasks: TaskTracker::new(), reports: reports.clone() }
    }

    /// Starts `job` as a task of the current runtime, which calls `step` with `state` again and again. The job's name must be unique.
    pub fn start<S: Send + 'static>(
        &self,
        job: Job,
        state: S,
        step: for<'a> fn(&'a mut S) -> Boxed<'a, Step>,
    ) {
        self.tasks.spawn(Task::new(job, self).run(Box::new((state, step))));
    }

    /// Returns a subgroup, whose jobs can also be stopped on their own.
    #[must_use]
    pub fn subgroup(&self) -> Self {
        Self { stop: self.stop.child_token(), ..self.clone() }
    }

    /// Ends the jobs. A running step is cancelled at its next `await`, unless the job has a [grace period](Job::grace).
    pub fn stop(&self) {
        self.stop.cancel();
    }

    /// Runs `action` as soon as the jobs are stopped, for example to abort what their steps wait for. [`Jobs::ended`] waits for `action` too.
    pub fn on_stop(&self, action: impl Future<Output = ()> + Send + 'static) {
        let stopped = self.stop.clone().cancelled_owned();
        self.tasks.spawn(async {
            stopped.await;
            action.await;
        });
    }

    /// Waits until the stopped jobs have ended and dropped their state.
    pub async fn ended(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }
}

/// Runs `work` on a thread that may block. The work continues if the step is cancelled.
///
/// # Errors
/// `work` has failed, or the runtime is shutting down.
pub async fn blocking<T: Send + 'static, E: Into<JobError> + Send + 'static>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, JobError> {
    tokio::task::spawn_blocking(work).await?.map_err(Into::into)
}
