//! Errors of storage.

use std::io;

use coffer_document::DocumentError;
use coffer_keyring::DatabaseId;

use crate::{
    encrypted_fs::{EncryptedFsError, redact},
    raft_types::wire::WireError,
};

/// How the message of RocksDB's status `PathNotFound` begins. RocksDB's C interface reports a status only by its message.
const PATH_NOT_FOUND: &str = "IO error: No such file or directory";

/// An error of the storage layer.
///
/// [`StorageError::document_error`] is `Some` exactly if the request is refused. No variant contains a key, a value or
/// a name of a document, collection or database.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The request is wrong.
    #[error(transparent)]
    Document(#[from] DocumentError),
    /// The database does not exist on this member.
    #[error("the database does not exist, or was dropped during the read")]
    DatabaseNotFound(DatabaseId),
    /// This member can't open the database now, because it is damaged or its tenant is locked. Unlike [`StorageError::Document`], it is never
    /// the stored result of a command.
    #[error(transparent)]
    Locked(DocumentError),
    /// The write would use up the reserve of a disk. Like [`StorageError::Locked`], it is never the stored result of a command.
    #[error(transparent)]
    DiskFull(DocumentError),
    /// The caller has gone.
    #[error("the call was cancelled")]
    Cancelled,
    /// A bug, which has changed nothing: see [`contain_panic`](crate::contain_panic).
    #[error("the evaluation of a write panicked")]
    Panicked,
    /// The instance is being closed.
    #[error("the store is closing")]
    Closed,
    /// RocksDB failed, or the encrypted files below it.
    #[error("{instance}: {}", public_message(source.as_ref()))]
    Engine {
        /// Directory of the instance, relative to the data directory.
        instance: String,
        /// The message of RocksDB, which contains the file's name.
        source: rocksdb::Error,
    },
    /// The encrypted file system failed.
    #[error(transparent)]
    EncryptedFs(#[from] EncryptedFsError),
    /// Another file operation failed.
    #[error("{what}: {source}")]
    Io {
        /// The failed operation, with its path.
        what: String,
        /// Why it failed.
        source: io::Error,
    },
    /// The keystore could not be replaced.
    #[error("keystore: {0}")]
    Keystore(#[from] coffer_keyring::KeystoreError),
    /// A record that cannot be read.
    #[error("{instance}: {source}")]
    Record {
        /// Directory of the instance.
        instance: String,
        /// What is wrong with it.
        source: WireError,
    },
    /// The data on disk is inconsistent: a part of it is missing or outdated.
    #[error(
        "{what}. This member's data was rolled back: parts of it are missing or outdated. Do not start it \
         again: replace the member by one with a new id and an empty directory (`coffer member replace`)"
    )]
    RolledBack {
        /// The inconsistent part, and the evidence.
        what: String,
    },
    /// The files of a database are damaged in a backup or in a peer's copy.
    #[error("the copy of a database is damaged: {0}")]
    DamagedImage(String),
    /// A file of a database is missing, or was cut short.
    #[error("{} {what}", path.display())]
    DamagedFile {
        /// The file.
        path: std::path::PathBuf,
        /// What is wrong with the file, such as "is missing".
        what: &'static str,
    },
    /// Refused for now.
    #[error("{0}: retry later")]
    Busy(&'static str),
    /// A snapshot that can't be installed.
    #[error("snapshot refused: {0}")]
    Snapshot(String),
    /// A command of a later feature version.
    #[error(
        "this data is of a later release (feature version {needed}; this cofferd knows {known}): use a newer cofferd"
    )]
    Feature {
        /// What the command needs.
        needed: u32,
        /// What this program knows.
        known: u32,
    },
}

impl From<coffer_memory::Shortage> for StorageError {
    fn from(shortage: coffer_memory::Shortage) -> Self {
        Self::Document(shortage.into())
    }
}

impl StorageError {
    /// The error in the caller's request, if it is one.
    pub fn document_error(&self) -> Option<&DocumentError> {
        match self {
            Self::Document(error) | Self::Locked(error) | Self::DiskFull(error) => Some(error),
            _ => None,
        }
    }

    /// Whether a file has other bytes than those that were written to it, or a file that RocksDB needs is missing.
    pub fn is_corruption(&self) -> bool {
        match self {
            Self::Engine { source, .. } => {
                matches!(source.kind(), rocksdb::ErrorKind::Corruption | rocksdb::ErrorKind::NotFound)
                    || source.as_ref().starts_with(PATH_NOT_FOUND)
            }
            Self::EncryptedFs(error) => error.is_corruption(),
            Self::DamagedImage(_) | Self::DamagedFile { .. } => true,
            _ => false,
        }
    }

    /// Whether the disk has answered a read of an encrypted file with `EIO`, as it does for a bad sector.
    pub(crate) fn is_bad_sector(&self) -> bool {
        matches!(self, Self::EncryptedFs(EncryptedFsError::Io { op: "read", source, .. })
            if source.raw_os_error() == Some(rustix::io::Errno::IO.raw_os_error()))
    }

    /// The copy of `instance` was read back, and is not what was written.
    pub(crate) fn copy_differs(instance: &str) -> Self {
        let why = "the copy differs from the original: the disk or the memory is failing";
        Self::io(format!("copy {instance}"), io::Error::other(why))
    }

    /// Wraps an error of an operation on a file or directory.
    pub fn io(what: impl Into<String>, source: io::Error) -> Self {
        Self::Io { what: what.into(), source }
    }
}

/// RocksDB's message without possible keys. After a failed write to a file, all later users get only a generic error,
/// so it refers to the cause.
fn public_message(message: &str) -> String {
    let message = redact(message);
    if message.contains("Seen error. Skip writing buffer") {
        return format!(
            "{} (an earlier write or sync failed: RocksDB's line next to this one in the log has the file \
             and the cause)",
            message.trim_end_matches('.')
        );
    }
    message
}

impl From<StorageError> for io::Error {
    fn from(error: StorageError) -> Self {
        match error {
            StorageError::Io { source, .. } if source.raw_os_error().is_some() => source,
            other => io::Error::other(other.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_failed_before_is_told_with_where_the_cause_is() {
        let text = public_message("IO error: Seen error. Skip writing buffer.");
        assert!(text.starts_with("IO error: Seen error. Skip writing buffer (an earlier write"), "{text}");
        assert_eq!(public_message("Corruption: bad block"), "Corruption: bad block");
    }
}
