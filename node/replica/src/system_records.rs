//! Writes the replica set's own records through Raft.

use std::time::Duration;

use coffer_proto::internal::v1::PutSystemRecord;
use coffer_storage::raft::Raft;

use crate::error::{LeaderHint, ServiceError, Uncertainty};
use crate::propose::propose_record;
use crate::refusal::Refusal;

/// The required revision of a record that is replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    /// Any revision.
    Anything,
    /// There is none yet.
    Absent,
    /// It is of this revision.
    Revision(u64),
}

/// Why a record was not written.
#[derive(Debug, thiserror::Error)]
pub enum PutError {
    /// Another member leads. Nothing was done.
    #[error("this member is not the leader")]
    NotLeader(LeaderHint),
    /// Changed concurrently: read it again.
    #[error("it was changed concurrently")]
    Conflict {
        /// The revision that it has; 0: it is not there.
        present: u64,
    },
    /// It may or may not be written: read it again.
    #[error("{0}")]
    Unknown(String),
    /// It can't be encoded.
    #[error("{0}")]
    Refused(String),
}

impl From<PutError> for ServiceError {
    fn from(error: PutError) -> Self {
        match error {
            PutError::NotLeader(hint) => Self::NotLeader(hint),
            PutError::Unknown(_) => Self::OutcomeUnknown(Uncertainty::Interrupted(LeaderHint::default())),
            PutError::Conflict { .. } | PutError::Refused(_) => Refusal::not_now(error.to_string()).into(),
        }
    }
}

/// Writes a record of `kind` (a `SystemKind` of storage); returns its new revision.
///
/// # Errors
/// It was not written, or the outcome is unknown.
pub async fn put(
    raft: &Raft,
    kind: u32,
    id: &str,
    expect: Expect,
    value: Vec<u8>,
    limit: Duration,
) -> Result<u64, PutError> {
    let record = PutSystemRecord { kind, id: id.to_owned(), value: value.into(), ..under(expect) };
    send(raft, record, limit).await
}

/// Removes a record of `kind`, if it exists.
///
/// # Errors
/// It was not removed, or the outcome is unknown.
pub async fn remove(
    raft: &Raft,
    kind: u32,
    id: &str,
    expect: Expect,
    limit: Duration,
) -> Result<u64, PutError> {
    let record = PutSystemRecord { kind, id: id.to_owned(), remove: true, ..under(expect) };
    send(raft, record, limit).await
}

fn under(expect: Expect) -> PutSystemRecord {
    PutSystemRecord {
        expected_revision: if let Expect::Revision(revision) = expect { revision } else { 0 },
        unconditional: expect == Expect::Anything,
        ..PutSystemRecord::default()
    }
}

/// Executes a write; returns the new revision.
///
/// # Errors
/// It was not executed, or the outcome is unknown.
pub async fn send(raft: &Raft, record: PutSystemRecord, limit: Duration) -> Result<u64, PutError> {
    let result = propose_record(raft, record, limit).await;
    let result = result.map_err(|error| match error {
        ServiceError::NotLeader(hint) => PutError::NotLeader(hint),
        other => PutError::Unknown(other.to_string()),
    })?;
    match result.error {
        None => Ok(result.revision),
        Some(error) if error.code_name == "RevisionConflict" => {
            Err(PutError::Conflict { present: result.revision })
        }
        Some(error) => Err(PutError::Refused(error.message)),
    }
}
