//! This member's list of every key that can decrypt anything of the replica set.
//!
//! ```text
//! records ──► compile ──► list ◄── describe ◄── KMS
//!                          │
//!            status, the log of a revocation, keyring/inventory.json
//! ```
//!
//! Invariants:
//! - Each member has its own, so it needs no leader, and a sealed member has the one from its last run.
//! - It only informs: no verdict depends on it, and a failure here stops nothing.
//!
//! Not protected: the file has ARNs, the URLs of stores and times, and whoever can write to the directory can change it.

mod compile;
mod describe;
mod file;
mod watch;

use std::sync::OnceLock;

use coffer_proto::inventory::KeyInventory;
use parking_lot::{Mutex, MutexGuard};

pub use describe::describe_all;
pub use watch::{report, watch};

use crate::cmk::{KmsStatus, RegionStatus};

/// The list, for everybody in the member.
#[derive(Default)]
pub struct Inventory {
    list: Mutex<Option<KeyInventory>>,
    file: OnceLock<file::InventoryFile>,
}

impl Inventory {
    /// The list; `None` if this member has never served.
    pub fn get(&self) -> Option<KeyInventory> {
        self.list().clone()
    }

    /// The probes of this member's key have changed from `before` to `status`.
    pub(crate) fn probed(&self, before: &[RegionStatus], status: &KmsStatus, now_ms: i64) {
        self.list().iter_mut().for_each(|list| describe::enter_denials(list, before, status, now_ms));
    }

    fn list(&self) -> MutexGuard<'_, Option<KeyInventory>> {
        self.list.lock()
    }
}
