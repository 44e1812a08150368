//! A gRPC stream that a leader reuses for all its heartbeats to one peer.
//!
//! openraft asks for a new append stream for each heartbeat. Opening a stream costs several times as much as the
//! heartbeat itself, and linearizable reads that fall back to heartbeats would wait for the opening.

use coffer_storage::raft::TypeConfig;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::append_exchange::AppendExchange;
use super::peer::Peer;
use super::peer_error::PeerError;

/// An open append stream for heartbeats, which are sent one at a time.
pub struct Heartbeats {
    /// Feeds heartbeats into `exchange`.
    requests: mpsc::Sender<AppendEntriesRequest<TypeConfig>>,
    exchange: AppendExchange<ReceiverStream<AppendEntriesRequest<TypeConfig>>>,
}

impl Heartbeats {
    /// Opens an append stream to `peer`.
    ///
    /// # Errors
    /// The peer is unreachable or refuses the stream.
    pub async fn open(peer: &Peer) -> Result<Self, PeerError> {
        let (requests, input) = mpsc::channel(1);
        Ok(Self { requests, exchange: peer.open_append(ReceiverStream::new(input)).await? })
    }

    /// Sends one heartbeat and waits for its answer. If this future is cancelled, drop the stream: the next call would
    /// get the answer to the cancelled heartbeat.
    ///
    /// # Errors
    /// The stream has ended, the peer timed out, or the peer's answer is invalid.
    pub async fn ask(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, PeerError> {
        let ended = || PeerError::Ended { unanswered: 1 };
        self.requests.send(request).await.map_err(|_| ended())?;
        self.exchange.next().await.unwrap_or_else(|| Err(ended()))
    }
}
