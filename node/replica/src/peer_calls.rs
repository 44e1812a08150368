//! Calls to one peer, other than those of Raft. Each has a limit in time.

use std::future::Future;
use std::time::Duration;

use coffer_proto::internal::v1 as pb;
use coffer_proto::internal::v1::members_client::MembersClient;
use coffer_proto::v1::StateHashResponse;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status, Streaming};

use crate::channels::lazy_channel;
use crate::member::Member;
use crate::transport::Route;
use crate::trust::Showing;

/// The largest request of this service.
pub const MAX_MESSAGE_BYTES: usize = 1 << 20;

/// Its largest answer: a report on 10,000 tenants whose key service is down has each one's error.
pub const MAX_ANSWER_BYTES: usize = 16 << 20;

/// Why a peer gave no answer.
#[derive(Debug, thiserror::Error)]
pub enum PeerCallError {
    /// Its address is not known, or cannot be one.
    #[error("{0}")]
    Address(String),
    /// It cannot be reached, or does not answer in time.
    #[error("{0}")]
    Silent(String),
    /// It answered with a refusal.
    #[error("{}: {}", .0.code(), .0.message())]
    Refused(Box<Status>),
}

/// The calls to one peer. Each waits for its answer at most `limit`.
pub struct PeerCall {
    stub: MembersClient<Channel>,
    /// For the calls that a sealed member answers too.
    sealed: MembersClient<Channel>,
    route: Route,
    limit: Duration,
}

impl PeerCall {
    /// Calls from `member` to its peer `to`.
    ///
    /// # Errors
    /// The peer's address is not known, or cannot be one.
    pub fn new(member: &Member, to: u64, limit: Duration) -> Result<Self, PeerCallError> {
        let address = address(member, to)?;
        let kept = member.peer_channel(to, &address).map_err(PeerCallError::Address)?;
        let sealed = stub(new_channel(member, to, &address, Showing::Certificate)?);
        Ok(Self { stub: stub(kept), sealed, route: Route::new(member.identity(), to), limit })
    }

    /// Tells that the key is disabled or being deleted.
    ///
    /// # Errors
    /// There was no answer.
    pub async fn tell_denied(&mut self, fact: pb::DeniedFact) -> Result<(), PeerCallError> {
        let request = self.route.request(fact);
        within(self.limit, self.sealed.tell_denied(request)).await.map(drop)
    }

    /// Asks under which customer keys the peer and the cluster are.
    ///
    /// # Errors
    /// There was no answer.
    pub async fn name_key(&mut self) -> Result<pb::NameKeyResponse, PeerCallError> {
        let request = self.route.request(pb::NameKeyRequest {});
        within(self.limit, self.sealed.name_key(request)).await
    }

    /// Has the peer try settings against KMS.
    ///
    /// # Errors
    /// There was no answer.
    pub async fn check_kms(
        &mut self,
        request: pb::CheckKmsRequest,
    ) -> Result<pb::CheckKmsResponse, PeerCallError> {
        let request = self.route.request(request);
        within(self.limit, self.sealed.check_kms(request)).await
    }

    /// Asks what the peer's keys are.
    ///
    /// # Errors
    /// There was no answer.
    pub async fn report_keys(
        &mut self,
        request: pb::ReportKeysRequest,
    ) -> Result<pb::ReportKeysResponse, PeerCallError> {
        let request = self.route.request(request);
        within(self.limit, self.stub.report_keys(request)).await
    }

    /// Asks how the tenants are on the peer.
    ///
    /// # Errors
    /// There was no answer, or the peer's version doesn't support the call.
    pub async fn report_tenants(
        &mut self,
        request: pb::ReportTenantsRequest,
    ) -> Result<pb::ReportTenantsResponse, PeerCallError> {
        within(self.limit, self.stub.report_tenants(self.route.request(request))).await
    }

    /// Has the peer unwrap the key in an encoded record of a tenant. Returns what went wrong, or nothing.
    ///
    /// # Errors
    /// There was no answer.
    pub async fn try_tenant_key(&mut self, record: Vec<u8>) -> Result<String, PeerCallError> {
        let request = self.route.request(pb::TryTenantKeyRequest { record: record.into() });
        Ok(within(self.limit, self.stub.try_tenant_key(request)).await?.problem)
    }

    /// Asks for the peer's copy of a tenant's database. The limit covers only the beginning of the stream.
    ///
    /// # Errors
    /// There was no answer, or the peer's version doesn't support the call.
    pub async fn send_image(
        &mut self,
        request: pb::SendImageRequest,
    ) -> Result<Streaming<pb::ImagePart>, PeerCallError> {
        within(self.limit, self.stub.send_image(self.route.request(request))).await
    }

    /// Has the peer hash a database.
    ///
    /// # Errors
    /// There was no answer, or the peer's version doesn't support the call.
    pub async fn hash_database(
        &mut self,
        request: pb::HashDatabaseRequest,
    ) -> Result<StateHashResponse, PeerCallError> {
        within(self.limit, self.stub.hash_database(self.route.request(request))).await
    }

