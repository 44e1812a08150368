//! A shared stream for a leader's heartbeats to one peer.
//!
//! openraft requests a stream for each heartbeat. Opening one costs several times as much as the heartbeat, and every
//! linearizable read waits for one.

use coffer_storage::raft::TypeConfig;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::append_exchange::AppendExchange;
use super::peer::Peer;
use super::peer_error::PeerError;

/// An open stream with no heartbeat under way.
pub struct Heartbeats {
    requests: mpsc::Sender<AppendEntriesRequest<TypeConfig>>,
    exchange: AppendExchange<ReceiverStream<AppendEntriesRequest<TypeConfig>>>,
}

impl Heartbeats {
    /// Opens a stream to `peer`.
    ///
    /// # Errors
    /// The peer cannot be reached or takes no stream.
    pub async fn open(peer: &Peer) -> Result<Self, PeerError> {
        let (requests, input) = mpsc::channel(1);
        Ok(Self { requests, exchange: peer.open_append(ReceiverStream::new(input)).await? })
    }

    /// Sends one heartbeat and waits for its answer. If the wait is cancelled, the stream can't be used again.
    ///
    /// # Errors
    /// The stream has ended, the peer timed out, or its answer is invalid.
    pub async fn ask(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, PeerError> {
        let ended = || PeerError::Ended { unanswered: 1 };
        self.requests.send(request).await.map_err(|_| ended())?;
        self.exchange.next().await.unwrap_or_else(|| Err(ended()))
    }
}
