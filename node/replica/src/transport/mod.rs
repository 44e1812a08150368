//! Carries Raft's messages between the members of a replica set, over gRPC.
//!
//! openraft calls [`Network`] to reach other members, and [`RaftService`] answers their calls. Both convert between
//! openraft's types and the messages of `coffer.internal.v1`. openraft's own types are never sent, so that a new
//! version of openraft can't change the wire format.
//!
//! Invariants:
//! - Every call names the replica set, the caller and the called member in its metadata. If one of the three is wrong,
//!   the call is rejected before its message is read. So a wrong address or a misplaced data directory never mixes the
//!   data of different replica sets or members.
//! - A transport error always reaches openraft as an error, never as a vote or an acknowledgement.
//! - Answers arrive in the order of their requests, and an unexpected message ends its stream. So an answer is never
//!   attributed to the wrong request.
//! - Every wait for a peer has a timeout: the opening of a stream, each answer, each step of a copy, and the
//!   installation of a copy. For `stored_votes`, the caller sets the timeout.
//! - Requests are validated before openraft gets them, because openraft panics on some input that no correct member
//!   would send.

mod append_check;
mod append_exchange;
mod convert;
mod copy_exchange;
mod heartbeats;
mod install_copy;
mod network;
mod peer;
mod peer_error;
mod peer_record;
mod receive_append;
mod receive_copy;
mod requested_copy;
mod route;
mod send_copy;
mod service;
mod snapshots;
mod stored_votes;
#[cfg(test)]
mod tests;

pub use network::Network;
pub use peer::Peer;
pub use peer_record::{PeerAnswer, PeerRecordError, ask_peer_record};
pub(crate) use receive_copy::Destination;
pub use receive_copy::SNAPSHOTS_RECEIVED;
pub use requested_copy::{request_copy, request_repair};
pub use route::{Route, RouteError};
pub use service::RaftService;
pub use service::admit;
pub use snapshots::SNAPSHOTS_SENT;
pub(crate) use stored_votes::{StoredVotes, stored_votes};

use std::sync::Arc;

use coffer_proto::internal::v1::raft_server::RaftServer;
use coffer_proto::wire::MAX_PEER_MESSAGE_BYTES;

use crate::member::Member;

/// Creates the gRPC service that answers the Raft calls of other members, with the limit on the size of messages
/// between members.
pub fn server(member: Arc<Member>) -> RaftServer<RaftService> {
    RaftServer::new(RaftService::new(member))
        .max_decoding_message_size(MAX_PEER_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_PEER_MESSAGE_BYTES)
}
