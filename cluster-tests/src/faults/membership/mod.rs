//! Faults of leadership and membership, and members that return through a snapshot.

mod absent;
mod add_remove;
mod change;
mod replace;
mod snapshot;
mod transfer;

pub use absent::StartWithout;
pub use add_remove::AddRemove;
pub(super) use change::{retire_leavers, victim};
pub use replace::Replace;
pub use snapshot::Snapshot;
pub use transfer::Transfer;

use super::Fault;

/// A new instance of each fault of this family.
pub fn membership_faults() -> Vec<Box<dyn Fault>> {
    vec![
        Box::new(Transfer),
        Box::new(AddRemove::default()),
        Box::new(Replace),
        Box::new(Snapshot::default()),
        Box::new(StartWithout::follower()),
        Box::new(StartWithout::learner()),
    ]
}
