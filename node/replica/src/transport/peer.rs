//! The client through which openraft sends appends, votes and transfers of leadership to one peer. The client's methods
//! for snapshots are in `snapshots.rs`.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1 as pb;
use coffer_proto::internal::v1::raft_client::RaftClient;
use coffer_proto::wire::MAX_PEER_MESSAGE_BYTES;
use coffer_storage::raft::TypeConfig;
use futures::{Stream, StreamExt, stream};
use openraft::OptionalSend;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::RPCError;
use openraft::network::{Backoff, NetBackoff, NetStreamAppend, NetTransferLeader, NetVote, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::append_exchange::{ANSWER_LIMIT, AppendExchange};
use super::convert;
use super::heartbeats::Heartbeats;
use super::peer_error::PeerError;
use super::route::Route;
use super::send_copy::PausedCopy;
use crate::channels::lazy_channel;
use crate::member::Member;
use crate::trust::Showing;

/// The timeout for opening an append stream. It covers only the connection and the response headers, which the peer
/// sends without waiting for Raft or its disk.
const OPEN_LIMIT: Duration = Duration::from_secs(2);

/// How many append requests can be queued until gRPC takes them.
const OUTGOING_APPENDS: usize = 2;

/// The pauses between retries to an unreachable peer, in milliseconds. The last pause repeats, so a peer that returns
/// is noticed within half a second, and a peer that stays down costs about two calls a second.
const BACKOFF_MS: [u64; 4] = [50, 100, 200, 400];

/// openraft's client for one peer. All clients for the same peer and purpose share one connection, except for
/// streams of log entries: see `Peer::redialling`.
pub struct Peer {
    /// The local member, which makes the calls.
    pub(super) member: Arc<Member>,
    /// The id of the called member.
    pub(super) target: u64,
    pub(super) route: Route,
    /// A copy that has sent all databases and that the next snapshot attempt will finish (see `send_copy.rs`). Only
    /// snapshot clients set this.
    pub(super) paused_copy: Option<Box<PausedCopy>>,
    /// The connection, or the error message if the peer's address is invalid.
    channel: Result<Channel, String>,
    /// The idle stream on which the next heartbeat is sent. Only heartbeat clients set this.
    heartbeats: Option<Heartbeats>,
    is_for_heartbeats: bool,
    /// The address to which each stream of log entries opens a new connection; `None` to use `channel` for all streams.
    redial_address: Option<String>,
}

impl Peer {
    /// Creates a client of member `target`. `channel` is the connection, or the error message if the peer's address is
    /// invalid. In that case every call fails with the message.
    pub(super) fn new(member: Arc<Member>, target: u64, channel: Result<Channel, String>) -> Self {
        let route = member.route(target);
        Self {
            member,
            target,
            route,
            paused_copy: None,
            channel,
            heartbeats: None,
            is_for_heartbeats: false,
            redial_address: None,
        }
    }

    /// Has each stream of log entries open a new connection to `address`, and close the previous one.
    ///
    /// The buffers of a connection keep earlier entries until later ones happen to overwrite them, and entries contain the
    /// managed keys of tenants. So a follower that must shred such a key ends its stream, which frees the buffers at both ends.
    pub(super) fn redialling(self, address: String) -> Self {
        Self { redial_address: Some(address), ..self }
    }

    /// Turns this client into a heartbeat client. Each `stream_append` then sends only its first request and yields one
    /// answer, and successive calls reuse one gRPC stream.
    pub(super) fn for_heartbeats(self) -> Self {
        Self { is_for_heartbeats: true, ..self }
    }

    /// Sends a heartbeat and returns the peer's answer. Uses the stream of the previous heartbeat if there is one, and
    /// retries once on a new stream if that fails. A stream is kept only after a success, because the peer ends the
    /// stream after a conflict or a higher vote.
    async fn heartbeat(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, PeerError> {
        // The stream is taken out of `self`, so that a stream with an unanswered heartbeat is never used again.
        if let Some(mut open) = self.heartbeats.take()
            && let Ok(answer) = open.ask(request.clone()).await
        {
            self.heartbeats = answer.is_ok().then_some(open);
            return Ok(answer);
        }
        let mut new = Heartbeats::open(self).await?;
        let answer = new.ask(request).await?;
        self.heartbeats = answer.is_ok().then_some(new);
        Ok(answer)
    }

    /// Returns a gRPC client on the peer's connection, with the limit on the size of messages between members.
    ///
    /// # Errors
    /// `PeerError::Address` if the peer's address is invalid.
    pub(super) fn stub(&self) -> Result<RaftClient<Channel>, PeerError> {
        let channel = self.channel.clone().map_err(PeerError::Address)?;
        Ok(RaftClient::new(channel)
            .max_decoding_message_size(MAX_PEER_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_PEER_MESSAGE_BYTES))
    }

    /// Asks the peer for its vote, or with `pre_vote` whether it would grant its vote. Also records the state that the
    /// peer reports about itself, for the rollback check at the peer's next start.
    async fn ask_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        option: &RPCOption,
        pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>, PeerError> {
        let mut stub = self.stub()?;
        let message = convert::vote_request_to_pb(&request, self.member.stamp());
        let request = self.route.request(message);
        let call = async { if pre_vote { stub.pre_vote(request).await } else { stub.vote(request).await } };
        let response = within("vote", option.soft_ttl(), call).await?;
        if let Some(stamp) = &response.stamp {
            self.member.note(self.target, stamp);
        }
        convert::vote_response_from_pb(&response).map_err(|error| PeerError::Nonsense(error.to_string()))
    }

    /// Opens an append stream that sends the requests from `input`, with the default timeout for each answer.
    pub(super) async fn open_append<S>(&self, input: S) -> Result<AppendExchange<S>, PeerError>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
    {
        self.open_append_within(input, ANSWER_LIMIT).await
    }

    /// Opens an append stream that sends the requests from `input`. `limit` is the timeout for each answer.
    pub(super) async fn open_append_within<S>(
        &self,
        input: S,
        limit: Duration,
    ) -> Result<AppendExchange<S>, PeerError>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
    {
        let mut stub = self.stub()?;
        let (requests, outgoing) = mpsc::channel::<pb::AppendRequest>(OUTGOING_APPENDS);
        let request = self.route.request(ReceiverStream::new(outgoing));
        let responses = within("answer to the opening of a stream", OPEN_LIMIT, stub.append(request)).await?;
        Ok(AppendExchange::new(self.member.clone(), self.target, input, requests, responses, limit))
    }
}

/// Waits at most `limit` for a gRPC call, and returns its response. `what` names the awaited response in the timeout
/// error.
pub(super) async fn within<T>(
    what: &'static str,
    limit: Duration,
    call: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, PeerError> {
    match timeout(limit, call).await {
        Ok(answer) => Ok(answer?.into_inner()),
        Err(_) => Err(PeerError::Silent { what, limit }),
    }
}

impl NetStreamAppend<TypeConfig> for Peer {
    /// Sends the requests from `input` to the peer, and returns the stream of answers. That stream ends after the first
    /// answer that is not a success.
    ///
    /// `_option` is ignored. Its timeout is derived from the heartbeat interval, which says nothing about how long an
    /// append may take, so this module has its own timeouts. Every wait needs one: openraft never cancels a stream, and
    /// sends a peer no further heartbeat while a heartbeat is unanswered.
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        if let Some(address) = &self.redial_address {
            self.channel = lazy_channel(self.member.trust().dial(self.target, Showing::VerifiedKey), address);
        }
        Box::pin(async move {
            // Take the first request before connecting. openraft's backoff between retries happens inside the request
            // stream. If this failed without polling that stream, openraft would retry an unreachable peer thousands of
            // times per second.
            let mut input = input;
            let Some(first) = input.next().await else {
                return Ok(Box::pin(stream::empty()) as BoxStream<'s, _>);
            };
            if self.is_for_heartbeats {
                let answer = self.heartbeat(first).await?;
                return Ok(Box::pin(stream::iter([Ok(answer)])) as BoxStream<'s, _>);
            }
            let exchange = self.open_append(stream::iter([first]).chain(input)).await?;
            let answers = stream::unfold(Some(exchange), |exchange| async move {
                let mut exchange = exchange?;
                let answer = exchange.next().await?;
                let goes_on = matches!(answer, Ok(Ok(_)));
                Some((answer.map_err(RPCError::from), goes_on.then_some(exchange)))
            });
            let answers: BoxStream<'s, _> = Box::pin(answers);
            Ok(answers)
        })
    }
}

impl NetVote<TypeConfig> for Peer {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        Ok(self.ask_vote(request, &option, false).await?)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        Ok(self.ask_vote(request, &option, true).await?)
    }
}

impl NetTransferLeader<TypeConfig> for Peer {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut stub = self.stub()?;
        let next_term = request.from_leader().leader_id.term + 1;
        let is_by_operator =
            self.member.serving().is_ok_and(|serving| serving.is_operators_choice(next_term));
        let call =
            stub.transfer_leader(self.route.request(convert::transfer_to_pb(&request, is_by_operator)));
        let response = within("answer to a transfer of leadership", option.soft_ttl(), call).await?;
        if response.accepted {
            return Ok(Ok(()));
        }
        // The response doesn't say why the peer refused, so this error is only a placeholder. openraft logs the error
        // and continues, whichever it is.
        Ok(Err(TransferLeaderError::LogNotFlushed { expected: request.last_log_id().copied(), actual: None }))
    }
}

impl NetBackoff<TypeConfig> for Peer {
    fn backoff(&self) -> Option<Backoff> {
        let last = BACKOFF_MS[BACKOFF_MS.len() - 1];
        let pauses = BACKOFF_MS.into_iter().chain(std::iter::repeat(last));
        Some(Backoff::new(pauses.map(Duration::from_millis)))
    }
}
