//! The error type of all calls that a member serves. For a write, it distinguishes failures after which nothing was
//! done from those whose outcome is unknown.

use std::time::Duration;

use coffer_document::DocumentError;
use coffer_document::ErrorCode;
use coffer_proto::help::HelpCode;
use coffer_storage::StorageError;
use coffer_storage::raft::TypeConfig;
use openraft::RaftMetrics;
use openraft::errors::ForwardToLeader;

use crate::condition::{MemberState, NotServing};
use crate::help::{hint, of_storage};
use crate::refusal::Refusal;

/// The leader as far as this member knows, so that a client can send its call there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaderHint {
    /// The leader's id, if known.
    pub id: Option<u64>,
    /// The leader's `host:port`, if known.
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

/// Why the outcome of a write is unknown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Uncertainty {
    /// The deadline passed while the write was in progress.
    Deadline,
    /// The leader changed, or this member began to stop, while the write was in progress.
    Interrupted(LeaderHint),
    /// The client's gRPC library has sent the call again, and nothing shows whether an earlier attempt took effect.
    RetriedWithoutToken,
}

/// The error of a call to a member. The gRPC and MongoDB front ends convert it into their own codes.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ServiceError {
    /// The member is not in the state Serving, so it can't access its data.
    #[error(transparent)]
    NotServing(#[from] NotServing),
    /// Another member is the leader, or there is currently no leader. Nothing was done.
    #[error("this member is not the leader{}", leader_text(.0))]
    NotLeader(LeaderHint),
    /// A queue is full. Nothing was done.
    #[error("this member is overloaded: too many {queue}; retry later")]
    Overloaded {
        /// The name of the full queue, such as `writes`.
        queue: &'static str,
        /// How long the client should wait before it retries.
        retry_after: Duration,
    },
    /// A write may have taken effect, or may still do so. Retrying it is safe only with the same retry token.
    #[error("{}", uncertainty_text(.0))]
    OutcomeUnknown(Uncertainty),
    /// The member could not confirm that a read would see all acknowledged writes. The text says why.
    #[error("can't confirm the read: {0}")]
    ReadNotConfirmed(&'static str),
    /// A read or a wait timed out. The text names the awaited event, and completes the phrase "timed out before".
    #[error("timed out before {0}")]
    Deadline(&'static str),
    /// The request is invalid or can't be executed.
    #[error("{0}")]
    Refused(Refusal),
    /// The call's transaction is not open, or the call has aborted it. Unlike `Refused`, this always fails the whole
    /// call, not a single statement.
    #[error("{0}")]
    Transaction(Refusal),
    /// The retry token is older than the session's last write.
    #[error(
        "the retry token is older than the session's last write: the result of that write is no longer \
         available"
    )]
    StaleRetryToken,
    /// The write took effect, at least partly, in a database that has since been dropped.
    #[error(
        "the write took effect, at least partly, in a database that has since been dropped; it is not \
         repeated"
    )]
    DatabaseDropped,
    /// The call is addressed to another replica set. The text identifies this member's replica set. Nothing was done.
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
    /// The caller is not logged in, or has no role that allows the call. Nothing was done.
    #[error("{0}")]
    Unauthorized(String),
    /// A fault in this member, such as a disk error or a panic. The details are only in the member's log.
    #[error("internal error of this member: see its log")]
    Internal,
}

impl ServiceError {
    /// Logs `error` with the name of the failed operation, `what`, and returns `Internal`, which hides the details from
    /// the client.
    pub fn internal(what: &'static str, error: &dyn std::error::Error) -> Self {
        tracing::error!(what, error = %error, "a call failed because of an internal error");
        Self::Internal
    }

    /// Converts this error for a call of which a part has already taken effect. Errors after which a client would
    /// simply send the call again become `OutcomeUnknown`, or a refusal in the case of `Overloaded`. Other errors are
    /// unchanged.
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

    /// Like [`ServiceError::from_storage`], for an operation whose refusal ends a transaction: returns `Transaction`
    /// instead of `Refused`.
    pub fn in_transaction(what: &'static str, error: &StorageError) -> Self {
        match Self::from_storage(what, error) {
            Self::Refused(refusal) => Self::Transaction(refusal),
            error => error,
        }
    }

    /// Converts a storage error. A missing database or an error in the request becomes `Refused`, and a cancellation
    /// becomes `Deadline`. Damage becomes `NotServing`. Anything else is this member's fault: it is logged with the name of the operation, `what`,
    /// and becomes `Internal`.
    pub fn from_storage(what: &'static str, error: &StorageError) -> Self {
        if let StorageError::DatabaseNotFound(_) = error {
            return Refusal::namespace_not_found("the database does not exist or was dropped").into();
        }
        if let StorageError::Cancelled = error {
            return Self::Deadline("the caller cancelled the read");
        }
        match error.document_error() {
            Some(refusal) => refusal.clone().into(),
            // The admin database has recorded the damage, so this member is about to hand over. Drivers retry this error on the next leader.
            None if error.is_corruption() => Self::NotServing(NotServing {
                state: MemberState::Recovering,
                reason: format!("its copy of the database is damaged [{}]", HelpCode::DatabaseDamaged),
            }),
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
        match ErrorCode::of(error.code) {
            // The database is being repaired on this member, and another member can serve it.
            Some(ErrorCode::NotPrimaryOrSecondary) => {
                Self::NotServing(NotServing { state: MemberState::Recovering, reason: error.message })
            }
            _ => Self::Refused(error.into()),
        }
    }
}

/// The end of the message of `NotLeader`, which names the leader if it is known.
fn leader_text(hint: &LeaderHint) -> String {
    match hint {
        LeaderHint { id: Some(id), address: Some(address) } => format!("; member {id} at {address} is"),
        LeaderHint { id: Some(id), address: None } => format!("; member {id} is"),
        LeaderHint { id: None, .. } => ", and there is currently no known leader".to_owned(),
    }
}

/// The message of `OutcomeUnknown`.
fn uncertainty_text(uncertainty: &Uncertainty) -> String {
    let cause = match uncertainty {
        Uncertainty::Deadline => "the write timed out",
        Uncertainty::Interrupted(_) => "the leader changed or the member stopped during the write",
        Uncertainty::RetriedWithoutToken => {
            return "this automatic retry was not executed, because an earlier attempt may have taken effect: read the \
                    data to find out, and give each write a retry token; getMore and commands without tokens are never retried"
                .to_owned();
        }
    };
    format!(
        "{cause}; the outcome of the write is unknown: retry it with the same retry token, or read the data"
    )
}

/// The `OutcomeUnknown` error for a write that a change of the leader or a shutdown has interrupted. `hint` names the
/// new leader, if known.
#[must_use]
pub fn interrupted(hint: LeaderHint) -> ServiceError {
    ServiceError::OutcomeUnknown(Uncertainty::Interrupted(hint))
}
