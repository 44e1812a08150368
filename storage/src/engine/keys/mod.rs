//! The steps that replace the keys of the databases and of the log. `crate::rotation` runs them, and states their invariants.

mod database_key;
mod progress;
mod raft_key;
mod replaced_records;

use std::sync::{Arc, atomic::AtomicBool};

use parking_lot::Mutex;

use self::replaced_records::AdminRewrite;
pub use self::{
    progress::{DatabaseKeyProgress, DropState},
    raft_key::LogRewrite,
};
use super::{databases::Databases, snapshot_traffic::StagingPlace};

/// Rotates and destroys the keys under which this member's files are encrypted.
pub struct StorageKeys {
    databases: Arc<Databases>,
    staging: StagingPlace,
    /// Whether databases may have several versions of their key.
    is_pending: AtomicBool,
    admin_rewrite: Mutex<AdminRewrite>,
}

impl StorageKeys {
    pub(super) fn new(databases: Arc<Databases>, staging: StagingPlace) -> Self {
        // A rotation may have been interrupted before this start.
        Self { databases, staging, is_pending: AtomicBool::new(true), admin_rewrite: Mutex::default() }
    }
}
