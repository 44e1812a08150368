//! The errors that end a member's boot, with their exit statuses and help codes.

use std::io;
use std::path::PathBuf;

use coffer_keyring::{ClusterId, FileError, KeystoreError, MemberId};
use coffer_proto::help::HelpCode;
use coffer_replica::{Expulsion, help};
use coffer_storage::StorageError;

use crate::exit::Exit;

/// Why a member can't start. Where possible, the message says how to fix the problem.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    /// An address can't be resolved or bound.
    #[error("{option}: can't listen on {address}: {why}")]
    Bind {
        /// The configuration option that contains the address.
        option: &'static str,
        /// The address as configured.
        address: String,
        /// The error of the resolver or the operating system.
        why: String,
    },
    /// An I/O operation has failed on the data directory, or on a file that the boot keeps there.
    #[error("{} can't {what}: {source}", path.display())]
    Directory {
        /// The directory or file.
        path: PathBuf,
        /// The failed operation, worded to follow "can't", such as "be read".
        what: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// Another process holds the lock on the data directory.
    #[error("another cofferd uses {}: stop it, or use a separate directory for this member", path.display())]
    Locked {
        /// The data directory.
        path: PathBuf,
    },
    /// `identity.json` or `restored.json` can't be parsed, or has an unsupported format.
    #[error("{}: {why}; this is not the data directory of a member, or it is corrupted", path.display())]
    Identity {
        /// The invalid file.
        path: PathBuf,
        /// What is wrong with the file.
        why: String,
    },
    /// The data directory belongs to another replica set.
    #[error(
        "{} belongs to replica set {found}, but the configuration has {configured}: set storage.data_dir \
         to this member's own directory", path.display()
    )]
    OtherCluster {
        /// The path of the identity file.
        path: PathBuf,
        /// The id of the replica set in the identity file.
        found: ClusterId,
        /// The id of the replica set in the configuration.
        configured: ClusterId,
    },
    /// The data directory belongs to another member of this replica set.
    #[error(
        "{} belongs to member {found}, but the configuration has member {configured}: set storage.data_dir \
         to this member's own directory", path.display()
    )]
    OtherMember {
        /// The path of the identity file.
        path: PathBuf,
        /// The member id in the identity file.
        found: MemberId,
        /// The member id in the configuration.
        configured: MemberId,
    },
    /// The keystore is unreadable, damaged, another member's, or wrapped by another key.
    #[error(transparent)]
    Keystore(#[from] KeystoreError),
    /// An earlier start has used the data directory, but the keystore is missing.
    #[error(
        "{} is missing, and the data in this directory can't be decrypted without it: restore it from a \
         backup of this member, or replace the member under a new id with an empty directory", path.display()
    )]
    KeystoreGone {
        /// The expected path of the keystore.
        path: PathBuf,
    },
    /// The keystore shows that the member has run before, but its Raft log is missing.
    #[error(
        "{} is missing, with this member's votes and acknowledged entries: restore the directory as it was \
         when the member stopped, or replace the member under a new id with an empty directory",
        path.display()
    )]
    LogGone {
        /// The expected directory of the log.
        path: PathBuf,
    },
    /// The data directory belongs to no replica set, although it should.
    #[error(
        "{} has no data, and {why}: mount the member's volume. If the data is lost, replace the member by one with a new id \
         (`coffer member replace`)", path.display()
    )]
    Empty {
        /// The data directory.
        path: PathBuf,
        /// Why the directory should have data.
        why: String,
    },
    /// A peer has shown that this member must not take part in the replica set.
    #[error(transparent)]
    Expelled(#[from] Expulsion),
    /// A database is damaged. The process starts again, and repairs it then.
    #[error("{0}; restarting to repair the damage from another member")]
    NeedsRepair(StorageError),
    /// A database is damaged, and no peer has supplied a copy.
    #[error("{error}; no other member has supplied a healthy copy ({why})")]
    Unrepaired {
        /// Why the databases don't open.
        error: StorageError,
        /// The failure of each peer.
        why: String,
    },
    /// The data directory for a restore is not empty.
    #[error("{} exists, and a restore never overwrites: use an empty data directory", path.display())]
    NotEmpty {
        /// A file or directory that was found in the data directory.
        path: PathBuf,
    },
    /// A restore into the data directory was interrupted, or a peer was restored from another origin.
    #[error("{0}")]
    Restore(String),
    /// The client of the key service can't be set up.
    #[error("encryption: {0}")]
    Provider(#[from] coffer_keys::cmk::ProviderError),
    /// A certificate can't be used.
    #[error(transparent)]
    Tls(#[from] coffer_tls::TlsError),
    /// Encryption needs a customer key, but the configuration or the replica set's settings name none.
    #[error("encryption: {0}")]
    NoKey(&'static str),
    /// The rollback check has failed: a peer remembers a later state of this member than the data directory has.
    #[error("{0}")]
    RolledBack(#[from] crate::boot::RolledBack),
    /// The log or a database cannot be opened.
    #[error("{0}")]
    Storage(#[from] StorageError),
    /// Raft can't be built, or has stopped before the replica set was initialized.
    #[error("raft: {0}")]
    Raft(String),
    /// An unexpected failure, such as a blocking task of the boot that has panicked.
    #[error("internal error: {0}")]
    Internal(String),
}

impl BootError {
    /// The exit status of a process whose boot fails with this error.
    pub fn exit(&self) -> Exit {
        match self {
            Self::Bind { .. } => Exit::Ports,
            Self::Directory { .. } => Exit::Directory,
            Self::Locked { .. } => Exit::Locked,
            Self::Identity { .. }
            | Self::OtherCluster { .. }
            | Self::OtherMember { .. }
            | Self::NotEmpty { .. }
            | Self::Restore(_)
            | Self::KeystoreGone { .. } => Exit::Foreign,
            Self::Keystore(error) => keystore_exit(error),
            Self::Provider(_) | Self::NoKey(_) | Self::Tls(_) => Exit::Config,
            Self::RolledBack(_) | Self::LogGone { .. } | Self::Empty { .. } => Exit::RolledBack,
            Self::Expelled(expulsion) => Exit::of_expulsion(expulsion),
            Self::Storage(StorageError::Keystore(error)) => keystore_exit(error),
            // Some files in the directory are older than others. That has the same remedy as a failed rollback check.
            Self::Storage(StorageError::RolledBack { .. }) => Exit::RolledBack,
            Self::Storage(_) | Self::Raft(_) | Self::NeedsRepair(_) | Self::Unrepaired { .. } => {
                Exit::Storage
            }
            Self::Internal(_) => Exit::Internal,
        }
    }

    /// The code of the help page that explains this error, if there is one.
    pub fn help_code(&self) -> Option<HelpCode> {
        match self {
            Self::Keystore(error) => help::of_keystore(error),
            Self::Tls(_) => Some(HelpCode::CertificateRefused),
            Self::KeystoreGone { .. } => Some(HelpCode::KeystoreUnusable),
            Self::Restore(_) => Some(HelpCode::RestoreIncomplete),
            Self::Storage(error) => help::of_storage(error),
            Self::Expelled(expulsion) => Some(expulsion.help_code()),
            Self::NeedsRepair(_) | Self::Unrepaired { .. } => Some(HelpCode::DatabaseDamaged),
            Self::Bind { .. }
            | Self::Directory { .. }
            | Self::Locked { .. }
            | Self::Identity { .. }
            | Self::OtherCluster { .. }
            | Self::OtherMember { .. }
            | Self::Empty { .. }
            | Self::NotEmpty { .. }
            | Self::Provider(_)
            | Self::NoKey(_)
            | Self::RolledBack(_)
            | Self::LogGone { .. }
            | Self::Raft(_)
            | Self::Internal(_) => self.exit().help_code(),
        }
    }
}

/// The exit status for an error of the keystore. An I/O failure is a problem of the directory; any other error means
/// that the keystore is corrupted or doesn't fit this member and its configuration.
fn keystore_exit(error: &KeystoreError) -> Exit {
    match error {
        KeystoreError::File(FileError::Io { .. } | FileError::FailStop { .. }) => Exit::Directory,
        _ => Exit::Foreign,
    }
}
