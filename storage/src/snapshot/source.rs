//! The data of a snapshot, as openraft handles it.

use std::sync::Arc;

use super::{PinnedDatabases, StagedGeneration};

/// A view of this member's databases, or a received generation to install.
#[derive(Clone)]
pub enum SnapshotSource {
    /// This member's own state. Backups read the view. For Raft, the view only names the entry that a copy must reach.
    Pinned(Arc<PinnedDatabases>),
    /// What was received from the leader.
    Staged(Arc<StagedGeneration>),
}

impl std::fmt::Debug for SnapshotSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Pinned(_) => "pinned view",
            Self::Staged(_) => "staged generation",
        })
    }
}
