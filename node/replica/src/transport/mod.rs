//! Raft between the members of a replica set, over gRPC.
//!
//! openraft calls [`Network`] to reach other members, and [`RaftService`] answers them. Both convert between openraft's
//! types and the messages of `coffer.internal.v1`; openraft's own types are never sent.
//!
//! Invariants:
//! - Every call contains the replica set, the caller and the called member, and is rejected before anything else is
//!   read if one of them is wrong: different replica sets, or a misplaced directory, never mix.
//! - A transport error is always an error, never a vote or an acknowledgement.
//! - Answers arrive in the order of their requests, and a stream with an unexpected message ends: an answer can't be
//!   attributed to another request.
//! - Every wait for a peer has a timeout: opening, each answer, each part of a snapshot, its installation.
//! - openraft only receives what a correct member can send, because it panics on some invalid input.

mod append_check;
mod append_exchange;
mod convert;
mod copy_exchange;
mod heartbeats;
mod network;
mod peer;
mod peer_error;
mod peer_record;
mod receive_append;
mod receive_copy;
mod receive_snapshot;
mod route;
mod send_copy;
mod send_snapshot;
mod service;
mod snapshots;
mod stored_votes;
#[cfg(test)]
mod tests;

pub use network::Network;
pub use peer::Peer;
pub use peer_record::{PeerRecordError, ask_peer_record};
pub use receive_snapshot::SNAPSHOTS_RECEIVED;
pub use route::{Route, RouteError};
pub use service::RaftService;
pub use service::admit;
pub use snapshots::SNAPSHOTS_SENT;
pub(crate) use stored_votes::{StoredVotes, stored_votes};

use std::sync::Arc;

use coffer_proto::internal::v1::raft_server::RaftServer;
use coffer_proto::wire::MAX_PEER_MESSAGE_BYTES;

use crate::member::Member;

/// The service that answers the other members, with its limits.
pub fn server(member: Arc<Member>) -> RaftServer<RaftService> {
    RaftServer::new(RaftService::new(member))
        .max_decoding_message_size(MAX_PEER_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_PEER_MESSAGE_BYTES)
}
