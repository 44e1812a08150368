//! Why a member does not start.

use std::io;
use std::path::PathBuf;

use coffer_keyring::{ClusterId, FileError, KeystoreError, MemberId};
use coffer_proto::help::HelpCode;
use coffer_replica::help;
use coffer_storage::StorageError;

use crate::exit::Exit;

/// Why a member can't start; the message contains the solution.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    /// An address cannot be listened on.
    #[error("{option}: can't listen on {address}: {why}")]
    Bind {
        /// The option that names it.
        option: &'static str,
        /// The address.
        address: String,
        /// What the system says.
        why: String,
    },
    /// The data directory, or a file of the boot in it.
    #[error("{} can't {what}: {source}", path.display())]
    Directory {
        /// The directory or file.
        path: PathBuf,
        /// What could not be done with it.
        what: String,
        /// What the system says.
        source: io::Error,
    },
    /// Somebody else has it.
    #[error("another cofferd uses {}: stop it, or use a separate directory for this member", path.display())]
    Locked {
        /// The directory.
        path: PathBuf,
    },
    /// `identity.json` cannot be understood.
    #[error("{}: {why}; this is not the data directory of a member, or it is corrupted", path.display())]
    Identity {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// The directory of another replica set.
    #[error(
        "{} belongs to replica set {found}, but the configuration has {configured}: set storage.data_dir \
         to this member's own directory", path.display()
    )]
    OtherCluster {
        /// The file that shows it.
        path: PathBuf,
        /// The cluster that it names.
        found: ClusterId,
        /// The configured one.
        configured: ClusterId,
    },
    /// The directory of another member.
    #[error(
        "{} belongs to member {found}, but the configuration has member {configured}: set storage.data_dir \
         to this member's own directory", path.display()
    )]
    OtherMember {
        /// The file that shows it.
        path: PathBuf,
        /// The member that it names.
        found: MemberId,
        /// The configured one.
        configured: MemberId,
    },
    /// The keystore is unreadable, damaged, another member's, or wrapped by another key.
    #[error(transparent)]
    Keystore(#[from] KeystoreError),
    /// There is data but no keystore.
    #[error(
        "{} is missing, and the data in this directory can't be decrypted without it: restore it from a \
         backup of this member, or replace the member under a new id with an empty directory", path.display()
    )]
    KeystoreGone {
        /// Where it should be.
        path: PathBuf,
    },
    /// The member ran before, and its log is not there.
    #[error(
        "{} is missing, with this member's votes and acknowledged entries: restore the directory as it was \
         when the member stopped, or replace the member under a new id with an empty directory",
        path.display()
    )]
    LogGone {
        /// Where it should be.
        path: PathBuf,
    },
    /// A restore needs an empty directory.
    #[error("{} exists, and a restore never overwrites: use an empty data directory", path.display())]
    NotEmpty {
        /// What is in it.
        path: PathBuf,
    },
    /// A restore was interrupted, or differs from a peer's.
    #[error("{0}")]
    Restore(String),
    /// The provider of the key cannot be set up.
    #[error("encryption: {0}")]
    Provider(#[from] coffer_keys::cmk::ProviderError),
    /// A certificate can't be used.
    #[error(transparent)]
    Tls(#[from] coffer_tls::TlsError),
    /// Encryption is on and no key or Region is named.
    #[error("encryption: {0}")]
    NoKey(&'static str),
    /// What the peers remember exceeds what the directory says.
    #[error("{0}")]
    RolledBack(#[from] crate::boot::RolledBack),
    /// The log or a database cannot be opened.
    #[error("{0}")]
    Storage(#[from] StorageError),
    /// Raft cannot be set up.
    #[error("raft: {0}")]
    Raft(String),
    /// A thread of the boot died.
    #[error("internal error: {0}")]
    Internal(String),
}

impl BootError {
    /// The status that the process ends with.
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
            Self::RolledBack(_) | Self::LogGone { .. } => Exit::RolledBack,
            Self::Storage(StorageError::Keystore(error)) => keystore_exit(error),
            // Parts that are older than others: the same remedy as for a directory that peers remember newer.
            Self::Storage(StorageError::RolledBack { .. }) => Exit::RolledBack,
            Self::Storage(_) | Self::Raft(_) => Exit::Storage,
            Self::Internal(_) => Exit::Internal,
        }
    }

    /// The page that explains it.
    pub fn help_code(&self) -> Option<HelpCode> {
        match self {
            Self::Keystore(error) => help::of_keystore(error),
            Self::Tls(_) => Some(HelpCode::CertificateRefused),
            Self::KeystoreGone { .. } => Some(HelpCode::KeystoreUnusable),
            Self::Restore(_) => Some(HelpCode::RestoreIncomplete),
            Self::Storage(error) => help::of_storage(error),
            Self::Bind { .. }
            | Self::Directory { .. }
            | Self::Locked { .. }
            | Self::Identity { .. }
            | Self::OtherCluster { .. }
            | Self::OtherMember { .. }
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

fn keystore_exit(error: &KeystoreError) -> Exit {
    match error {
        KeystoreError::File(FileError::Io { .. } | FileError::FailStop { .. }) => Exit::Directory,
        _ => Exit::Foreign,
    }
}
