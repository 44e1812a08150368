//! Everything that a call can fail with.

use std::time::Duration;

use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_storage::StorageError;
use coffer_storage::raft::TypeConfig;
use openraft::RaftMetrics;
use openraft::errors::ForwardToLeader;

use crate::condition::NotServing;
use crate::help::{hint, of_storage};
use crate::refusal::Refusal;

/// Where to go instead.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderHint {
    /// The leader's id, if known.
    pub id: Option<u64>,
    /// Its `host:port`, if known.
    pub address: Option<String>,
}

impl From<ForwardToLeader<TypeConfig>> for LeaderHint {
    fn from(forward: ForwardToLeader<TypeConfig>) -> Self {
        Self { id: forward.leader_id, address: forward.leader_node.map(|node| node.addr) }
    }
}

impl From<&RaftMetrics<TypeConfig>> for LeaderHint {
    fn from(metrics: &RaftMetrics<TypeConfig>) -> Self {
        let address = metrics
            .current_leader
            .and_then(|id| metrics.membership_config.membership().get_node(&id))
            .map(|node| node.addr.clone());
        Self { id: metrics.current_leader, address }
    }
}

/// Why a write may or may not take effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Uncertainty {
    /// The deadline came while it was under way.
    Deadline,
    /// Leadership changed, or this member stops, while it was under way.
    Interrupted(LeaderHint),
}

/// What a call fails with.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ServiceError {
    /// The member has no data to answer from.
    #[error(transparent)]
    NotServing(#[from] NotServing),
    /// Another member leads, or none does just now. Nothing was done.
    #[error("this member is not the leader{}", leader_text(.0))]
    NotLeader(LeaderHint),
    /// A queue is full. Nothing was done.
    #[error("this member is overloaded: too many {queue}; retry later")]
    Overloaded {
        /// Which queue.
        queue: &'static str,
        /// When to try again.
        retry_after: Duration,
    },
    /// A write may or may not take effect.
    #[error(
        "{}; the outcome of the write is unknown: retry it with the same retry token, or read the data",
        uncertainty_text(.0)
    )]
    OutcomeUnknown(Uncertainty),
    /// A read could not be shown to be fresh.
    #[error("can't confirm the read: {0}")]
    ReadNotConfirmed(&'static str),
    /// The time for a read or a wait is over.
    #[error("timed out before {0}")]
    Deadline(&'static str),
    /// The request is invalid or can't be executed.
    #[error("{0}")]
    Refused(Refusal),
    /// The call's transaction is not open, or the call has aborted it: an error of the whole call, not of a statement.
    #[error("{0}")]
    Transaction(Refusal),
    /// The retry token is older than the session's last write.
    #[error(
        "the retry token is older than the session's last write: the result of that write is no longer \
         available"
    )]
    StaleRetryToken,
    /// The database in which the write took effect, in whole or in part, was dropped since.
    #[error(
        "the write took effect, at least partly, in a database that has since been dropped; it is not \
         repeated"
    )]
    DatabaseDropped,
    /// The caller means another replica set. Nothing was done.
    #[error(
        "the call is meant for another replica set than this member's, {0}: this address previously \
         belonged to a member of that one"
    )]
    OtherCluster(String),
    /// A change of the membership, or of the leader, is not possible now.
    #[error("{0}")]
    Membership(String),
    /// The login failed, or the connection needs TLS. Nothing was done.
    #[error("{0}")]
    Unauthenticated(&'static str),
    /// The caller has no login or no role that allows this. Nothing was done.
    #[error("{0}")]
    Unauthorized(String),
    /// A fault of this member. Its log says which.
    #[error("internal error of this member: see its log")]
    Internal,
}

impl ServiceError {
    /// An internal error: details are logged, not returned.
    pub fn internal(what: &'static str, error: &dyn std::error::Error) -> Self {
        tracing::error!(what, error = %error, "a call failed because of an internal error");
        Self::Internal
    }

    /// This error for a call that has had an effect: none that tells a client that it may simply repeat the call.
    #[must_use]
    pub fn after_effect(self) -> Self {
        match self {
            Self::NotLeader(hint) => Self::OutcomeUnknown(Uncertainty::Interrupted(hint)),
            Self::NotServing(_) | Self::ReadNotConfirmed(_) => {
                Self::OutcomeUnknown(Uncertainty::Interrupted(LeaderHint::default()))
            }
            Self::Deadline(_) => Self::OutcomeUnknown(Uncertainty::Deadline),
            Self::Overloaded { queue, .. } => {
                let message =
                    format!("the write took effect, at least partly, before there were too many {queue}");
                Refusal::new(ErrorCode::OperationFailed, message).into()
            }
            other => other,
        }
    }

    /// As [`ServiceError::from_storage`], where a refusal ends a transaction.
    pub fn in_transaction(what: &'static str, error: &StorageError) -> Self {
        match Self::from_storage(what, error) {
            Self::Refused(refusal) => Self::Transaction(refusal),
            error => error,
        }
    }

    /// A result of storage: the caller's fault, or this member's.
    pub fn from_storage(what: &'static str, error: &StorageError) -> Self {
        if let StorageError::DatabaseNotFound(_) = error {
            return Refusal::namespace_not_found("the database does not exist or was dropped").into();
        }
        if let StorageError::Cancelled = error {
            return Self::Deadline("the caller cancelled the read");
        }
        match error.document_error() {
            Some(refusal) => Self::Refused(refusal.clone().into()),
            None => {
                let help = hint(of_storage(error));
                tracing::error!(what, %error, help, "a call failed because of an internal error");
                Self::Internal
            }
        }
    }
}

impl From<Refusal> for ServiceError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<DocumentError> for ServiceError {
    fn from(error: DocumentError) -> Self {
        Self::Refused(error.into())
    }
}

fn leader_text(hint: &LeaderHint) -> String {
    match hint {
        LeaderHint { id: Some(id), address: Some(address) } => format!("; member {id} at {address} is"),
        LeaderHint { id: Some(id), address: None } => format!("; member {id} is"),
        LeaderHint { id: None, .. } => ", and there is currently no known leader".to_owned(),
    }
}

fn uncertainty_text(uncertainty: &Uncertainty) -> &'static str {
    match uncertainty {
        Uncertainty::Deadline => "the write timed out",
        Uncertainty::Interrupted(_) => "the leader changed or the member stopped during the write",
    }
}

/// A write may have taken effect, or still can; `hint` names who leads now.
#[must_use]
pub fn interrupted(hint: LeaderHint) -> ServiceError {
    ServiceError::OutcomeUnknown(Uncertainty::Interrupted(hint))
}
