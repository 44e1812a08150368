//! Calls from this member to one peer, other than Raft's own messages. Every call has a timeout.

use std::future::Future;
use std::io;
use std::time::Duration;

use coffer_proto::internal::v1 as pb;
use coffer_proto::internal::v1::members_client::MembersClient;
use coffer_proto::v1::StateHashResponse;
use coffer_tls::{Dial as _, Stream};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use crate::channels::lazy_channel;
use crate::member::Member;
use crate::transport::Route;
use crate::trust::Showing;

/// The maximum size of a request to the `Members` gRPC service.
pub const MAX_MESSAGE_BYTES: usize = 1 << 20;

/// The maximum size of a response of the `Members` gRPC service. It must fit a report on 10,000 tenants whose key
/// service is down, which contains an error for each tenant.
pub const MAX_ANSWER_BYTES: usize = 16 << 20;

/// Why a call to a peer failed.
#[derive(Debug, thiserror::Error)]
pub enum PeerCallError {
    /// The peer's address is unknown or invalid.
    #[error("{0}")]
    Address(String),
    /// The peer is unreachable or unavailable, or did not answer in time.
    #[error("{0}")]
    Silent(String),
    /// The call ended with an error status other than `Unavailable`. A peer whose version lacks the call answers with
    /// `Unimplemented`.
    #[error("{}: {}", .0.code(), .0.message())]
    Refused(Box<Status>),
}

/// A client for the `Members` service of one peer. Each call waits at most `limit` for its answer.
pub struct PeerCall {
    /// Uses the cached connection, on which the peer's key is checked. For calls that may carry data.
    stub: MembersClient<Channel>,
    /// Uses a new connection that checks only the peer's certificate, for the calls that a sealed member answers too.
    sealed: MembersClient<Channel>,
    route: Route,
    limit: Duration,
}

impl PeerCall {
    /// Creates a client for calls from `member` to its peer `to`. Nothing connects until the first call.
    ///
    /// # Errors
    /// The peer's address is unknown or invalid.
    pub fn new(member: &Member, to: u64, limit: Duration) -> Result<Self, PeerCallError> {
        let address = address(member, to)?;
        let kept = member.peer_channel(to, &address).map_err(PeerCallError::Address)?;
        let sealed = stub(new_channel(member, to, &address, Showing::Certificate)?);
        Ok(Self { stub: stub(kept), sealed, route: member.route(to), limit })
    }

    /// Notifies the peer, even a sealed one, that the customer key is disabled or being deleted.
    ///
    /// # Errors
    /// The peer did not answer in time, or refused the call.
    pub async fn tell_denied(&mut self, fact: pb::DeniedFact) -> Result<(), PeerCallError> {
        let request = self.route.request(fact);
        within(self.limit, self.sealed.tell_denied(request)).await.map(drop)
    }

    /// Asks the peer, even a sealed one, which customer keys its keystore and the replica set's settings name.
    ///
    /// # Errors
    /// The peer did not answer in time, or refused the call.
    pub async fn name_key(&mut self) -> Result<pb::NameKeyResponse, PeerCallError> {
        let request = self.route.request(pb::NameKeyRequest {});
        within(self.limit, self.sealed.name_key(request)).await
    }

    /// Asks the peer to test key settings against KMS, with its own credentials and network.
    ///
    /// # Errors
    /// The peer did not answer in time, or refused the call.
    pub async fn check_kms(
        &mut self,
        request: pb::CheckKmsRequest,
    ) -> Result<pb::CheckKmsResponse, PeerCallError> {
        let request = self.route.request(request);
        within(self.limit, self.sealed.check_kms(request)).await
    }

    /// Asks for the state of the peer's keys.
    ///
    /// # Errors
    /// The peer did not answer in time, or refused the call.
    pub async fn report_keys(
        &mut self,
        request: pb::ReportKeysRequest,
    ) -> Result<pb::ReportKeysResponse, PeerCallError> {
        let request = self.route.request(request);
        within(self.limit, self.stub.report_keys(request)).await
    }

    /// Asks for the peer's clocks, the delay of its disk, and its priority. The peer also fetches the keys of the tenants `tenant_ids`,
    /// and says how many of these tenants it can't serve.
    ///
    /// # Errors
    /// The peer did not answer in time, or refused the call.
    pub async fn report_vitals(&mut self, tenant_ids: Vec<u64>) -> Result<pb::Vitals, PeerCallError> {
        within(self.limit, self.stub.report_vitals(self.route.request(pb::VitalsRequest { tenant_ids })))
            .await
    }

