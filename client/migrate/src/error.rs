//! What can go wrong, and what is tried again.

use std::time::{Duration, Instant};

use coffer_document::ErrorCode;
use mongodb::error::{self as driver, ErrorKind, WriteFailure};

use crate::progress::Progress;

/// Elections, shutdowns, timeouts and overload; cursors, builds and collections that went away meanwhile. The driver
/// reports each as a failed login if it interrupts one.
const TRANSIENT: [ErrorCode; 35] = [
    ErrorCode::HostUnreachable,
    ErrorCode::HostNotFound,
    ErrorCode::AuthenticationFailed,
    ErrorCode::LockTimeout,
    ErrorCode::NamespaceNotFound,
    ErrorCode::CursorNotFound,
    ErrorCode::MaxTimeMSExpired,
    ErrorCode::WriteConcernTimeout,
    ErrorCode::NetworkTimeout,
    ErrorCode::ShutdownInProgress,
    ErrorCode::WriteConflict,
    ErrorCode::ConflictingOperationInProgress,
    ErrorCode::FailedToSatisfyReadPreference,
    ErrorCode::ReadConcernMajorityNotAvailableYet,
    ErrorCode::CappedPositionLost,
    ErrorCode::QueryPlanKilled,
    ErrorCode::PrimarySteppedDown,
    ErrorCode::DatabaseDropPending,
    ErrorCode::RetryChangeStream,
    ErrorCode::CursorKilled,
    ErrorCode::SnapshotUnavailable,
    ErrorCode::NoSuchTransaction,
    ErrorCode::ExceededTimeLimit,
    ErrorCode::IndexBuildAborted,
    ErrorCode::TemporarilyUnavailable,
    ErrorCode::IngressRequestRateLimitExceeded,
    ErrorCode::SocketException,
    ErrorCode::LegacyNotPrimary,
    ErrorCode::NotWritablePrimary,
    ErrorCode::InterruptedAtShutdown,
    ErrorCode::Interrupted,
    ErrorCode::InterruptedDueToReplStateChange,
    ErrorCode::BackgroundOperationInProgressForNamespace,
    ErrorCode::NotPrimaryNoSecondaryOk,
    ErrorCode::NotPrimaryOrSecondary,
];

/// The errors with which one tenant refuses requests, while all other tenants work.
pub(crate) const TENANT_REFUSALS: [ErrorCode; 4] = [
    ErrorCode::TenantKeyRevoked,
    ErrorCode::TenantKeyUnavailable,
    ErrorCode::TenantSuspended,
    ErrorCode::TenantQuotaExceeded,
];

/// By these, a server or the driver says of any error that it can pass.
const TRANSIENT_LABELS: [&str; 6] = [
    driver::RESUMABLE_CHANGE_STREAM_ERROR,
    driver::RETRYABLE_ERROR,
    driver::RETRYABLE_WRITE_ERROR,
    driver::SYSTEM_OVERLOADED_ERROR,
    driver::TRANSIENT_TRANSACTION_ERROR,
    driver::UNKNOWN_TRANSACTION_COMMIT_RESULT,
];

/// How long a command goes on with failures, of which none is further from the last than [`HEALTHY`].
const TIMEOUT: Duration = Duration::from_secs(900);
const HEALTHY: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(500);

/// A command has failed. Messages contain no passwords, and of documents only `_id`s.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Its arguments are invalid.
    #[error("{0}")]
    Usage(String),
    /// It can't go on until somebody acts.
    #[error("{0}")]
    Refused(String),
    /// A side is not available just now.
    #[error("{0}")]
    Unavailable(String),
    /// A side has refused a command.
    #[error("{message} (code {code})")]
    Command {
        /// MongoDB's code.
        code: i32,
        /// With the side and the collection.
        message: String,
    },
    /// Another process goes on with the migration.
    #[error("another `coffer migrate` has taken over")]
    TakenOver,
}

impl Error {
    pub(crate) fn of_driver(place: &str, error: &driver::Error) -> Self {
        Self::of_kind(place, &error.kind).with_labels(|label| error.contains_label(label))
    }

