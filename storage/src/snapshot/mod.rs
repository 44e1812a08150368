//! Snapshots: all databases after one entry, for another member or for a backup.
//!
//! A member gets a `copy`, which it stages in the next generation of its data directory, and activates with one replacement of
//! its keystore. A backup reads a pinned `view`. The databases of tenants always travel as their encrypted files.
//!
//! Invariants: the applied id of a view matches its content exactly. Before a staged generation is activated, it is
//! complete, verified against checksums and log positions, and durable. The old generation is unchanged before the switch, and
//! deleted after it.

mod copy;
pub(crate) mod entries;
mod images;
mod install;
mod repair;
mod replacement;
mod source;
mod staged;
mod view;

pub use copy::{CopyLink, CopyReceiver, CopySender, read_export};
pub(crate) use copy::{remove_overtaken_copy, reseal_copy};
#[cfg(test)]
pub use images::Images;
pub use install::install;
pub use repair::Repair;
pub use replacement::Replacement;
pub use source::SnapshotSource;
pub use staged::StagedGeneration;
pub use view::{PinnedDatabase, PinnedDatabases};

use crate::raft_types::TypeConfig;

/// A snapshot with its data, as openraft hands it around.
pub type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotSource>;
