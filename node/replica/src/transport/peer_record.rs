//! Asks a peer what it remembers of a member, before Raft runs.

use std::time::Duration;

use coffer_proto::internal::v1 as pb;
use coffer_proto::internal::v1::raft_client::RaftClient;
use tokio::time::timeout;
use tonic::Status;

use super::route::Route;
use crate::channels::lazy_channel;
use crate::member::Member;
use crate::trust::Showing;

/// Why a peer gave no answer.
#[derive(Debug, thiserror::Error)]
pub enum PeerRecordError {
    /// The address cannot be one.
    #[error("{0}")]
    Address(String),
    /// The peer cannot be reached, or refuses the call.
    #[error("{}: {}", .0.code(), .0.message())]
    Status(Box<Status>),
    /// No answer within the limit.
    #[error("no answer within {0:?}")]
    Silent(Duration),
    /// An answer of a later version.
    #[error("this version does not support its answer")]
    Unknown,
}

/// Asks member `peer` at `address` what it remembers of `member`. Waits at most `limit`.
/// Also says which feature version the peer knows.
///
/// # Errors
/// There was no answer.
pub async fn ask_peer_record(
    member: &Member,
    peer: u64,
    address: &str,
    limit: Duration,
) -> Result<(pb::recall_response::Answer, u32), PeerRecordError> {
    let identity = member.identity();
    let channel = lazy_channel(member.trust().dial(peer, Showing::Certificate), address)
        .map_err(PeerRecordError::Address)?;
    let request = Route::new(identity, peer).request(pb::RecallRequest { member_id: identity.member_id.0 });
    let mut stub = RaftClient::new(channel);
    let response = timeout(limit, stub.recall(request))
        .await
        .map_err(|_| PeerRecordError::Silent(limit))?
        .map_err(|status| PeerRecordError::Status(Box::new(status)))?;
    let pb::RecallResponse { answer, feature } = response.into_inner();
    answer.map(|answer| (answer, feature)).ok_or(PeerRecordError::Unknown)
}