    fn with_labels(self, has_label: impl Fn(&str) -> bool) -> Self {
        let is_labelled = TRANSIENT_LABELS.into_iter().any(has_label);
        if is_labelled && !self.is_transient() { Self::Unavailable(self.to_string()) } else { self }
    }

    /// The driver's own text would quote whole replies.
    fn of_kind(place: &str, kind: &ErrorKind) -> Self {
        match kind {
            ErrorKind::Write(WriteFailure::WriteConcernError(_)) => Self::without_majority(place),
            ErrorKind::Command(refusal) => Self::of_server(place, refusal.code, &refusal.message),
            ErrorKind::Authentication { message, .. } => {
                Self::of_server(place, ErrorCode::AuthenticationFailed.number(), message)
            }
            ErrorKind::ServerSelection { message, .. } => {
                let cause =
                    message.split_once("Error: Kind: ").and_then(|(_, rest)| rest.split(", labels").next());
                Self::Unavailable(format!(
                    "{place}: no primary was reached: {}",
                    cause.unwrap_or("check its hosts and replicaSet")
                ))
            }
            ErrorKind::Io(cause) if cause.kind() == std::io::ErrorKind::UnexpectedEof => {
                Self::Unavailable(format!("{place}: the connection was closed"))
            }
            kind @ (ErrorKind::Io(_)
            | ErrorKind::ConnectionPoolCleared { .. }
            | ErrorKind::DnsResolve { .. }) => Self::Unavailable(format!("{place}: {kind}")),
            kind => Self::Refused(format!("{place}: {kind}")),
        }
    }

    pub(crate) fn without_majority(place: &str) -> Self {
        Self::Unavailable(format!("{place}: a write has not reached a majority"))
    }

    pub(crate) fn of_server(place: &str, code: i32, message: &str) -> Self {
        // Commands, keys and documents are quoted in braces.
        let message = message.split('{').next().unwrap_or_default().trim_end();
        Self::Command { code, message: format!("{place}: {message}") }
    }

    pub(crate) fn has_code(&self, codes: &[ErrorCode]) -> bool {
        matches!(self, Self::Command { code, .. } if ErrorCode::is_among(*code, codes))
    }

    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Self::Unavailable(_)) || self.has_code(&TRANSIENT)
    }
}

impl From<bson::error::Error> for Error {
    fn from(_: bson::error::Error) -> Self {
        Self::Refused("a reply is malformed, or contains a document that is not valid BSON: run `validate` on the source".into())
    }
}

/// `None` for an error with one of these codes.
pub(crate) fn unless<T>(codes: &[ErrorCode], result: Result<T, Error>) -> Result<Option<T>, Error> {
    result.map(Some).or_else(|error| if error.has_code(codes) { Ok(None) } else { Err(error) })
}

impl Progress {
    /// Begins `work` again after each failure that can pass.
    pub async fn retry<T>(&self, mut work: impl AsyncFnMut() -> Result<T, Error>) -> Result<T, Error> {
        let mut failing_since = Instant::now();
        let mut last = String::new();
        loop {
            let begun = Instant::now();
            let error = match work().await {
                Err(error) if error.is_transient() => error.to_string(),
                result => return result,
            };
            if begun.elapsed() > HEALTHY {
                failing_since = Instant::now();
            } else if failing_since.elapsed() > TIMEOUT {
                return Err(Error::Unavailable(format!("{error}; repeat the command to continue")));
            }
            if error != last {
                self.report(|status| status.notices.push(format!("{error}; trying again")));
            }
            last = error;
            tokio::time::sleep(PAUSE).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_passes_by_its_code_or_its_label() {
        let passes = |code, label: &str| {
            Error::of_server("a", code, "b").with_labels(|one| one == label).is_transient()
        };
        assert!(passes(133, ""));
        assert!(passes(8, "ResumableChangeStreamError") && passes(8, "RetryableWriteError"));
        assert!(
            !passes(8, "")
                && !passes(ErrorCode::ChangeStreamHistoryLost.number(), "NonResumableChangeStreamError")
        );
    }
}
