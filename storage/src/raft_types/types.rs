//! The type configuration for openraft.

use super::{Outcome, Proposal, WriteResponder};

/// Members have numbers, and a node is its `host:port`. There is one leader per term, as in the Raft paper: log ids are
/// (term, index), as in our records.
#[derive(Debug, Clone, Copy, Default, Eq, PartialEq, Ord, PartialOrd)]
pub struct TypeConfig {}

/// Manual, because `openraft::declare_raft_types` doesn't support a custom responder. The rest is what it would
/// declare.
impl openraft::RaftTypeConfig for TypeConfig {
    type D = Proposal;
    type R = Outcome;
    type NodeId = u64;
    type Node = openraft::BasicNode;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<Self::NodeId, Self::Node>;
    type Payload = openraft::EntryPayload<Self::D, Self::Membership>;
    type Entry = openraft::Entry<<Self::LeaderId as openraft::vote::RaftLeaderId>::Committed, Self::Payload>;
    type AsyncRuntime = openraft::impls::TokioRuntime;
    type Responder<T>
        = WriteResponder<T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// Who leads in which term.
pub type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>;
/// A vote, or if committed, an elected leader.
pub type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
/// Term and index of a log entry.
pub type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
/// A log entry.
pub type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
/// The content of a log entry.
pub type Payload = openraft::EntryPayload<Proposal, Membership>;
/// A member with its address.
pub type Node = openraft::BasicNode;
/// Voters and learners.
pub type Membership = openraft::Membership<u64, openraft::BasicNode>;
/// A membership with the log id of its entry.
pub type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
/// The metadata of a snapshot.
pub type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;
