//! Errors of the local KMS's administrator.

use std::io;
use std::path::PathBuf;

use crate::kms::{KeyName, KeyNameError, KeyState, Region};

/// Why the local KMS can't be opened or changed.
#[derive(Debug, thiserror::Error)]
pub enum LocalKmsError {
    /// The system refused.
    #[error("could not {what} {}: {source}", path.display())]
    Io {
        /// What was being done.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// The directory contains no local KMS.
    #[error(
        "there is no local KMS in {}: create its first key with `coffer dev-kms --dir DIR create`",
        dir.display()
    )]
    Missing {
        /// The directory.
        dir: PathBuf,
    },
    /// The file doesn't have this version's format.
    #[error("cannot read {}: {detail}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What does not fit.
        detail: String,
    },
    /// The key doesn't exist in this Region.
    #[error("key {0} does not exist")]
    NoKey(Box<KeyName>),
    /// The Region already has a replica.
    #[error("the key already has a replica in {0}")]
    ReplicaExists(Region),
    /// The key cannot be there.
    #[error(transparent)]
    SingleRegion(#[from] KeyNameError),
    /// The key's state doesn't allow it.
    #[error("{arn} is {state:?}: {help}")]
    State {
        /// The key.
        arn: Box<KeyName>,
        /// Its state.
        state: KeyState,
        /// What to do.
        help: &'static str,
    },
    /// A number of days that AWS would reject too.
    #[error("the waiting period must be 7 to 30 days, not {0}")]
    Days(u32),
    /// The directory contains its maximum number of keys.
    #[error("a local KMS can hold at most {0} keys")]
    TooMany(usize),
    /// The system returned no random numbers.
    #[error("no random data for a key: {0}")]
    NoRandomness(io::Error),
}
