//! The client of the `Recall` RPC. Before Raft runs, a starting member asks each peer what the peer has recorded about
//! it, to detect that its own data directory was rolled back.

use std::time::Duration;

use coffer_proto::internal::v1 as pb;
use coffer_proto::internal::v1::raft_client::RaftClient;
use tokio::time::timeout;
use tonic::Status;

use super::route::Route;
use crate::channels::lazy_channel;
use crate::member::Member;
use crate::trust::Showing;

/// Why a peer did not return its record of this member.
#[derive(Debug, thiserror::Error)]
pub enum PeerRecordError {
    /// The peer's address is not a valid `host:port`.
    #[error("{0}")]
    Address(String),
    /// The peer cannot be reached, or refuses the call.
    #[error("{}: {}", .0.code(), .0.message())]
    Status(Box<Status>),
    /// The peer did not answer within this timeout.
    #[error("no answer within {0:?}")]
    Silent(Duration),
    /// The response has no answer that this release knows, as when a later release adds a kind of answer.
    #[error("this release does not understand the peer's answer")]
    Unknown,
}

/// Asks member `peer` at `address` for the highest incarnation, vote and log id that it has recorded for `member`.
/// Returns the peer's answer, and the highest feature version that the peer supports.
///
/// The call carries no data, so the peer needs only its certificate, and a sealed peer can answer that it is sealed.
///
/// # Errors
/// The address is invalid, the call fails or takes longer than `limit`, or the answer is of an unknown kind.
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
