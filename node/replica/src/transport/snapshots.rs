//! Answers openraft's requests to send a snapshot: with a copy, or with a whole view during a rolling upgrade.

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

/// Snapshots that were sent; label `outcome` (`installed`, `cancelled`, `failed`).
pub const SNAPSHOTS_SENT: &str = "coffer_snapshots_sent_total";

/// The pause after a failed attempt, which looks at every database on both members. openraft would often try again at once.
const PAUSE: Duration = Duration::from_millis(250);
const PAUSE_PER_DATABASE: Duration = Duration::from_micros(500);

impl NetSnapshot<TypeConfig> for Peer {
    type SnapshotData = SnapshotSource;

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
        // A paused copy needs another attempt, but has not failed.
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
    /// Returns the peer's vote, or `None` if a copy was paused. The peer may be silent for as long as `limit`.
    async fn send_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        limit: Duration,
    ) -> Result<Option<Vote>, StreamingError<TypeConfig>> {
        // A copy follows the log by its sections, which the log has only once all members know them.
        let serving = self.member.serving().ok().filter(|serving| serving.features().has(Feature::Effects));
        let may_be_older = serving.as_ref().is_some_and(|serving| !serving.features().has(Feature::Copies));
        let (Some(engine), Some(offered)) =
            (serving.map(|serving| serving.engine.clone()), snapshot.meta.last_log_id)
        else {
            return self.send_view(vote, snapshot).await;
        };
        let attempt = Attempt { engine, vote, offered };
        // A copy doesn't read the offered view, whose pins would keep databases open and their old data on the disk.
        let result = if let Some(copy) = self.paused_copy.take() {
            drop(snapshot);
            attempt.finish(&self.member, *copy).await.map(Some)
        } else {
            let opened = CopyExchange::open(self.stub()?, &self.route, &vote, limit).await;
            // With logins, release 0.2.0 says that nobody has the right to a call that it doesn't know.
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
        drop(attempt);
        let error = match error {
            CopyError::Peer(error) => error,
            CopyError::Storage(
                StorageError::Busy(_) | StorageError::Closed | StorageError::DatabaseNotFound(_),
            ) => PeerError::Ended { unanswered: 1 },
            CopyError::Storage(error) => return Err(send_snapshot::unreadable(error.to_string())),
        };
        sleep(pause).await;
        Err(error.into())
    }

    async fn send_view(
        &self,
        vote: Vote,
        snapshot: Snapshot,
    ) -> Result<Option<Vote>, StreamingError<TypeConfig>> {
        // A member that has begun to stop can't make a copy, and a view would replace what the peer has saved of one.
        if self.member.is_stopping() || self.member.draining().is_cancelled() {
            return Err(PeerError::from(tonic::Status::unavailable("this member is stopping")).into());
        }
        Ok(Some(send_snapshot::send(self.stub()?, &self.route, vote, snapshot).await?.vote))
    }
}
