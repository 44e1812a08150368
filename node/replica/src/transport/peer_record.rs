//! The client of the `Recall` RPC. Before Raft runs, a starting member asks each peer what the peer has recorded about
//! it, to detect that its own data directory was rolled back.

use std::time::Duration;

use coffer_proto::founding::Founding;
use coffer_proto::internal::v1 as pb;
use coffer_proto::internal::v1::raft_client::RaftClient;
use coffer_proto::internal::v1::recall_response::Answer;
use tokio::time::timeout;
use tonic::Status;

use crate::channels::lazy_channel;
use crate::member::Member;
use crate::trust::Showing;

/// A peer's answer to the `Recall` call.
#[derive(Debug)]
pub struct PeerAnswer {
    /// What the peer has recorded about the caller.
    pub record: Answer,
    /// The highest feature version that the peer lets come into force.
    pub feature: u32,
    /// The highest feature version that the peer's program supports; 0 if the program is older than release 0.4.0.
    pub program_feature: u32,
    /// Whether the peer's replica set was recovered from a survivor.
    pub was_recovered: bool,
    /// The peer's founding, if that differs from the caller's.
    pub other_founding: Option<Founding>,
    /// Whether the peer counts the caller as a member; `None` if the peer can't say.
    pub standing: Option<pb::Standing>,
}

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
) -> Result<PeerAnswer, PeerRecordError> {
    let identity = member.identity();
    let channel = lazy_channel(member.trust().dial(peer, Showing::Certificate), address)
        .map_err(PeerRecordError::Address)?;
    let request = member.route(peer).request(pb::RecallRequest { member_id: identity.member_id.0 });
    let mut stub = RaftClient::new(channel);
    let response = timeout(limit, stub.recall(request))
        .await
        .map_err(|_| PeerRecordError::Silent(limit))?
        .map_err(|status| PeerRecordError::Status(Box::new(status)))?;
    let named = Founding::from_metadata(response.metadata());
    let pb::RecallResponse { answer, feature, program_feature, standing } = response.into_inner();
    let record = answer.ok_or(PeerRecordError::Unknown)?;
    let other_founding = named.filter(|theirs| member.founding().is_some_and(|own| own != *theirs));
    let was_recovered = named.is_some_and(|founding| founding.recoveries > 0);
    Ok(PeerAnswer {
        record,
        was_recovered,
        feature,
        program_feature,
        other_founding,
        standing: standing.filter(|_| other_founding.is_none()),
    })
}
