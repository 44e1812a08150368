//! Snapshots: all databases after one entry, for another member or for a backup.
//!
//! A member gets a `copy`, which it stages in the next generation of its data directory, and activates with one replacement of
//! its keystore. A backup reads a pinned `view`. Members of release 0.2.0 and earlier exchange such a view too, whole and in one
//! attempt: `source` sends it, and `receiver` stages it. The databases of tenants always travel as their encrypted files.
//!
//! Invariants: the applied id of a view matches its content exactly. Before a staged generation is activated, it is
//! complete, verified against counts and hashes, and durable. The old generation is unchanged before the switch, and
//! deleted after it.

mod copy;
mod digest;
pub(crate) mod entries;
mod images;
mod install;
mod receiver;
mod repair;
mod replacement;
mod source;
mod staged;
mod view;

pub use copy::{CopyLink, CopyReceiver, CopySender, read_export};
pub(crate) use copy::{remove_overtaken_copy, reseal_copy};
pub use digest::DatabaseDigest;
#[cfg(test)]
pub use images::Images;
pub use install::install;
pub use receiver::SnapshotReceiver;
pub use repair::{ImageRepair, send_image};
pub use replacement::Replacement;
pub use source::SnapshotSource;
pub use staged::StagedGeneration;
pub use view::{PinnedDatabase, PinnedDatabases};

use crate::raft_types::TypeConfig;

/// A snapshot with its data, as openraft hands it around.
pub type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotSource>;