    /// Reports that this member is shutting down; returns whether the peer is, too.
    ///
    /// # Errors
    /// There was no answer, or the peer's version doesn't support the call.
    pub async fn tell_stopping(&mut self, incarnation: u64) -> Result<pb::StoppingResponse, PeerCallError> {
        let request = self.route.request(pb::StoppingRequest { incarnation });
        within(self.limit, self.stub.tell_stopping(request)).await
    }

    /// Waits until the peer has applied the entry at `index`.
    ///
    /// # Errors
    /// There was no answer, or the peer's version doesn't support the call.
    pub async fn await_applied(&mut self, index: u64) -> Result<(), PeerCallError> {
        let request = self.route.request(pb::AwaitAppliedRequest { index, confirm_leader: false });
        within(self.limit, self.stub.await_applied(request)).await.map(drop)
    }

    /// Has a majority confirm that the peer leads. A peer of an earlier version only shows that it serves.
    ///
    /// # Errors
    /// There was no answer, or no such majority.
    pub async fn confirm_leader(&mut self) -> Result<(), PeerCallError> {
        let request = self.route.request(pb::AwaitAppliedRequest { index: 0, confirm_leader: true });
        within(self.limit, self.stub.await_applied(request)).await.map(drop)
    }

    /// Has the peer, which should lead, run a client's command.
    ///
    /// # Errors
    /// There was no answer: it may or may not have run it.
    pub async fn forward(
        &mut self,
        request: pb::ForwardRequest,
    ) -> Result<pb::ForwardResponse, PeerCallError> {
        let request = self.route.request(request);
        within(self.limit, self.stub.forward(request)).await
    }

    /// Has the peer do a piece of key work.
    ///
    /// # Errors
    /// There was no answer: it may or may not have done it, and its next report says.
    pub async fn do_key_work(&mut self, order: pb::KeyWorkOrder) -> Result<pb::KeyWorkResult, PeerCallError> {
        let request: Request<_> = self.route.request(order);
        within(self.limit, self.stub.do_key_work(request)).await
    }
}

/// One call of another service from `member` to its peer `to`, which must be unsealed.
///
/// # Errors
/// There was no answer within `limit`.
pub async fn call_peer<Q, T, F: Future<Output = Result<Response<T>, Status>>>(
    member: &Member,
    to: u64,
    limit: Duration,
    message: Q,
    send: impl FnOnce(Channel, Request<Q>) -> F,
) -> Result<T, PeerCallError> {
    let channel = member.peer_channel(to, &address(member, to)?).map_err(PeerCallError::Address)?;
    within(limit, send(channel, Route::new(member.identity(), to).request(message))).await
}

/// As [`call_peer`], for a call without data: the peer shows only its certificate.
///
/// # Errors
/// There was no answer within `limit`.
pub async fn call_sealed_peer<Q, T, F: Future<Output = Result<Response<T>, Status>>>(
    member: &Member,
    to: u64,
    limit: Duration,
    message: Q,
    send: impl FnOnce(Channel, Request<Q>) -> F,
) -> Result<T, PeerCallError> {
    let channel = new_channel(member, to, &address(member, to)?, Showing::Certificate)?;
    within(limit, send(channel, Route::new(member.identity(), to).request(message))).await
}

/// Exchanges introductions with `to` at `address`, which need not be a member yet.
///
/// # Errors
/// There was no answer within `limit`.
pub async fn introduce(
    member: &Member,
    to: u64,
    address: &str,
    limit: Duration,
    introduction: pb::Introduction,
) -> Result<pb::Introduction, PeerCallError> {
    let mut stub = stub(new_channel(member, to, address, Showing::AnyKey)?);
    within(limit, stub.introduce(Route::new(member.identity(), to).request(introduction))).await
}

fn stub(channel: Channel) -> MembersClient<Channel> {
    MembersClient::new(channel)
        .max_decoding_message_size(MAX_ANSWER_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

fn address(member: &Member, to: u64) -> Result<String, PeerCallError> {
    let unknown = || PeerCallError::Address(format!("this member does not know member {to}"));
    member.peers().remove(&to).ok_or_else(unknown)
}

/// Not kept: a connection shows the keys that both ends had when it was made.
fn new_channel(member: &Member, to: u64, address: &str, showing: Showing) -> Result<Channel, PeerCallError> {
    lazy_channel(member.trust().dial(to, showing), member.dialled(to, address))
        .map_err(PeerCallError::Address)
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, PeerCallError> {
    match timeout(limit, call).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        // What the transport says of a peer that is away.
        Ok(Err(status)) if status.code() == Code::Unavailable => {
            Err(PeerCallError::Silent(status.message().to_owned()))
        }
        Ok(Err(status)) => Err(PeerCallError::Refused(Box::new(status))),
        Err(_) => Err(PeerCallError::Silent(format!("no answer within {limit:?}"))),
    }
}
