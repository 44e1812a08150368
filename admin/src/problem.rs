//! Why a request fails, for the API and the console alike.

use coffer_client::{Error, ErrorKind};
use http::StatusCode;

pub type Result<T, E = Problem> = std::result::Result<T, E>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct Problem {
    pub status: StatusCode,
    /// Atlas's name for it, where Atlas has one: clients decide by it whether to retry.
    pub code: &'static str,
    /// What is wrong and what to do. It ends with the help code, if there is one.
    pub detail: String,
    /// What each member reported.
    pub findings: Vec<String>,
    /// For operators only.
    pub cause: String,
}

impl Problem {
    pub fn new(status: StatusCode, code: &'static str, detail: impl Into<String>) -> Self {
        Self { status, code, detail: detail.into(), findings: Vec::new(), cause: String::new() }
    }

    pub fn bad(code: &'static str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, code, detail)
    }

    pub fn invalid(detail: impl ToString) -> Self {
        Self::bad("INVALID_ATTRIBUTE", detail.to_string())
    }

    pub fn missing(attribute: &str) -> Self {
        Self::bad("MISSING_ATTRIBUTE", format!("Specify {attribute}."))
    }

    pub fn unauthorized(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "USER_UNAUTHORIZED", detail)
    }

    pub fn unsupported(detail: &str) -> Self {
        Self::new(StatusCode::FORBIDDEN, "FEATURE_UNSUPPORTED", detail)
    }

    pub fn not_found(code: &'static str, what: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, code, format!("This {what} does not exist."))
    }

    pub fn conflict(code: &'static str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, code, detail)
    }

    pub fn changed_meanwhile() -> Self {
        let detail =
            "Somebody else is changing these settings, or just did. Check them and try again. (CK0044)";
        Self::conflict("CONCURRENT_MODIFICATION", detail)
    }

    pub fn denial_pending() -> Self {
        let detail = "Members were denied the current key. Restore their access first. (CK0034)";
        Self::bad("ENCRYPTION_AT_REST_SETTINGS_INVALID", detail)
    }

    pub fn unavailable(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "SERVICE_UNAVAILABLE", detail)
    }

    /// Logs `cause`, which the caller doesn't see.
    pub fn internal(cause: impl std::fmt::Display) -> Self {
        tracing::error!(%cause, "a request failed");
        Self::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "UNEXPECTED_ERROR",
            "Internal error: see the log of coffer-admin.",
        )
    }
}

/// Refuses `count` of `what` if that is above `limit`.
pub fn within(count: usize, limit: usize, what: &str) -> Result<()> {
    if count > limit {
        return Err(Problem::bad(
            "LIMIT_EXCEEDED",
            format!("The limit is {limit} {what}. Remove some first."),
        ));
    }
    Ok(())
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        match (error.kind(), error.code()) {
            // MongoDB's Unauthorized and AuthenticationFailed.
            (_, Some(13 | 18)) => {
                Self::conflict("CLUSTER_ACCESS_DENIED", format!("The cluster refuses coffer-admin: {error}"))
            }
            (ErrorKind::Refused, _) => {
                Self::conflict("CLUSTER_REFUSED", format!("The cluster refused: {error}"))
            }
            (ErrorKind::Usage, _) => Self::invalid(error),
            _ => Self::unavailable(format!("The cluster is unavailable: {error}")),
        }
    }
}
