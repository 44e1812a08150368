//! What the runner knows about one job, and when that calls for an alert.

use std::time::Duration;

use tokio::time::Instant;

use super::{Job, Kind};

/// The fewest consecutive failures that raise an alert.
const ALERT_FAILURES: u64 = 3;

/// What the runner knows about one job.
#[derive(Clone, Debug)]
pub struct Report {
    /// The job's name.
    pub name: String,
    /// The part of the member's life in which the job runs.
    pub kind: Kind,
    /// When the running step began; `None` between steps.
    pub running_since: Option<Instant>,
    /// When a step last succeeded.
    pub last_success: Option<Instant>,
    /// The last failure, which stays after a later success.
    pub last_error: Option<LastError>,
    /// When the first step failed after the last success.
    pub failing_since: Option<Instant>,
    /// The number of steps that have failed since the last success.
    pub failures: u64,
    pub(super) is_finished: bool,
    stuck_after: Duration,
    alert_after: Duration,
}

/// The last failure of a job.
#[derive(Clone, Debug)]
pub struct LastError {
    /// When the step failed.
    pub at: Instant,
    /// Why the step failed.
    pub text: String,
    pub(super) is_alerted_elsewhere: bool,
}

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The job waits for its next step.
    Waiting,
    /// A step is running.
    Running,
    /// No step has succeeded since the last failure.
    Failing,
    /// The running step has exceeded the job's time limit.
    Stuck,
    /// The job's work is complete.
    Finished,
}

impl State {
    /// All states.
    pub const ALL: [Self; 5] = [Self::Waiting, Self::Running, Self::Failing, Self::Stuck, Self::Finished];

    /// The state's name in the status.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Failing => "failing",
            Self::Stuck => "stuck",
            Self::Finished => "finished",
        }
    }
}

impl Report {
    pub(super) fn new(job: &Job, kind: Kind) -> Self {
        Self {
            name: job.name.clone(),
            kind,
            running_since: None,
            last_success: None,
            last_error: None,
            failing_since: None,
            failures: 0,
            is_finished: false,
            stuck_after: job.stuck_after,
            alert_after: job.alert_after,
        }
    }

    /// The job's state now.
    pub fn state(&self) -> State {
        match self.running_since {
            Some(since) if since.elapsed() > self.stuck_after => State::Stuck,
            _ if self.failing_since.is_some() => State::Failing,
            Some(_) => State::Running,
            None if self.is_finished => State::Finished,
            None => State::Waiting,
        }
    }

    /// For how long the job has been failing, and the last error's text; `None` unless the job is failing.
    pub fn failure(&self) -> Option<(Duration, &str)> {
        Some((self.failing_since?.elapsed(), &self.last_error.as_ref()?.text))
    }

    /// The text of the alert `job_failing`; `None` if the job needs no such alert.
    pub fn alert(&self) -> Option<String> {
        let name = &self.name;
        if self.state() == State::Stuck {
            let limit = humantime::format_duration(self.stuck_after);
            return Some(format!(
                "a step of the background job {name} has been running for more than {limit}"
            ));
        }
        let error = self.last_error.as_ref().filter(|error| !error.is_alerted_elsewhere)?;
        let is_lasting = self.failing_since?.elapsed() >= self.alert_after && self.failures >= ALERT_FAILURES;
        is_lasting.then(|| format!("the background job {name} keeps failing: {}", error.text))
    }
}
