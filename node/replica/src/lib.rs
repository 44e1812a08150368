//! One member of a replica set: its Raft instance, and the services built on Raft that all higher crates use.
//!
//! - [`Member`] holds the member's identity and state, and [`Serving`] what exists only while Raft runs.
//! - `transport` carries Raft's messages between members, and `peer_calls` makes the other calls to peers.
//! - `propose` adds commands to the log and waits for their results. `sequencers` orders the writes of each database.
//! - `leadership` and `read_index` confirm that this member is still the leader, for linearizable reads.
//! - `transfer` changes the leader, `membership` adds, promotes and removes members, and `addresses` moves them.
//! - `shortfall` compares a leader's possible successors, and `removal` stops a member that was removed.
//! - `founding` keeps this member apart from a second replica set with the same id.
//! - `set_time` keeps the time that a majority agrees on, and `confirmation` when a majority last confirmed a leader.
//! - `system_records` writes the replica set's own records, such as settings and users.
//! - `trust` decides which peers may send and receive data.
//! - `jobs` runs all background work, and `scheduler` gives every database and tenant its turn in such work.
//! - `requests` and `gate` limit the memory and the number of client requests, and keep heavy ones off Raft's threads.
//!
//! Errors, deadlines and limits are defined here too, because all callers share them.
//!
//! Invariant: nothing in this crate depends on the commands of clients, or on the customer key.

mod address_book;
pub mod addresses;
mod channels;
mod commit;
mod condition;
mod confirmation;
mod early_election;
mod error;
mod failed_validation;
mod feature;
mod founding;
mod freshness;
mod gate;
pub mod help;
mod interruption;
pub mod jobs;
mod joint_membership;
mod leadership;
mod leadership_watch;
mod limits;
mod log_clock;
mod member;
pub mod membership;
mod page;
mod pause_points;
mod peer_calls;
mod proposal_queue;
mod propose;
mod quiet_periods;
mod raft_view;
mod read_index;
mod readiness;
mod refusal;
mod removal;
mod requests;
pub mod scheduler;
mod sequencers;
mod serving;
pub mod set_time;
mod set_up;
mod shortfall;
mod span;
pub mod state_hash;
mod submission;
pub mod switchover;
pub mod system_records;
pub mod tags;
mod time;
mod transfer;
pub mod transport;
mod trust;
mod validation_warnings;

pub use condition::{Concern, Condition, MemberState, NotServing};
pub use early_election::elect_early;
pub use error::{LeaderHint, ServiceError, Uncertainty, interrupted};
pub use feature::{finish_upgrade, raise_features};
pub use founding::{Expulsion, new_founding, recovered_founding};
pub use freshness::Freshness;
pub use gate::{Gate, GivenUp, Permit, QUEUE_REFUSED, blocking, overloaded, queue_refused};
pub use interruption::Interruption;
pub use joint_membership::complete_joint_membership;
pub use leadership::{linearize, refuse_unless_leader, wait_applied};
pub use leadership_watch::LeadershipWatch;
pub use limits::Limits;
pub use log_clock::{LogClock, term_that_has_begun};
pub use member::{Member, MemberIdentity, PeerRecord, has_cluster};
pub use page::{ListPage, MAX_GRPC_BATCH_BYTES};
pub use pause_points::{PausePoint, PausePoints};
pub use peer_calls::{
    MAX_ANSWER_BYTES, MAX_MESSAGE_BYTES, PeerCall, PeerCallError, call_peer, call_sealed_peer,
    connect_to_peer, introduce, name_key_at,
};
pub use propose::{
    PartialEffect, Proposer, RetryToken, check, database_is_gone, detached, propose_system, undated_command,
};
pub use raft_view::{RaftView, RaftWatch, raft_failed};
pub use readiness::{NotInQuorum, check_quorum};
pub use refusal::{Refusal, RefusalKind};
pub use removal::watch_for_removal;
pub use requests::{Requests, Weight};
pub use sequencers::WRITE_PAUSES;
pub use serving::{DEFAULT_PRIORITY, Serving};
pub use set_up::{RaftTimes, raft_options, set_up_raft, start_set};
pub use shortfall::{MIN_SLOW_DELAY, Shortfall, shortfalls};
pub use span::{Span, SpanError};
pub use time::Deadline;
pub use transfer::{HandOverError, Ineligible, hand_over, hand_over_to_best, transfer};
pub use trust::{Claim, KnownKeys, PeerTrust};
pub use validation_warnings::{VALIDATION_WARNINGS, warned};

/// A boxed future, returned instead of a large `async fn` future that another crate awaits. This saves build time: an
/// unboxed future is type-checked and compiled again wherever it is awaited.
pub type Boxed<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;
