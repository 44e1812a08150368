//! Sends a whole view to a peer of release 0.2.0 or earlier, which knows no copies.
//!
//! A thread reads the pinned view and passes messages through a short queue; the transport sends them as fast as the
//! peer reads. Only the time between two messages is limited, not the total time, since a snapshot can be large.

use std::time::Duration;

use coffer_proto::internal::v1::SnapshotMessage;
use coffer_proto::internal::v1::raft_client::RaftClient;
use coffer_storage::raft::{Snapshot, TypeConfig, Vote};
use coffer_storage::{SnapshotSource, StorageError};
use openraft::errors::{ErrorSource, StreamingError};
use openraft::impls::BoxedErrorSource;
use openraft::raft::SnapshotResponse;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use super::convert;
use super::peer_error::PeerError;
use super::route::Route;

/// How long the peer may take for one message.
const MESSAGE_LIMIT: Duration = Duration::from_secs(30);

/// How long the peer may take, when it has everything, to check it, put it in place and replace its state.
const INSTALL_LIMIT: Duration = Duration::from_secs(300);

/// After the images of tenants could not be made: openraft would try again at once.
const IMAGES_PAUSE: Duration = Duration::from_millis(250);

/// Messages that wait for the transport.
const QUEUE: usize = 2;

/// Sends `snapshot` and waits until the peer has installed it. If this future is dropped, the thread ends at its next message.
pub async fn send(
    mut stub: RaftClient<Channel>,
    route: &Route,
    vote: Vote,
    snapshot: Snapshot,
) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
    let (messages, outgoing) = mpsc::channel(QUEUE);
    let (progress, mut watched) = watch::channel(0_u64);
    let source = snapshot.snapshot;
    let reader = tokio::task::spawn_blocking(move || read(&source, &vote, &messages, &progress));
    // Before its first message, the reader makes the images of all tenants. The peer's time limit must not cover that.
    drop(watched.changed().await);
    let answer = tokio::select! {
        answer = stub.snapshot(route.request(ReceiverStream::new(outgoing))) => answer.map_err(PeerError::from),
        silence = silence(&mut watched) => Err(silence),
    };
    // The call is over, so the reader is done or finds its queue gone.
    match reader.await {
        Ok(Ok(())) => {}
        // A database of the view was dropped: openraft retries with a new view.
        Ok(Err(StorageError::DatabaseNotFound(_))) => return Err(PeerError::Ended { unanswered: 1 }.into()),
        Ok(Err(StorageError::Busy(_))) => {
            sleep(IMAGES_PAUSE).await;
            return Err(PeerError::Ended { unanswered: 1 }.into());
        }
        Ok(Err(error)) => return Err(unreadable(error.to_string())),
        Err(panic) => return Err(unreadable(format!("its reader failed: {panic}"))),
    }
    let response = answer?.into_inner();
    let vote = convert::required_vote("snapshot response", response.vote.as_ref())
        .map_err(|error| PeerError::Nonsense(error.to_string()))?;
    Ok(SnapshotResponse::new(vote))
}

/// Reads all messages; ends early, without an error, when the receiver is dropped.
fn read(
    source: &SnapshotSource,
    vote: &Vote,
    messages: &mpsc::Sender<SnapshotMessage>,
    progress: &watch::Sender<u64>,
) -> Result<(), StorageError> {
    source.send_messages(vote, |message| {
        progress.send_modify(|sent| *sent += 1);
        messages.blocking_send(message).is_ok()
    })
}

/// Returns when the peer took nothing for too long.
async fn silence(progress: &mut watch::Receiver<u64>) -> PeerError {
    loop {
        match timeout(MESSAGE_LIMIT, progress.changed()).await {
            Ok(Ok(())) => {}
            // All is sent.
            Ok(Err(_)) => break,
            Err(_) => {
                return PeerError::Silent { what: "progress of a snapshot", limit: MESSAGE_LIMIT };
            }
        }
    }
    sleep(INSTALL_LIMIT).await;
    PeerError::Silent { what: "answer to a snapshot", limit: INSTALL_LIMIT }
}

/// What this member cannot read is a fault of this member: openraft ends it.
pub(super) fn unreadable(why: String) -> StreamingError<TypeConfig> {
    let source = BoxedErrorSource::from_string(why);
    openraft::StorageError::read_snapshot(None, source).into()
}
