//! Handles openraft's requests to send a snapshot to a peer.
//!
//! Normally the peer gets a *copy*, which sends one database at a time and can be resumed (`send_copy.rs`). During a
//! rolling upgrade, a peer of release 0.2.0 or earlier gets a *view* instead: all databases as of one log entry
//! (`send_snapshot.rs`).

use std::time::Duration;

use coffer_storage::raft::{Snapshot, TypeConfig, Vote};
use coffer_storage::{Feature, SnapshotSource, StorageError};
use metrics::counter;
use openraft::OptionalSend;
use openraft::errors::{ReplicationClosed, StreamingError};
use openraft::network::{NetSnapshot, RPCOption};
use openraft::raft::SnapshotResponse;
use tokio::time::sleep;
use tonic::Code;

use super::copy_exchange::CopyExchange;
use super::peer::Peer;
use super::peer_error::PeerError;
use super::send_copy::{Attempt, CopyError};
use super::send_snapshot;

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
    /// Sends a copy, finishes a paused copy, or falls back to a view. Returns the peer's vote, or `None` if the copy
    /// was paused and needs another attempt. `limit` is how long the peer may be silent during a copy
    /// (`raft.snapshot_timeout`).
    async fn send_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        limit: Duration,
    ) -> Result<Option<Vote>, StreamingError<TypeConfig>> {
        // A copy forwards new writes as the sections of log entries. Entries have sections only once `Feature::Effects`
        // is in force, so until then a view is sent.
        let serving = self.member.serving().ok().filter(|serving| serving.features().has(Feature::Effects));
        let may_be_older = serving.as_ref().is_some_and(|serving| !serving.features().has(Feature::Copies));
        let (Some(engine), Some(offered)) =
            (serving.map(|serving| serving.engine.clone()), snapshot.meta.last_log_id)
        else {
            return self.send_view(vote, snapshot).await;
        };
        let attempt = Attempt { engine, vote, offered };
        // A copy doesn't read the view that openraft has offered, so both branches drop the view early. Its pins would
        // keep databases open, and their old data on the disk, for the whole transfer.
        let result = if let Some(copy) = self.paused_copy.take() {
            drop(snapshot);
            attempt.finish(&self.member, *copy).await.map(Some)
        } else {
            let opened = CopyExchange::open(self.stub()?, &self.route, &vote, limit).await;
            // A peer without the `Copy` call answers `UNIMPLEMENTED`. But if logins are on, release 0.2.0 answers an
            // unknown call with `PERMISSION_DENIED`.
            let is_unknown =
                |code| code == Code::Unimplemented || (code == Code::PermissionDenied && may_be_older);
            if matches!(&opened, Err(PeerError::Status(status)) if is_unknown(status.code())) {
                return self.send_view(vote, snapshot).await;
            }
            drop(snapshot);
            match opened {
                Ok((exchange, first)) => attempt.run(self, exchange, first).await,
                Err(error) => Err(error.into()),
            }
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
            CopyError::Storage(error) => return Err(send_snapshot::unreadable(error.to_string())),
        };
        sleep(pause).await;
        Err(error.into())
    }

    /// Sends the view in `snapshot` with the `Snapshot` call of release 0.2.0, and returns the peer's vote. Never
    /// returns `Ok(None)`.
    async fn send_view(
        &self,
        vote: Vote,
        snapshot: Snapshot,
    ) -> Result<Option<Vote>, StreamingError<TypeConfig>> {
        // Once a stopping member has ceased to serve, `send_snapshot` falls back to a view even for a peer that knows
        // copies. That view would replace the partial copy that the peer has saved.
        if self.member.is_stopping() || self.member.draining().is_cancelled() {
            return Err(PeerError::from(tonic::Status::unavailable("this member is stopping")).into());
        }
        Ok(Some(send_snapshot::send(self.stub()?, &self.route, vote, snapshot).await?.vote))
    }
}
