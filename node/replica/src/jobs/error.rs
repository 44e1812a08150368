//! Why a step of a job has not succeeded.

use std::fmt::Display;

use coffer_document::ErrorCode;
use coffer_storage::StorageError;
use tokio::task::JoinError;

use super::{Next, Step};
use crate::system_records::PutError;
use crate::{HandOverError, NotServing, ServiceError, Uncertainty};

/// The failure that the alert `disk_reserve` reports too.
const DISK_RESERVE: &str = "a disk has only its reserve left";

/// Why a step of a job has not succeeded.
#[derive(Clone, Debug)]
pub struct JobError {
    pub(super) text: String,
    pub(super) severity: Severity,
    /// When the next step is due; `None`: after the job's backoff.
    pub(super) next: Option<Next>,
}

/// How the runner reports a [`JobError`], from the mildest to the most severe way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    /// Neither a success nor a failure. The step is retried, and the job's report doesn't change.
    Interruption,
    /// A failure that is logged and reported, but raises no `job_failing`.
    AlertedElsewhere,
    /// A failure that raises `job_failing` if it lasts.
    Failure,
}

impl JobError {
    /// A failure. `text` is logged, so it must not contain names of databases or other data of clients.
    pub fn new(text: impl Display) -> Self {
        Self { text: text.to_string(), severity: Severity::Failure, next: None }
    }

    /// An end of the step that is nobody's fault, such as a lost leadership, a concurrent change of a record, or a shutdown.
    pub fn interruption(text: impl Display) -> Self {
        Self { severity: Severity::Interruption, ..Self::new(text) }
    }

    /// Puts `what` before the error's text.
    #[must_use]
    pub fn context(self, what: impl Display) -> Self {
        Self { text: format!("{what}: {}", self.text), ..self }
    }

    /// Marks a failure for whose cause a more specific alert exists, so that `job_failing` doesn't repeat that alert.
    #[must_use]
    pub fn alerted_elsewhere(self) -> Self {
        Self { severity: self.severity.min(Severity::AlertedElsewhere), ..self }
    }

    /// Runs the next step at `next` instead of after the backoff, because the job has other work that must not wait.
    #[must_use]
    pub fn then(self, next: Next) -> Self {
        Self { next: Some(next), ..self }
    }
}

impl From<ServiceError> for JobError {
    fn from(error: ServiceError) -> Self {
        match &error {
            ServiceError::NotServing(_)
            | ServiceError::NotLeader(_)
            | ServiceError::ReadNotConfirmed(_)
            | ServiceError::DatabaseDropped
            | ServiceError::OutcomeUnknown(Uncertainty::Interrupted(_)) => Self::interruption(error),
            ServiceError::Refused(refusal) | ServiceError::Transaction(refusal) => {
                match ErrorCode::of(refusal.code) {
                    // Coffer's own refusals have this code. The messages of other codes can quote a client's data.
                    Some(ErrorCode::IllegalOperation) => Self::new(error),
                    // Locked tenants and damaged databases are left out of background work, and have their own alerts.
                    Some(
                        ErrorCode::TenantKeyRevoked
                        | ErrorCode::TenantKeyUnavailable
                        | ErrorCode::DatabaseDamaged,
                    ) => Self::interruption(&refusal.code_name),
                    Some(ErrorCode::OutOfDiskSpace) => Self::new(DISK_RESERVE).alerted_elsewhere(),
                    _ => Self::new(format_args!("refused with {}", refusal.code_name)),
                }
            }
            _ => Self::new(error),
        }
    }
}

impl From<StorageError> for JobError {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Closed | StorageError::DatabaseNotFound(_) => Self::interruption(error),
            StorageError::Locked(_) => Self::interruption("a database is locked or damaged"),
            StorageError::DiskFull(_) => Self::new(DISK_RESERVE).alerted_elsewhere(),
            StorageError::Document(error) => ServiceError::Refused(error.into()).into(),
            _ => Self::new(error),
        }
    }
}

impl From<PutError> for JobError {
    fn from(error: PutError) -> Self {
        match error {
            PutError::NotLeader(_) | PutError::Conflict { .. } => Self::interruption(error),
            PutError::Unknown(_) | PutError::Refused(_) => Self::new(error),
        }
    }
}

impl From<HandOverError> for JobError {
    fn from(error: HandOverError) -> Self {
        match error {
            HandOverError::NotLeader(_) | HandOverError::AllStopping | HandOverError::Stopped => {
                Self::interruption(error)
            }
            _ => Self::new(error).context("can't transfer leadership"),
        }
    }
}

impl From<NotServing> for JobError {
    fn from(error: NotServing) -> Self {
        Self::interruption(error)
    }
}

/// A panic ends the process, so a task fails only when the runtime shuts down.
impl From<JoinError> for JobError {
    fn from(error: JoinError) -> Self {
        Self::interruption(error)
    }
}

/// Collects the errors of a step whose parts are independent, so that one failing part doesn't hold up the other parts.
#[derive(Debug, Default)]
pub struct Failures(Option<JobError>);

impl Failures {
    /// Returns the value of a successful part. Of the errors, keeps the first among the most severe.
    pub fn note<T>(&mut self, part: Result<T, impl Into<JobError>>) -> Option<T> {
        let keep = |error: JobError| {
            if self.0.as_ref().is_none_or(|kept| kept.severity < error.severity) {
                self.0 = Some(error);
            }
        };
        part.map_err(Into::into).map_err(keep).ok()
    }

    /// Like [`Failures::note`], for a part that concerns the tenant `name`.
    pub fn note_tenant<T>(&mut self, name: &str, part: Result<T, impl Into<JobError>>) -> Option<T> {
        self.note(part.map_err(|error| error.into().context(format_args!("tenant {name}"))))
    }

    /// The outcome of the step. The next step is due at `next`, whether or not a part has failed.
    ///
    /// # Errors
    /// The error that was kept.
    pub fn then(self, next: Next) -> Step {
        self.0.map_or(Ok(next), |error| Err(error.then(next)))
    }
}