    /// Asks for the state of the tenants on the peer.
    ///
    /// # Errors
    /// The peer did not answer in time, or refused the call.
    pub async fn report_tenants(
        &mut self,
        request: pb::ReportTenantsRequest,
    ) -> Result<pb::ReportTenantsResponse, PeerCallError> {
        within(self.limit, self.stub.report_tenants(self.route.request(request))).await
    }

    /// Asks the peer to unwrap the key in `record`, an encoded tenant record, as a test before the record is stored.
    /// Returns the peer's description of the problem, or an empty string on success.
    ///
    /// # Errors
    /// The peer did not answer in time, or refused the call.
    pub async fn try_tenant_key(&mut self, record: Vec<u8>) -> Result<String, PeerCallError> {
        let request = self.route.request(pb::TryTenantKeyRequest { record: record.into() });
        Ok(within(self.limit, self.stub.try_tenant_key(request)).await?.problem)
    }

    /// Asks the peer whether the peer could serve with the keys that work in `region`, and gives the peer's checks nine tenths of the time
    /// limit. Returns the peer's description of the problem, or an empty string on success.
    ///
    /// # Errors
    /// The peer did not answer in time, or refused the call.
    pub async fn check_successor(&mut self, region: &str) -> Result<String, PeerCallError> {
        let limit_ms = self.limit.mul_f32(0.9).as_millis() as u64;
        let request = self.route.request(pb::CheckSuccessorRequest { region: region.to_owned(), limit_ms });
        Ok(within(self.limit, self.stub.check_successor(request)).await?.problem)
    }

    /// Asks the peer to hash a database, so that the leader can compare the members' data.
    ///
    /// # Errors
    /// The peer did not answer in time, or refused the call.
    pub async fn hash_database(
        &mut self,
        request: pb::HashDatabaseRequest,
    ) -> Result<StateHashResponse, PeerCallError> {
        within(self.limit, self.stub.hash_database(self.route.request(request))).await
    }

    /// Notifies the peer that this member is shutting down and must not become the leader. `incarnation` identifies the
    /// run that is ending. The response says whether the peer is shutting down too.
    ///
    /// # Errors
    /// The peer did not answer in time, or refused the call.
    pub async fn tell_stopping(&mut self, incarnation: u64) -> Result<pb::StoppingResponse, PeerCallError> {
        let request = self.route.request(pb::StoppingRequest { incarnation });
        within(self.limit, self.stub.tell_stopping(request)).await
    }

    /// Waits until the peer has applied the entry at `index`.
    ///
    /// # Errors
    /// The peer did not answer in time, or refused the call.
    pub async fn await_applied(&mut self, index: u64) -> Result<(), PeerCallError> {
        let request = self.route.request(pb::AwaitAppliedRequest { index, confirm_leader: false });
        within(self.limit, self.stub.await_applied(request)).await.map(drop)
    }

    /// Asks the peer to confirm with a majority that the peer is the leader.
    ///
    /// # Errors
    /// The peer did not answer in time, is not the leader, or reaches no majority.
    pub async fn confirm_leader(&mut self) -> Result<(), PeerCallError> {
        let request = self.route.request(pb::AwaitAppliedRequest { index: 0, confirm_leader: true });
        within(self.limit, self.stub.await_applied(request)).await.map(drop)
    }

    /// Forwards a client's command to the peer, which should be the leader, and returns the peer's response.
    ///
    /// # Errors
    /// The peer did not answer in time, or refused the call. It may or may not have run the command.
    pub async fn forward(
        &mut self,
        request: pb::ForwardRequest,
    ) -> Result<pb::ForwardResponse, PeerCallError> {
        let request = self.route.request(request);
        within(self.limit, self.stub.forward(request)).await
    }

    /// Instructs the peer to perform one key operation, such as a step of a rotation. Returns when the operation is
    /// done, or when a long one has started.
    ///
    /// # Errors
    /// The peer did not answer in time, or refused the call. Its next report of its keys shows whether it has performed
    /// the operation.
    pub async fn do_key_work(&mut self, order: pb::KeyWorkOrder) -> Result<pb::KeyWorkResult, PeerCallError> {
        let request: Request<_> = self.route.request(order);
        within(self.limit, self.stub.do_key_work(request)).await
    }
}

