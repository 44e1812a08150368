//! The loop that runs the steps of one job.

use std::sync::Arc;
use std::time::Duration;

use backon::BackoffBuilder;
use futures::{FutureExt, StreamExt};
use metrics::counter;
use parking_lot::Mutex;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::error::Severity;
use super::{JOB_FAILURES, Job, JobError, Jobs, LastError, Next, Report, Reports, Step};
use crate::Boxed;

/// The least time between two warnings about one job.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// A job's state together with its step function. The state's type is erased, so that the loop is compiled once.
pub(super) trait Steps: Send {
    fn step(&mut self) -> Boxed<'_, Step>;
}

impl<S: Send> Steps for (S, for<'a> fn(&'a mut S) -> Boxed<'a, Step>) {
    fn step(&mut self) -> Boxed<'_, Step> {
        self.1(&mut self.0)
    }
}

/// The runner's side of one job. The job is listed in the reports for as long as this value lives.
pub(super) struct Task {
    job: Job,
    stop: CancellationToken,
    report: Arc<Mutex<Report>>,
    reports: Reports,
    last_warning: Option<Instant>,
    /// Whether a failure was logged since the last success.
    has_warned: bool,
}

impl Task {
    pub(super) fn new(job: Job, jobs: &Jobs) -> Self {
        let report = Arc::new(Mutex::new(Report::new(&job, jobs.kind)));
        jobs.reports.lock().insert(job.name.clone(), report.clone());
        // A rate needs the series before its first event.
        counter!(JOB_FAILURES, "job" => job.name.clone()).increment(0);
        let reports = jobs.reports.clone();
        Self { job, stop: jobs.stop.clone(), report, reports, last_warning: None, has_warned: false }
    }

    /// Runs steps until the job is stopped or has finished.
    pub(super) async fn run(mut self, steps: Box<dyn Steps>) {
        self.repeat(steps).await;
        // A finished job stays listed.
        self.stop.cancelled().await;
    }

    async fn repeat(&mut self, mut steps: Box<dyn Steps>) {
        let stop = self.stop.clone();
        let mut pauses = self.job.backoff.build();
        let (mut rest, mut next) = (Duration::ZERO, Next::After(self.job.first_delay));
        while next != Next::Finished {
            if stop.run_until_cancelled(self.wait(rest, next)).await.is_none() {
                return;
            }
            let Some(outcome) = self.step(&mut *steps).await else { return };
            (rest, next) = match outcome {
                Ok(next) => {
                    self.note_success();
                    pauses = self.job.backoff.build();
                    (self.job.rest, next)
                }
                Err(error) => {
                    self.note_error(&error);
                    let pause = pauses.next().unwrap_or(Duration::MAX);
                    match error.next {
                        Some(next) => (self.job.rest, next),
                        None if self.job.wakes_in_backoff => (self.job.rest, Next::After(pause)),
                        None => (self.job.rest + pause, Next::Now),
                    }
                }
            };
        }
        self.report.lock().is_finished = true;
    }

    /// Sleeps for `rest`, and then until `next`. Consumes all wake-ups so far, because the step that follows sees their causes.
    async fn wait(&mut self, rest: Duration, next: Next) {
        if !rest.is_zero() {
            sleep(rest).await;
        }
        let wake_ups = &mut self.job.wake_ups;
        match next {
            // A step that never waits would otherwise keep its thread from other tasks.
            Next::Now | Next::After(Duration::ZERO) => yield_now().await,
            Next::After(pause) => tokio::select! {
                Some(()) = wake_ups.next() => {}
                () = sleep(pause) => {}
            },
            Next::OnWake | Next::Finished => {
                if wake_ups.next().await.is_none() {
                    std::future::pending().await
                }
            }
        }
        while wake_ups.next().now_or_never().flatten().is_some() {}
    }

    /// Runs one step. Returns `None` if the job is stopped, because a step often fails for the reason that stops the job.
    async fn step(&mut self, steps: &mut dyn Steps) -> Option<Step> {
        let (stop, grace) = (&self.stop, self.job.grace);
        if stop.is_cancelled() {
            return None;
        }
        let stopped = async {
            stop.cancelled().await;
            if !grace.is_zero() {
                sleep(grace).await;
            }
        };
        self.report.lock().running_since = Some(Instant::now());
        let outcome = tokio::select! {
            biased;
            () = stopped => None,
            outcome = steps.step() => Some(outcome),
        };
        self.report.lock().running_since = None;
        outcome.filter(|_| !stop.is_cancelled())
    }

    fn note_success(&mut self) {
        let failures = {
            let mut report = self.report.lock();
            (report.last_success, report.failing_since) = (Some(Instant::now()), None);
            std::mem::take(&mut report.failures)
        };
        if std::mem::take(&mut self.has_warned) {
            tracing::info!(job = self.job.name, failures, "a background job works again");
        }
    }

    fn note_error(&mut self, JobError { text, severity, .. }: &JobError) {
        let job = &self.job.name;
        if *severity == Severity::Interruption {
            return tracing::debug!(job, reason = text, "a background job was interrupted");
        }
        counter!(JOB_FAILURES, "job" => job.clone()).increment(1);
        let now = Instant::now();
        let failures = {
            let mut report = self.report.lock();
            let is_alerted_elsewhere = *severity == Severity::AlertedElsewhere;
            report.last_error = Some(LastError { at: now, text: text.clone(), is_alerted_elsewhere });
            report.failing_since.get_or_insert(now);
            report.failures += 1;
            report.failures
        };
        if self.last_warning.is_none_or(|at| now - at >= WARNING_INTERVAL) {
            (self.last_warning, self.has_warned) = (Some(now), true);
            tracing::warn!(job, failures, error = text, "a background job failed");
        }
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        let mut reports = self.reports.lock();
        // A successor with the same name may have started while this task was ending.
        if reports.get(&self.job.name).is_some_and(|listed| Arc::ptr_eq(listed, &self.report)) {
            reports.remove(&self.job.name);
        }
    }
}
