//! Sends a view, which is all databases as of one log entry, to a peer that can't take a resumable copy because it or
//! the replica set is still on release 0.2.0 or earlier.
//!
//! A blocking thread reads the pinned view and puts messages into a short queue, from which gRPC sends them as fast as
//! the peer reads. A snapshot can be large, so the timeout applies to each message and not to the whole transfer.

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

/// The timeout between two messages of a snapshot.
const MESSAGE_LIMIT: Duration = Duration::from_secs(30);

/// The timeout for the peer's answer after the last message. The peer must validate the snapshot and replace its
/// databases first.
const INSTALL_LIMIT: Duration = Duration::from_secs(300);

/// The pause after a failure to make the images of tenants' databases. Without it, openraft would retry at once.
const IMAGES_PAUSE: Duration = Duration::from_millis(250);

/// How many messages can be queued until gRPC takes them.
const QUEUE: usize = 2;

/// Sends `snapshot`, waits until the peer has installed it, and returns the peer's vote. If this future is dropped, the
/// reader thread ends at its next message.
///
/// # Errors
/// An error that openraft retries if the call fails or times out, a database of the view was dropped, or the images of
/// tenants can't be made now. A storage error, which stops Raft, if this member can't read its data.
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
    // Start the call only when the first message is ready. The reader first makes the images of all tenants' databases,
    // which could exceed the peer's timeout for a message.
    drop(watched.changed().await);
    let answer = tokio::select! {
        answer = stub.snapshot(route.request(ReceiverStream::new(outgoing))) => answer.map_err(PeerError::from),
        silence = silence(&mut watched) => Err(silence),
    };
    // The call has ended, so the reader has either finished or stops when it finds the queue closed. The reader's error
    // is checked first, because a failed reader also makes the call fail.
    match reader.await {
        Ok(Ok(())) => {}
        // A database of the view was dropped: openraft retries with a new view.
        Ok(Err(StorageError::DatabaseNotFound(_))) => return Err(PeerError::Ended { unanswered: 1 }.into()),
        Ok(Err(StorageError::Busy(_))) => {
            sleep(IMAGES_PAUSE).await;
            return Err(PeerError::Ended { unanswered: 1 }.into());
        }
        Ok(Err(error)) => return Err(unreadable(error.to_string())),
        Err(panic) => return Err(unreadable(format!("the thread that reads the snapshot failed: {panic}"))),
    }
    let response = answer?.into_inner();
    let vote = convert::required_vote("snapshot response", response.vote.as_ref())
        .map_err(|error| PeerError::Nonsense(error.to_string()))?;
    Ok(SnapshotResponse::new(vote))
}

/// Reads the view and puts its messages into `messages`, counting each in `progress`. Blocks. Returns early, without an
/// error, if the receiver of `messages` is dropped.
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

/// Returns a timeout error when the transfer stalls: `progress` hasn't changed for `MESSAGE_LIMIT`, or `INSTALL_LIMIT`
/// has passed since the last message. The caller races this future against the peer's answer.
async fn silence(progress: &mut watch::Receiver<u64>) -> PeerError {
    loop {
        match timeout(MESSAGE_LIMIT, progress.changed()).await {
            Ok(Ok(())) => {}
            // The reader has ended and dropped the sender, so only the peer's answer remains.
            Ok(Err(_)) => break,
            Err(_) => {
                return PeerError::Silent { what: "progress of a snapshot", limit: MESSAGE_LIMIT };
            }
        }
    }
    sleep(INSTALL_LIMIT).await;
    PeerError::Silent { what: "answer to a snapshot", limit: INSTALL_LIMIT }
}

/// Builds the error for data that this member can't read for a snapshot. The fault is local, so it is a storage error,
/// on which openraft stops this member's Raft instead of retrying.
pub(super) fn unreadable(why: String) -> StreamingError<TypeConfig> {
    let source = BoxedErrorSource::from_string(why);
    openraft::StorageError::read_snapshot(None, source).into()
}
