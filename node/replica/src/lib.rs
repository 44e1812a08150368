//! A member of a replica set: Raft, and the services that all layers above use.
//!
//! [`Member`] contains its identity and state; `transport` carries Raft between members; `propose` adds commands to the
//! log and waits for their results; `leadership` and `read_index` confirm that this member still leads; `transfer` and
//! `membership` change the leader and the members; `system_records` are the replica set's own records; `trust` says which
//! peers get data; `scheduler` runs background work fairly; `requests` keeps clients within their memory, and off Raft's threads. Errors, deadlines and limits are
//! here too, since all callers share them.
//!
//! Invariant: nothing here depends on clients' commands, or on the customer key.

mod channels;
mod commit;
mod condition;
mod early_election;
mod error;
mod failed_validation;
mod feature;
mod freshness;
mod gate;
pub mod help;
mod joint_membership;
mod leadership;
mod leadership_watch;
mod legacy;
mod log_clock;
mod member;
pub mod membership;
mod pause_points;
mod peer_calls;
mod proposal_queue;
mod propose;
mod raft_view;
mod read_index;
mod readiness;
mod refusal;
mod requests;
pub mod scheduler;
mod sequencers;
mod set_up;
mod span;
pub mod state_hash;
mod submission;
pub mod system_records;
mod time;
mod transfer;
pub mod transport;
mod trust;
mod validation_warnings;

pub use condition::{Concern, Condition, MemberState, NotServing};
pub use early_election::elect_early;
pub use error::{LeaderHint, ServiceError, Uncertainty, interrupted};
pub use feature::{raise_features, require};
pub use freshness::Freshness;
pub use gate::{Gate, GivenUp, Permit, QUEUE_REFUSED, blocking, overloaded, queue_refused};
pub use joint_membership::complete_joint_membership;
pub use leadership::{linearize, refuse_unless_leader, wait_applied};
pub use leadership_watch::{LeadershipWatch, each_term};
pub use log_clock::{LogClock, term_that_has_begun};
pub use member::{Limits, Member, MemberIdentity, PeerRecord, Serving, has_cluster};
pub use pause_points::{PausePoint, PausePoints};
pub use peer_calls::{
    MAX_ANSWER_BYTES, MAX_MESSAGE_BYTES, PeerCall, PeerCallError, call_peer, call_sealed_peer, introduce,
};
pub use propose::{PartialEffect, Proposer, RetryToken, check, database_is_gone, detached, propose_system};
pub use raft_view::{RaftView, RaftWatch, raft_failed};
pub use readiness::{NotInQuorum, check_quorum};
pub use refusal::{Refusal, RefusalKind};
pub use requests::{Requests, Weight};
pub use sequencers::WRITE_PAUSES;
pub use set_up::{RaftTimes, raft_options, set_up_raft, start_set};
pub use span::{Span, SpanError};
pub use time::Deadline;
pub use transfer::{HandOverError, Ineligible, hand_over, transfer};
pub use trust::{Claim, KnownKeys, PeerTrust};
pub use validation_warnings::{VALIDATION_WARNINGS, warned};

/// A large future that another crate awaits. That of an `async fn` is checked and compiled again wherever it is awaited.
pub type Boxed<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;