/// Makes one call of any gRPC service from `member` to its peer `to`, which must be unsealed. `send` gets the cached
/// connection and the addressed request with `message`, and makes the call.
///
/// # Errors
/// The peer's address is unknown or invalid, the peer did not answer within `limit`, or it refused the call.
pub async fn call_peer<Q, T, F: Future<Output = Result<Response<T>, Status>>>(
    member: &Member,
    to: u64,
    limit: Duration,
    message: Q,
    send: impl FnOnce(Channel, Request<Q>) -> F,
) -> Result<T, PeerCallError> {
    let channel = member.peer_channel(to, &address(member, to)?).map_err(PeerCallError::Address)?;
    within(limit, send(channel, member.route(to).request(message))).await
}

/// Like [`call_peer`], but also reaches a sealed peer. The new connection checks only the peer's certificate, so the
/// call must not carry data.
///
/// # Errors
/// The peer's address is unknown or invalid, the peer did not answer within `limit`, or it refused the call.
pub async fn call_sealed_peer<Q, T, F: Future<Output = Result<Response<T>, Status>>>(
    member: &Member,
    to: u64,
    limit: Duration,
    message: Q,
    send: impl FnOnce(Channel, Request<Q>) -> F,
) -> Result<T, PeerCallError> {
    let channel = new_channel(member, to, &address(member, to)?, Showing::Certificate)?;
    within(limit, send(channel, member.route(to).request(message))).await
}

/// Sends this member's signed statement of the peer keys that it knows to member `to` at `address`, and returns that
/// member's statement. The peer must be unsealed, but need not be in the replica set or have a known key yet.
///
/// # Errors
/// The address is invalid, the peer did not answer within `limit`, or it refused the call.
pub async fn introduce(
    member: &Member,
    to: u64,
    address: &str,
    limit: Duration,
    introduction: pb::Introduction,
) -> Result<pb::Introduction, PeerCallError> {
    let mut stub = stub(new_channel(member, to, address, Showing::AnyKey)?);
    within(limit, stub.introduce(member.route(to).request(introduction))).await
}

/// Like [`PeerCall::name_key`], for the member `to` at `address`, which need not be in the replica set yet.
///
/// # Errors
/// The address is invalid, the member did not answer within `limit`, or it refused the call.
pub async fn name_key_at(
    member: &Member,
    to: u64,
    address: &str,
    limit: Duration,
) -> Result<pb::NameKeyResponse, PeerCallError> {
    let mut stub = stub(new_channel(member, to, address, Showing::Certificate)?);
    within(limit, stub.name_key(member.route(to).request(pb::NameKeyRequest {}))).await
}

/// Opens a connection to the peer `to` at `address`, for a caller that speaks HTTP/2 itself. With TLS, the peer must prove
/// its key, so the connection may carry data. The caller sets the timeout.
///
/// # Errors
/// The address is invalid, the peer is unreachable, or the TLS handshake failed.
pub async fn connect_to_peer(member: &Member, to: u64, address: &str) -> io::Result<Box<dyn Stream>> {
    let address = member.dialled(to, address);
    let (host, _port) = address.rsplit_once(':').ok_or(io::ErrorKind::InvalidInput)?;
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    match member.trust().dial(to, Showing::VerifiedKey) {
        Some(tls) => tls.secure(host.trim_matches(['[', ']']), stream).await,
        None => Ok(Box::new(stream)),
    }
}

/// Creates a client of the `Members` service with the service's size limits.
fn stub(channel: Channel) -> MembersClient<Channel> {
    MembersClient::new(channel)
        .max_decoding_message_size(MAX_ANSWER_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES)
}

/// Looks up the address under which the replica set knows the peer `to`.
fn address(member: &Member, to: u64) -> Result<String, PeerCallError> {
    let unknown = || PeerCallError::Address(format!("this member does not know member {to}"));
    member.peers().remove(&to).ok_or_else(unknown)
}

/// Creates a connection to `to` on which the peer must prove what `showing` demands. It is not cached, because a
/// connection proves only the keys that both ends had when it was opened.
fn new_channel(member: &Member, to: u64, address: &str, showing: Showing) -> Result<Channel, PeerCallError> {
    lazy_channel(member.trust().dial(to, showing), member.dialled(to, address))
        .map_err(PeerCallError::Address)
}

/// Awaits `call` for at most `limit`, and classifies a failure as `Silent` or `Refused`.
async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, PeerCallError> {
    match timeout(limit, call).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        // tonic reports an unreachable peer as `Unavailable`.
        Ok(Err(status)) if status.code() == Code::Unavailable => {
            Err(PeerCallError::Silent(status.message().to_owned()))
        }
        Ok(Err(status)) => Err(PeerCallError::Refused(Box::new(status))),
        Err(_) => Err(PeerCallError::Silent(format!("no answer within {limit:?}"))),
    }
}
