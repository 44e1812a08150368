//! The errors of backups, restores and restore tests.

use coffer_archive::ArchiveError;
use coffer_replica::jobs::JobError;
use coffer_replica::{Refusal, ServiceError};
use coffer_storage::StorageError;

/// Why work on backups has failed. Only [`BackupError::Service`] can contain text that a client has sent, so the other variants
/// are safe to log.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The store or KMS has failed, or an object in the store is missing or damaged.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// A database on this machine has failed: a live one, or one that is being restored.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The request is refused, or the replica set can't serve it, for example because this member doesn't lead.
    #[error(transparent)]
    Service(#[from] ServiceError),
    /// The data that a backup restores differs from what was expected.
    #[error("{0}")]
    Differs(String),
}

impl BackupError {
    /// Whether the store is busy or unreachable, so that the same work may succeed later.
    pub(crate) fn is_outage(&self) -> bool {
        matches!(self, Self::Archive(error) if error.is_outage())
    }

    /// Whether the store has lost, changed or archived an object, so that a retry can't help and a new chain is needed.
    pub(crate) fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Archive(ArchiveError::Damaged { .. } | ArchiveError::Archived(_))
                | Self::Storage(StorageError::DamagedImage(_))
                | Self::Differs(_)
        )
    }
}

impl From<BackupError> for ServiceError {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Service(error) => error,
            BackupError::Storage(StorageError::DamagedImage(_)) => refuse(error.to_string()),
            BackupError::Storage(error) => Self::from_storage("work on backups", &error),
            BackupError::Archive(_) | BackupError::Differs(_) => refuse(error.to_string()),
        }
    }
}

impl From<BackupError> for JobError {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Service(error) => error.into(),
            BackupError::Storage(error) => error.into(),
            BackupError::Archive(ArchiveError::Cancelled) => Self::interruption(error),
            // The alerts about the customer key, `backup_delayed` and `backup_damaged` report these causes.
            BackupError::Archive(ArchiveError::Kms { .. } | ArchiveError::Store { .. }) => {
                Self::new(error).alerted_elsewhere()
            }
            _ if error.is_outage() || error.is_damage() => Self::new(error).alerted_elsewhere(),
            BackupError::Archive(_) | BackupError::Differs(_) => Self::new(error),
        }
    }
}

pub(crate) type Result<T, E = BackupError> = std::result::Result<T, E>;

/// Creates the error for a valid request that can't be carried out in the present state.
pub(crate) fn refuse<E: From<ServiceError>>(message: impl Into<String>) -> E {
    ServiceError::from(Refusal::not_now(message)).into()
}

/// Runs `work` on a thread for blocking work. The work continues if the returned future is dropped.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|_| ArchiveError::Cancelled)?
}
