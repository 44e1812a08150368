//! openraft's types, and their conversion to the records of `coffer-proto`.
//!
//! openraft is an alpha version: its types are used only here, in the log, in the state machine, and in the raft module
//! of the daemon. Everything that is stored or sent is a protobuf message of our own.

use coffer_keyring::planted;

mod chain;
mod feature;
mod proposal;
mod types;
pub mod wire;
mod write_answer;

pub(crate) use chain::{Chain, Link, Position};
pub use feature::{
    BACKUP_DELETION_FEATURE, BACKUP_FEATURE, DUMPS_FEATURE, EFFECTS_FEATURE, FEATURE,
    INSERTION_ORDER_FEATURE, OLDEST_FEATURE, PACKED_SNAPSHOT_FEATURE, PRIVATE_NETWORK_FEATURE,
    RESTORED_BUCKETS_PREFIX, SNAPSHOT_CRC_FEATURE, STATE_FEATURE, STREAMS_FEATURE, TRANSACTIONS_FEATURE,
    USERS_FEATURE, record_of_feature, required_feature,
};
pub(crate) use feature::{
    BACKUP_RECORDS, OWN_TOKENS_FEATURE, PARAMETER_RECORDS, RECORD_ORDER_FEATURE, ROLE_RECORDS,
    TRIALS_FEATURE, USER_RECORDS, feature_of_record,
};
pub use proposal::{Outcome, Proposal};
pub use types::{Entry, LeaderId, LogId, Membership, SnapshotMeta, StoredMembership, TypeConfig, Vote};
pub use write_answer::{WriteAnswer, WriteResponder};

/// Whether a restarted leader continues to lead in its term. Never: after a power loss of its unsynced entries, it
/// would assign the same log ids to other entries, and the members would silently diverge. It must be elected again.
#[must_use]
pub fn restores_leader() -> bool {
    // Planted: that leader.
    planted!(LeaderRestored)
}
