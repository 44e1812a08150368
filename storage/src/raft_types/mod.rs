//! openraft's types, and their conversion to the records of `coffer-proto`.
//!
//! openraft is an alpha version: its types are used only here, in the log, in the state machine, and in
//! `coffer-replica`. Everything that is stored or sent is a protobuf message of our own.

use coffer_keyring::planted;

mod chain;
mod feature;
mod proposal;
mod types;
pub mod wire;
mod write_answer;

pub(crate) use chain::{Chain, Link, Position};
pub use feature::{FEATURE, Feature, Features};
pub use proposal::{Outcome, Proposal};
pub use types::{Entry, LeaderId, LogId, Membership, Node, SnapshotMeta, StoredMembership, TypeConfig, Vote};
pub use write_answer::{WriteAnswer, WriteResponder};

/// Whether a restarted leader continues to lead in its term. Never: after a power loss of its unsynced entries, it
/// would assign the same log ids to other entries, and the members would silently diverge. It must be elected again.
#[must_use]
pub fn restores_leader() -> bool {
    // Planted: that leader.
    planted!(LeaderRestored)
}
