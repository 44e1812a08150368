//! openraft's types, and their conversion to the records of `coffer-proto`.
//!
//! openraft's types are used only here, in the log, in the state machine, and in `coffer-replica`. Their serialization is no stable
//! format, so everything that is stored or sent is a protobuf message of our own.

mod chain;
mod feature;
mod proposal;
mod types;
pub mod wire;
mod write_answer;

pub(crate) use chain::{Chain, Link, Position};
pub use feature::{FEATURE, Feature, Features};
pub use proposal::{Outcome, Proposal};
pub use types::{
    Entry, LeaderId, LogId, Membership, Node, Payload, SnapshotMeta, StoredMembership, TypeConfig, Vote,
};
pub use write_answer::{WriteAnswer, WriteResponder};
