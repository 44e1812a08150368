//! Sends a copy to a peer, when openraft asks for a snapshot.
//!
//! openraft offers a snapshot at some entry, and after a success sends the log from that entry on. After a long copy, that log is
//! gone. So the attempt that has sent the databases pauses the copy and fails. openraft at once offers a recent entry, and that
//! attempt ends the copy.

use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1::copy_step::Step;
use coffer_proto::internal::v1::raft_client::RaftClient;
use coffer_proto::internal::v1::{CopyAnswer, CopyChunk, CopyState, ReadExportRequest};
use coffer_proto::wire::{APPEND_TARGET_BYTES, MAX_PEER_MESSAGE_BYTES};
use coffer_storage::raft::{LogId, Vote, wire};
use coffer_storage::{CopyLink, CopySender, Engine, StorageError, blocking};
use futures::stream;
use openraft::raft::{AppendEntriesRequest, AppendError};
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;

use super::convert;
use super::copy_exchange::CopyExchange;
use super::peer::Peer;
use super::peer_error::PeerError;
use crate::leadership::wait_applied;
use crate::member::Member;
use crate::peer_calls::{PeerCallError, call_peer};
use crate::time::Deadline;

/// How long a new leader waits to apply what its predecessor has copied. It may be unable to, if its majority needs the receiver.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a former leader may take for some chunks, and the pause before it is asked again.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(30);
const EXPORT_PAUSE: Duration = Duration::from_millis(250);

/// Why an attempt has ended without an installed copy.
#[derive(Debug, thiserror::Error)]
pub(super) enum CopyError {
    /// The peer or the link has failed.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// This member can't read its data.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// A copy that lacks only its end.
pub(super) struct PausedCopy {
    exchange: CopyExchange,
    sender: CopySender,
}

/// One attempt to bring a peer to the entry that openraft has offered, or further.
pub(super) struct Attempt {
    pub engine: Arc<Engine>,
    pub vote: Vote,
    pub offered: LogId,
}

impl Attempt {
    /// Continues the copy of which the peer's `first` answer tells. Returns the peer's vote, or `None` if the copy was paused.
    pub async fn run(
        &self,
        peer: &mut Peer,
        exchange: CopyExchange,
        first: CopyAnswer,
    ) -> Result<Option<Vote>, CopyError> {
        let purged = peer.member.log().and_then(|log| log.purged());
        if let Some(applied) =
            first.applied.as_ref().map(wire::log_id_from_pb).filter(|applied| Some(*applied) >= purged)
        {
            drop(exchange);
            return self.send_entries(peer, applied.min(self.offered)).await.map(Some);
        }
        let copy =
            self.send_databases(&peer.member, peer.target, exchange, first.state.unwrap_or_default()).await?;
        if copy.sender.through() <= self.offered.index {
            return self.finish(&peer.member, copy).await.map(Some);
        }
        peer.paused_copy = Some(Box::new(copy));
        Ok(None)
    }

    /// Ends a copy. Returns the peer's vote.
    pub async fn finish(
        &self,
        member: &Member,
        PausedCopy { mut exchange, sender }: PausedCopy,
    ) -> Result<Vote, CopyError> {
        let vote = self.vote;
        let answer = drive(member, &mut exchange, move |link| sender.finish(link, &vote)).await?;
        let vote = convert::required_vote("answer to a copy", answer.vote.as_ref());
        Ok(vote.map_err(|error| PeerError::Nonsense(error.to_string()))?)
    }

    async fn send_databases(
        &self,
        member: &Member,
        receiver: u64,
        mut exchange: CopyExchange,
        state: CopyState,
    ) -> Result<PausedCopy, CopyError> {
        tracing::info!(
            peer = receiver,
            databases_there = state.databases.len(),
            "copying the data to a member"
        );
        drop(
            wait_applied(&self.engine, CopySender::last_index(&state), &Deadline::after(APPLY_TIMEOUT)).await,
        );
        let engine = self.engine.clone();
        let work = move |link: &mut Link| {
            let mut sender = CopySender::begin(&engine, receiver, &state, link)?;
            sender.send_databases(link).map(|()| sender)
        };
        let sender = drive(member, &mut exchange, work).await?;
        Ok(PausedCopy { exchange, sender })
    }

