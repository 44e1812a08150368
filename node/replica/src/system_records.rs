//! Writes system records through Raft. These are the replica set's own records in the admin database, such as settings
//! and users. Each has a revision, so a write can be a compare-and-swap.

use std::time::Duration;

use coffer_proto::internal::v1::{CommandResult, PutSystemRecord};
use coffer_storage::raft::Raft;

use crate::error::{LeaderHint, ServiceError, Uncertainty};
use crate::propose::propose_record;
use crate::refusal::Refusal;

/// The condition under which a system record is written or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    /// No condition: the record may have any revision, or not exist.
    Anything,
    /// The record must not exist.
    Absent,
    /// The record must have this revision.
    Revision(u64),
}

/// Why the write or removal of a system record did not succeed.
#[derive(Debug, thiserror::Error)]
pub enum PutError {
    /// This member is not the leader. Nothing was done.
    #[error("this member is not the leader")]
    NotLeader(LeaderHint),
    /// The record doesn't have the expected revision. Nothing was done; read the record again.
    #[error("the record was changed concurrently")]
    Conflict {
        /// The record's current revision, or 0 if it doesn't exist.
        present: u64,
    },
    /// The write timed out or was interrupted, and may or may not take effect. Read the record again to find out.
    #[error("{0}")]
    Unknown(String),
    /// The change was rejected for another reason than its revision. Nothing was done.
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

/// Writes the record `id` of `kind` (the number of a `SystemKind`) if `expect` holds, and returns its new revision.
/// Waits at most `limit` until the write is applied.
///
/// # Errors
/// See [`PutError`]. Only after `Unknown` can the record have been written.
pub async fn put(
    raft: &Raft,
    kind: u32,
    id: &str,
    expect: Expect,
    value: Vec<u8>,
    limit: Duration,
) -> Result<u64, PutError> {
    let record = PutSystemRecord { kind, id: id.to_owned(), value: value.into(), ..with_condition(expect) };
    send(raft, record, limit).await
}

/// Removes the record `id` of `kind`, if it exists and `expect` holds. Waits at most `limit` until the removal is
/// applied.
///
/// # Errors
/// See [`PutError`]. Only after `Unknown` can the record have been removed.
pub async fn remove(
    raft: &Raft,
    kind: u32,
    id: &str,
    expect: Expect,
    limit: Duration,
) -> Result<u64, PutError> {
    let record = PutSystemRecord { kind, id: id.to_owned(), remove: true, ..with_condition(expect) };
    send(raft, record, limit).await
}

/// Returns an otherwise empty `PutSystemRecord` with the condition `expect`. An expected revision of 0 means that the
/// record must not exist.
pub fn with_condition(expect: Expect) -> PutSystemRecord {
    PutSystemRecord {
        expected_revision: if let Expect::Revision(revision) = expect { revision } else { 0 },
        unconditional: expect == Expect::Anything,
        ..PutSystemRecord::default()
    }
}

/// Proposes a prepared write or removal, waits at most `limit` until it is applied, and returns the new revision.
///
/// # Errors
/// See [`PutError`]. Only after `Unknown` can the change have taken effect.
pub async fn send(raft: &Raft, record: PutSystemRecord, limit: Duration) -> Result<u64, PutError> {
    revision_after(propose_record(raft, record, limit).await)
}

/// Returns the new revision from the outcome of a proposed write or removal.
pub(crate) fn revision_after(result: Result<CommandResult, ServiceError>) -> Result<u64, PutError> {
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
