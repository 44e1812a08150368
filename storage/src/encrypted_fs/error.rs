//! Errors of the encrypted file system.
//!
//! Invariant: errors contain the file's path, which consists of internal ids, and the offset if known. They never
//! contain plaintext or ciphertext.

use std::io;
use std::path::{Path, PathBuf};

/// An error below RocksDB.
#[derive(Debug, thiserror::Error)]
pub enum EncryptedFsError {
    /// An operation of the operating system (or a simulated disk) failed.
    #[error("{}: {op} failed: {source}", path.display())]
    Io {
        /// The operation: `open`, `write`, `sync`…
        op: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The header's checksum is valid, but it was not created with this version's key: it has the key of another
    /// database or member, or is forged.
    #[error(
        "{}: not encrypted under key version {version}: wrong key, or a forged header; was the file or the \
         keystore replaced by that of another database or member?",
        path.display()
    )]
    WrongKey {
        /// The file.
        path: PathBuf,
        /// The key version in the header.
        version: u32,
    },
    /// The key version in the header doesn't exist in the key source.
    #[error(
        "{}: encrypted under key version {version}, which is not in the keystore; is this an old keystore, \
         or was the version retired too early?",
        path.display()
    )]
    UnknownKeyVersion {
        /// The file.
        path: PathBuf,
        /// The key version in the header.
        version: u32,
    },
    /// The key source has no current key, so nothing can be encrypted.
    #[error("{}: no current key to encrypt a new file", path.display())]
    NoCurrentKey {
        /// The file to create.
        path: PathBuf,
    },
    /// The file does not start with the magic number.
    #[error(
        "{}: not an encrypted file; was it written with encryption off, or overwritten?",
        path.display()
    )]
    NotSealed {
        /// The file.
        path: PathBuf,
    },
    /// Encryption is off, but the file is encrypted.
    #[error("{}: encrypted, but encryption is off; turn encryption on to open it", path.display())]
    SealedButPlain {
        /// The file.
        path: PathBuf,
    },
    /// The file was written by a newer version.
    #[error(
        "{}: format version {version} is newer than this version of cofferd supports; upgrade cofferd",
        path.display()
    )]
    UnknownFormat {
        /// The file.
        path: PathBuf,
        /// Its format version.
        version: u8,
    },
    /// Durable bytes have changed: bit rot or tampering.
    #[error("{}: corrupted at byte {offset}: {what}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Physical offset in bytes of the corrupted header, chunk or frame.
        offset: u64,
        /// What did not hold.
        what: &'static str,
    },
    /// An earlier write or sync of this open file failed, so its content on disk is unknown, and it rejects further
    /// writes. Reopening the instance recovers.
    #[error("{}: not writable since an earlier {op} failed: {source}", path.display())]
    Poisoned {
        /// The file.
        path: PathBuf,
        /// The operation that failed first.
        op: &'static str,
        /// Why it did.
        source: io::Error,
    },
    /// The file has reached a limit of its format.
    #[error("{}: {what}", path.display())]
    Limit {
        /// The file.
        path: PathBuf,
        /// Which limit.
        what: &'static str,
    },
    /// An operation that encrypted files don't support.
    #[error("{}: not supported by the encrypting file system: {what}", path.display())]
    Unsupported {
        /// The file.
        path: PathBuf,
        /// The requested operation.
        what: &'static str,
    },
    /// Another process, or another instance in this one, has locked the directory.
    #[error("{}: locked by another process or instance", path.display())]
    Locked {
        /// The lock file.
        path: PathBuf,
    },
    /// RocksDB's C++ structures don't have the layout that the adapter was compiled for.
    #[error("RocksDB's environment has an unexpected layout: was it built from different sources?")]
    Layout,
}

/// The result type of this module.
pub type Result<T> = std::result::Result<T, EncryptedFsError>;

impl EncryptedFsError {
    /// Wraps an error of the operating system.
    pub(super) fn io(op: &'static str, path: &Path, source: io::Error) -> Self {
        Self::Io { op, path: path.to_owned(), source }
    }

    /// Names damage.
    pub(super) fn damaged(path: &Path, offset: u64, what: &'static str) -> Self {
        Self::Damaged { path: path.to_owned(), offset, what }
    }

    /// True if the file itself is invalid: corrupted, or encrypted with another key.
    #[must_use]
    pub fn is_corruption(&self) -> bool {
        matches!(
            self,
            Self::WrongKey { .. }
                | Self::NotSealed { .. }
                | Self::UnknownFormat { .. }
                | Self::Damaged { .. }
        )
    }
}