    /// Sends the log after `previous` to a peer that has installed a copy, but whose answer was lost. openraft would ask for
    /// snapshots until one succeeds.
    async fn send_entries(&self, peer: &mut Peer, mut previous: LogId) -> Result<Vote, CopyError> {
        loop {
            let log = peer.member.log().ok_or(StorageError::Closed)?;
            let entries = blocking(|| {
                log.read_entries(previous.index + 1, self.offered.index + 1, APPEND_TARGET_BYTES)
            });
            let entries = entries.map_err(|_| PeerError::TooFarBehind)?;
            let last = entries.last().map_or(previous, |entry| entry.log_id);
            let request = AppendEntriesRequest {
                vote: self.vote,
                prev_log_id: Some(previous),
                entries,
                leader_commit: Some(last),
            };
            match peer.open_append(stream::iter([request])).await?.next().await.transpose()? {
                Some(Ok(Some(matched))) if matched == self.offered => return Ok(self.vote),
                Some(Ok(Some(matched))) => previous = matched,
                Some(Err(AppendError::HigherVote(vote))) => return Ok(vote),
                _ => return Err(PeerError::Ended { unanswered: 1 }.into()),
            }
        }
    }
}

/// What the sender's thread asks of the task that owns the stream.
enum Request {
    Send(Step),
    Call(Step, oneshot::Sender<CopyAnswer>),
    ReadExport(u64, ReadExportRequest, oneshot::Sender<Option<Vec<CopyChunk>>>),
}

struct Link(mpsc::Sender<Request>);

impl Link {
    fn ask<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Result<T, StorageError> {
        let (reply, replied) = oneshot::channel();
        self.0.blocking_send(request(reply)).map_err(|_| StorageError::Cancelled)?;
        replied.blocking_recv().map_err(|_| StorageError::Cancelled)
    }
}

impl CopyLink for Link {
    fn send(&mut self, step: Step) -> Result<(), StorageError> {
        self.0.blocking_send(Request::Send(step)).map_err(|_| StorageError::Cancelled)
    }

    fn call(&mut self, step: Step) -> Result<CopyAnswer, StorageError> {
        self.ask(|reply| Request::Call(step, reply))
    }

    fn read_export(
        &mut self,
        source: u64,
        request: ReadExportRequest,
    ) -> Result<Option<Vec<CopyChunk>>, StorageError> {
        self.ask(|reply| Request::ReadExport(source, request, reply))
    }
}

/// Runs `work` on a thread, and serves its requests. If this future ends first, the thread ends at its next request.
async fn drive<T: Send + 'static>(
    member: &Member,
    exchange: &mut CopyExchange,
    work: impl FnOnce(&mut Link) -> Result<T, StorageError> + Send + 'static,
) -> Result<T, CopyError> {
    let (requests, mut queue) = mpsc::channel(1);
    let thread = tokio::task::spawn_blocking(move || work(&mut Link(requests)));
    loop {
        let request = tokio::select! {
            request = queue.recv() => request,
            answer = exchange.answer(), if exchange.is_waiting() => {
                answer?;
                continue;
            }
        };
        match request {
            Some(Request::Send(step)) => exchange.send(step).await?,
            Some(Request::Call(step, reply)) => {
                exchange.send(step).await?;
                drop(reply.send(exchange.last_answer().await?));
            }
            Some(Request::ReadExport(source, request, reply)) => {
                drop(reply.send(read_export(member, source, request).await))
            }
            None => break,
        }
    }
    Ok(thread.await.map_err(|error| StorageError::io("send a copy", std::io::Error::other(error)))??)
}

async fn read_export(member: &Member, source: u64, request: ReadExportRequest) -> Option<Vec<CopyChunk>> {
    let call = |channel, request| async move {
        RaftClient::new(channel).max_decoding_message_size(MAX_PEER_MESSAGE_BYTES).read_export(request).await
    };
    match call_peer(member, source, EXPORT_TIMEOUT, request, call).await {
        Ok(answer) => Some(answer.chunks),
        // The member was removed from the replica set.
        Err(PeerCallError::Address(_)) => Some(Vec::new()),
        Err(PeerCallError::Silent(_) | PeerCallError::Refused(_)) => {
            sleep(EXPORT_PAUSE).await;
            None
        }
    }
}
