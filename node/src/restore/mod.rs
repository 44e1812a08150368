//! `cofferd restore`, `cofferd recover` and `cofferd backup`: what can be done with a store or a data directory when no member runs.

mod inspect;
mod keys;
mod later;
mod source;
mod survivor;
mod tenants;
mod waiting;
mod whole_set;

use std::io::{self, Write};

use coffer_archive::ArchiveError;
use coffer_backup::BackupError;
use coffer_replica::help::hint;
use coffer_storage::StorageError;

use crate::args::{BackupCommand, RecoverArgs, RestoreArgs};
use crate::boot::BootError;
use crate::config::ConfigError;
use crate::exit::Exit;
use crate::process;

/// Why one of these commands fails.
#[derive(Debug, thiserror::Error)]
enum RestoreError {
    #[error("{0}")]
    Usage(String),
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error(transparent)]
    Boot(#[from] BootError),
    #[error(transparent)]
    Backup(BackupError),
    #[error("the customer key has not unsealed the data directory: {reason}")]
    Sealed { reason: String, is_denied: bool },
    #[error("can't write the output: {0}")]
    Output(#[from] io::Error),
}

impl From<BackupError> for RestoreError {
    fn from(error: BackupError) -> Self {
        match &error {
            BackupError::Archive(ArchiveError::Unaccepted(None)) => Self::Usage(format!(
                "{error}, so anybody who can write to the store could have made it: if you trust it, add --accept-unencrypted"
            )),
            BackupError::Archive(ArchiveError::Unaccepted(Some(cmk))) => {
                Self::Usage(format!("{error}: if that key is yours, add --cmk {cmk}"))
            }
            _ => Self::Backup(error),
        }
    }
}

impl From<ArchiveError> for RestoreError {
    fn from(error: ArchiveError) -> Self {
        BackupError::from(error).into()
    }
}

impl From<StorageError> for RestoreError {
    fn from(error: StorageError) -> Self {
        Self::Backup(error.into())
    }
}

impl RestoreError {
    fn exit(&self) -> Exit {
        use coffer_keyring::kms::KmsErrorClass::Denied;
        match self {
            Self::Usage(_)
            | Self::Config(_)
            | Self::Backup(BackupError::Archive(ArchiveError::Refused(_))) => Exit::Config,
            Self::Boot(error) => error.exit(),
            Self::Sealed { is_denied: true, .. } => Exit::Revoked,
            Self::Sealed { is_denied: false, .. } => Exit::Backup,
            Self::Backup(BackupError::Archive(ArchiveError::Kms { source, .. }))
                if source.class == Denied =>
            {
                Exit::Revoked
            }
            Self::Backup(BackupError::Archive(_) | BackupError::Differs(_)) => Exit::Backup,
            Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => Exit::Stopped,
            Self::Backup(BackupError::Storage(_) | BackupError::Service(_)) | Self::Output(_) => {
                Exit::Storage
            }
        }
    }
}

/// Runs `cofferd restore`.
pub(crate) fn restore(args: &RestoreArgs) -> Exit {
    run(|| whole_set::restore(args))
}

/// Runs `cofferd recover`.
pub(crate) fn recover(args: &RecoverArgs) -> Exit {
    run(|| survivor::recover(args))
}

/// Runs `cofferd backup`.
pub(crate) fn backup(command: &BackupCommand) -> Exit {
    run(|| inspect::run(command))
}

fn run(command: impl FnOnce() -> Result<(), RestoreError>) -> Exit {
    process::set_limits();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let Ok(runtime) = runtime else { return Exit::Internal };
    let _entered = runtime.enter();
    let Err(error) = command() else { return Exit::Stopped };
    let exit = error.exit();
    if exit != Exit::Stopped {
        let help = match &error {
            RestoreError::Backup(
                BackupError::Archive(ArchiveError::Damaged { .. }) | BackupError::Differs(_),
            ) => {
                format!("\n({})", hint(exit.help_code()))
            }
            _ => String::new(),
        };
        // If this fails, the error can't be reported.
        let _ = writeln!(io::stderr(), "cofferd: {error}{help}");
    }
    exit
}
