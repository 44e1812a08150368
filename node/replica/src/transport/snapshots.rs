//! Handles openraft's requests to send a snapshot to a peer.
//!
//! The peer gets a *copy*, which sends one database at a time and can be resumed (`send_copy.rs`).

use std::time::Duration;

use coffer_storage::raft::{Snapshot, TypeConfig, Vote};
use coffer_storage::{SnapshotSource, StorageError};
use metrics::counter;
use openraft::OptionalSend;
use openraft::errors::{ErrorSource, ReplicationClosed, StreamingError};
use openraft::impls::BoxedErrorSource;
use openraft::network::{NetSnapshot, RPCOption};
use openraft::raft::SnapshotResponse;
use tokio::time::sleep;
use tonic::Status;

use super::copy_exchange::CopyExchange;
use super::peer::Peer;
use super::peer_error::PeerError;
use super::send_copy::{Attempt, CopyError};

/// The name of the metric that counts attempts to send a snapshot. Its label `outcome` is `installed`, `cancelled` or
/// `failed`.
pub const SNAPSHOTS_SENT: &str = "coffer_snapshots_sent_total";

/// The fixed part of the pause after a failed attempt at a copy. openraft would often retry at once, and each attempt
/// examines every database on both members.
const PAUSE: Duration = Duration::from_millis(250);
/// What each database adds to the pause after a failed attempt at a copy.
const PAUSE_PER_DATABASE: Duration = Duration::from_micros(500);

impl NetSnapshot<TypeConfig> for Peer {
    type SnapshotData = SnapshotSource;

    /// Makes one attempt to bring the peer up to `snapshot` or beyond, and returns the peer's vote. `cancel` resolves
    /// when openraft no longer needs the transfer.
    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let sent = tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            sent = self.send_snapshot(vote, snapshot, option.hard_ttl()) => sent,
        };
        // A paused copy returns an error so that openraft makes another attempt. It is not counted as a failure.
        let sent = sent.transpose().ok_or(PeerError::Ended { unanswered: 0 })?;
        let outcome = match &sent {
            Ok(_) => "installed",
            Err(StreamingError::Closed(_)) => "cancelled",
            Err(_) => "failed",
        };
        counter!(SNAPSHOTS_SENT, "outcome" => outcome).increment(1);
        sent.map(SnapshotResponse::new)
    }
}

impl Peer {
    /// Sends a copy, or finishes a paused copy. Returns the peer's vote, or `None` if the copy was paused and needs
    /// another attempt. `limit` is how long the peer may be silent during a copy (`raft.snapshot_timeout`).
    async fn send_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        limit: Duration,
    ) -> Result<Option<Vote>, StreamingError<TypeConfig>> {
        let offered = snapshot.meta.last_log_id;
        // A copy doesn't read the view that openraft has offered. The view's pins would keep databases open, and their
        // old data on the disk, for the whole transfer.
        drop(snapshot);
        let engine = self.member.serving().ok().map(|serving| serving.engine.clone());
        let (Some(engine), Some(offered)) = (engine, offered) else {
            return Err(PeerError::from(Status::unavailable("this member is starting or stopping")).into());
        };
        let attempt = Attempt { engine, vote, offered, only: None };
        let result = match self.paused_copy.take() {
            Some(copy) => attempt.finish(&self.member, *copy).await.map(Some),
            None => match CopyExchange::open(self.stub()?, &self.route, &vote, limit).await {
                Ok((exchange, first)) => attempt.run(self, exchange, first).await,
                Err(error) => Err(error.into()),
            },
        };
        let error = match result {
            Ok(vote) => return Ok(vote),
            Err(error) => error,
        };
        attempt.engine.copies().note_failure(self.target, error.to_string());
        let pause = PAUSE + PAUSE_PER_DATABASE * attempt.engine.databases().count() as u32;
        // Don't keep the engine alive during the pause.
        drop(attempt);
        let error = match error {
            CopyError::Peer(error) => error,
            // These errors are temporary, or this member is stopping, so openraft should retry. Any other storage error
            // stops Raft.
            CopyError::Storage(
                StorageError::Busy(_) | StorageError::Closed | StorageError::DatabaseNotFound(_),
            ) => PeerError::Ended { unanswered: 1 },
            CopyError::Storage(error) => {
                let source = BoxedErrorSource::from_string(error.to_string());
                return Err(openraft::StorageError::read_snapshot(None, source).into());
            }
        };
        sleep(pause).await;
        Err(error.into())
    }
}
