//! Sends a copy of the databases to a peer when openraft asks for a snapshot. `CopySender` in the storage crate decides
//! what to send, and this module connects it to the gRPC stream.
//!
//! openraft offers a snapshot at some log entry, and after a success it replicates the log from that entry on. After a
//! long copy, that part of the log has been purged, and the peer would need another snapshot. So the attempt that has
//! sent the databases pauses the copy and returns an error. openraft then offers a snapshot at a recent entry, and that
//! second attempt quickly finishes the copy.

use std::sync::Arc;
use std::time::Duration;

use coffer_keyring::DatabaseId;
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

/// How long a new leader waits to apply the entries that its predecessor has already copied to the peer. The wait needs
/// a limit, because the leader can't commit those entries if its majority depends on that peer.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout for a `ReadExport` call, which fetches chunks of a source snapshot from a former leader.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after a failed `ReadExport` call, before the former leader is asked again.
const EXPORT_PAUSE: Duration = Duration::from_millis(250);

/// Why an attempt has ended without an installed copy.
#[derive(Debug, thiserror::Error)]
pub(super) enum CopyError {
    /// The peer or the connection has failed.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// This member can't read its data.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// A copy that has sent all databases except the admin database, and keeps its stream open until the next attempt
/// finishes the copy.
pub(super) struct PausedCopy {
    exchange: CopyExchange,
    sender: CopySender,
}

/// One attempt to bring a peer to the log entry that openraft has offered, or further.
pub(super) struct Attempt {
    pub engine: Arc<Engine>,
    /// The vote under which this member leads.
    pub vote: Vote,
    /// The last log id of the snapshot that openraft has offered. After a success, openraft replicates the entries
    /// after this id.
    pub offered: LogId,
    /// The only database to send, if the peer has requested the copy for a repair.
    pub only: Option<DatabaseId>,
}

impl Attempt {
    /// Starts or resumes a copy on a newly opened stream. `first` is the peer's answer to the `Start` step, with the
    /// progress that the peer has saved. Returns the peer's vote, or `None` if the copy was paused and stored in
    /// `peer.paused_copy`.
    pub async fn run(
        &self,
        peer: &mut Peer,
        exchange: CopyExchange,
        first: CopyAnswer,
    ) -> Result<Option<Vote>, CopyError> {
        let purged = peer.member.log().and_then(|log| log.purged());
        // If the log still has all entries after the last one that the peer has applied, the peer needs no copy.
        if let Some(applied) =
            first.applied.as_ref().map(wire::log_id_from_pb).filter(|applied| Some(*applied) >= purged)
        {
            drop(exchange);
            return self.send_entries(peer, applied.min(self.offered)).await.map(Some);
        }
        let copy =
            self.send_databases(&peer.member, peer.target, exchange, first.state.unwrap_or_default()).await?;
        // If the copy has not passed the offered entry, the log after that entry is still kept, so no second attempt is
        // needed.
        if copy.sender.through() <= self.offered.index {
            return self.finish(&peer.member, copy).await.map(Some);
        }
        peer.paused_copy = Some(Box::new(copy));
        Ok(None)
    }

    /// Sends the remaining writes and the admin database, and waits until the peer has installed the copy. Returns the
    /// peer's vote.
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

    /// Sends member `receiver` the databases that it lacks according to its saved `state`, except the admin database.
    /// Returns the copy, which is then ready for `finish`.
    pub async fn send_databases(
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
        // A former leader may have copied entries that this member has not applied yet. Databases that are ahead of
        // this member would have to be sent again, so try to catch up first. After a timeout, continue anyway.
        drop(
            wait_applied(&self.engine, CopySender::last_index(&state), &Deadline::after(APPLY_TIMEOUT)).await,
        );
        let (engine, only) = (self.engine.clone(), self.only);
        let work = move |link: &mut Link| {
            let mut sender = CopySender::begin(&engine, receiver, only, &state, link)?;
            sender.send_databases(link).map(|()| sender)
        };
        let sender = drive(member, &mut exchange, work).await?;
        Ok(PausedCopy { exchange, sender })
    }

    /// Sends the log entries after `previous`, up to the offered entry, as ordinary appends. Returns the leader's own
    /// vote after a success, or the peer's vote if that is higher.
    ///
    /// This serves a peer that has installed a copy but whose answer was lost. openraft keeps asking for snapshots
    /// until an attempt succeeds, although the log is enough for that peer.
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

/// What the blocking thread of the `CopySender` asks of the async task that owns the stream.
enum Request {
    /// Send the step without waiting for its answer.
    Send(Step),
    /// Send the step, and reply with the peer's answer.
    Call(Step, oneshot::Sender<CopyAnswer>),
    /// Fetch chunks of a source snapshot from the former leader with this id, and reply with the result of
    /// `read_export`.
    ReadExport(u64, ReadExportRequest, oneshot::Sender<Option<Vec<CopyChunk>>>),
}

/// The `CopyLink` of the blocking thread, which forwards each operation to `drive`. All operations fail with
/// `Cancelled` once `drive` has ended.
struct Link(mpsc::Sender<Request>);

impl Link {
    /// Sends the request that `request` builds around a reply channel, and blocks until the reply arrives.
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

/// Runs `work` on a blocking thread, carries out the thread's requests on `exchange`, and returns the result of `work`.
/// If this future fails or is dropped first, the thread ends at its next request.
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
            // Keep reading answers while the thread is busy, so that the window opens and a failed peer is noticed.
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
            // `work` has returned and dropped its `Link`.
            None => break,
        }
    }
    Ok(thread.await.map_err(|error| StorageError::io("send a copy", std::io::Error::other(error)))??)
}

/// Fetches the next chunks of a source snapshot from the former leader `source`. Returns an empty list if the source
/// snapshot is gone for good. Returns `None`, after a pause, if the call failed and may be retried.
async fn read_export(member: &Member, source: u64, request: ReadExportRequest) -> Option<Vec<CopyChunk>> {
    let call = |channel, request| async move {
        RaftClient::new(channel).max_decoding_message_size(MAX_PEER_MESSAGE_BYTES).read_export(request).await
    };
    match call_peer(member, source, EXPORT_TIMEOUT, request, call).await {
        Ok(answer) => Some(answer.chunks),
        // A former leader without a known address was removed from the replica set, and its source snapshot with it.
        Err(PeerCallError::Address(_)) => Some(Vec::new()),
        Err(PeerCallError::Silent(_) | PeerCallError::Refused(_)) => {
            sleep(EXPORT_PAUSE).await;
            None
        }
    }
}
