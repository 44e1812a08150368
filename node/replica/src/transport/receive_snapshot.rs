//! Receives a view, which is all databases as of one log entry, as leaders of release 0.2.0 or earlier send it. Also
//! has the checks and the installation that views share with copies (`receive_copy.rs`).
//!
//! A view is written next to the live data and validated. Only then is it passed to Raft, which installs it. A failure
//! before that leaves no files behind.

use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_proto::internal::v1::snapshot_message::Body;
use coffer_proto::internal::v1::{RecordVote, SnapshotHeader, SnapshotMessage, SnapshotResponse};
use coffer_storage::raft::wire::{log_id_from_pb, vote_to_pb};
use coffer_storage::raft::{LogId, Raft, Snapshot, Vote};
use coffer_storage::{Engine, SnapshotReceiver, StorageError};
use metrics::counter;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::{OwnedMutexGuard, mpsc};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::convert;

/// The timeout for each message of a snapshot.
const MESSAGE_LIMIT: Duration = Duration::from_secs(30);

/// How many messages can be queued for the writer thread: enough for the sender to continue while a table file is
/// synced.
const QUEUE: usize = 16;

/// The name of the metric that counts incoming snapshots and copies. Its label `outcome` is `staged` or `refused`.
pub const SNAPSHOTS_RECEIVED: &str = "coffer_snapshots_received_total";

/// Why an incoming snapshot was not staged.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("invalid snapshot: {0}")]
    Broken(String),
    #[error("the stream ended before the snapshot was complete")]
    Incomplete,
    #[error("the leader sent no message for {MESSAGE_LIMIT:?}")]
    Silent,
    #[error("the transfer was replaced by a newer one, or this member is stopping")]
    Cancelled,
    #[error("can't store the snapshot: {0}")]
    Storage(#[from] StorageError),
    #[error("the thread that writes the snapshot failed")]
    Writer,
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        let text = refusal.to_string();
        match refusal {
            Refusal::Broken(_) => Self::invalid_argument(text),
            Refusal::Incomplete | Refusal::Silent | Refusal::Cancelled => Self::aborted(text),
            // The snapshot may be fine, and only this member's disk full. `UNAVAILABLE` makes the leader back off and
            // retry.
            Refusal::Storage(_) | Refusal::Writer => Self::unavailable(text),
        }
    }
}

/// Receives a snapshot from member `from`, passes it to Raft, and waits until it is installed. Returns this member's
/// vote. `slot` is the lock that allows only one incoming snapshot at a time. `cancel` ends the transfer, but not an
/// installation that has begun.
pub async fn receive(
    engine: Arc<Engine>,
    raft: &Raft,
    from: u64,
    incoming: Streaming<SnapshotMessage>,
    cancel: &CancellationToken,
    slot: Arc<OwnedMutexGuard<()>>,
) -> Result<SnapshotResponse, Status> {
    let began = Instant::now();
    let staged = stage(engine, from, incoming, cancel, slot.clone()).await;
    let outcome = if staged.is_ok() { "staged" } else { "refused" };
    counter!(SNAPSHOTS_RECEIVED, "outcome" => outcome).increment(1);
    let (vote, snapshot) = staged.inspect_err(|refusal| {
        tracing::warn!(peer = from, error = %refusal, "snapshot refused");
    })?;
    Ok(SnapshotResponse { vote: Some(install(raft, vote, snapshot, began).await?) })
}

/// Has Raft install a staged snapshot or copy from the leader with `vote`, and returns this member's vote. `began` is
/// the start of the transfer, for the log message.
///
/// # Errors
/// `FAILED_PRECONDITION` if the snapshot contradicts committed entries, and `UNAVAILABLE` if Raft has stopped.
pub(super) async fn install(
    raft: &Raft,
    vote: Vote,
    snapshot: Snapshot,
    began: Instant,
) -> Result<RecordVote, Status> {
    check_against_log(raft, &vote, snapshot.meta.last_log_id)?;
    let response = raft
        .install_full_snapshot(vote, snapshot)
        .await
        .map_err(|fatal| Status::unavailable(format!("Raft has stopped: {fatal}")))?;
    tracing::info!(
        peer = vote.leader_id.voted_for,
        seconds = began.elapsed().as_secs_f64(),
        "snapshot received and given to Raft"
    );
    Ok(vote_to_pb(&response.vote))
}

/// Validates the header and writes the snapshot next to the live data, on a blocking thread. Returns the leader's vote
/// and the staged snapshot.
async fn stage(
    engine: Arc<Engine>,
    from: u64,
    mut incoming: Streaming<SnapshotMessage>,
    cancel: &CancellationToken,
    slot: Arc<OwnedMutexGuard<()>>,
) -> Result<(Vote, Snapshot), Refusal> {
    let header = match next(&mut incoming, cancel).await?.body {
        Some(Body::Header(header)) => header,
        Some(Body::Chunk(_) | Body::Trailer(_)) | None => {
            return Err(Refusal::Broken("the first message is not a header".to_owned()));
        }
    };
    check_header(&header, from).map_err(|why| Refusal::Broken(why.to_owned()))?;
    let (bodies, queue) = mpsc::channel(QUEUE);
    let writer = tokio::task::spawn_blocking(move || {
        // The thread holds the slot too, because it keeps writing for a moment after the call is cancelled.
        let _slot = slot;
        write(&engine, header, queue)
    });
    let copied = copy(&mut incoming, bodies, cancel).await;
    let written = writer.await.map_err(|_| Refusal::Writer)?;
    // When one side fails, the other fails as a result: `copy` finds the queue closed, or the writer reports
    // `Incomplete`. Return the original error.
    match (copied, written) {
        (Ok(()), written) => written,
        (Err(refusal), Err(Refusal::Incomplete) | Ok(_)) => Err(refusal),
        (Err(_), Err(refusal)) => Err(refusal),
    }
}

/// Forwards the messages after the header to the writer thread, up to and including the trailer.
async fn copy(
    incoming: &mut Streaming<SnapshotMessage>,
    bodies: mpsc::Sender<Body>,
    cancel: &CancellationToken,
) -> Result<(), Refusal> {
    loop {
        let body = next(incoming, cancel)
            .await?
            .body
            .ok_or_else(|| Refusal::Broken("a message is empty".to_owned()))?;
        let last = matches!(body, Body::Trailer(_));
        if bodies.send(body).await.is_err() {
            return Err(Refusal::Writer);
        }
        if last {
            return Ok(());
        }
    }
}

/// Waits for the next message of the snapshot. Fails if the transfer is cancelled, the message takes longer than
/// `MESSAGE_LIMIT`, or the stream ends.
async fn next(
    incoming: &mut Streaming<SnapshotMessage>,
    cancel: &CancellationToken,
) -> Result<SnapshotMessage, Refusal> {
    let message = tokio::select! {
        () = cancel.cancelled() => return Err(Refusal::Cancelled),
        message = timeout(MESSAGE_LIMIT, incoming.message()) => message,
    };
    match message {
        Err(_) => Err(Refusal::Silent),
        Ok(Ok(Some(message))) => Ok(message),
        Ok(Ok(None) | Err(_)) => Err(Refusal::Incomplete),
    }
}

/// Writes the chunks from `queue` to disk until the trailer arrives, and returns the leader's vote and the staged
/// snapshot. Blocks. After an error, dropping the `SnapshotReceiver` removes the staged data.
fn write(
    engine: &Arc<Engine>,
    header: SnapshotHeader,
    mut queue: mpsc::Receiver<Body>,
) -> Result<(Vote, Snapshot), Refusal> {
    let mut receiver = SnapshotReceiver::begin(engine, &header)?;
    while let Some(body) = queue.blocking_recv() {
        match body {
            Body::Header(_) => return Err(Refusal::Broken("the stream has a second header".to_owned())),
            Body::Chunk(chunk) => receiver.chunk(&chunk)?,
            Body::Trailer(trailer) => return Ok(receiver.finish(&trailer)?),
        }
    }
    Err(Refusal::Incomplete)
}

/// Checks that a correct leader with the id `from` can have sent this header of a snapshot or copy.
///
/// # Errors
/// A description of the field that is missing or impossible.
pub(super) fn check_header(header: &SnapshotHeader, from: u64) -> Result<(), &'static str> {
    let vote = convert::required_vote("snapshot header", header.vote.as_ref())
        .map_err(|_| "the snapshot's header has no vote")?;
    if !vote.committed || vote.leader_id.voted_for != from {
        return Err("the snapshot's vote is not that of the sending leader");
    }
    let last =
        header.last_log_id.as_ref().map(log_id_from_pb).ok_or("the snapshot's header has no log id")?;
    if *last.leader_id > vote.leader_id.term {
        return Err("the snapshot's last term is after the leader's term");
    }
    let membership = header.membership.as_ref().ok_or("the snapshot's header has no membership")?;
    let membership_at = membership.log_id.as_ref().map(log_id_from_pb);
    if membership_at > Some(last) {
        return Err("the snapshot's membership is newer than its last log id");
    }
    Ok(())
}

/// Refuses a snapshot whose `last` log id openraft would treat as a violation of Raft's guarantees, and panic on. That
/// is a snapshot without a log id, one from a term after the leader's, or one that has a later term than this member's
/// committed log id but no higher index, and so would replace committed entries.
fn check_against_log(raft: &Raft, vote: &Vote, last: Option<LogId>) -> Result<(), Status> {
    let committed = raft.metrics().borrow_watched().local_committed;
    let contradicts = match (last, committed) {
        (None, _) => true,
        (Some(last), _) if *last.leader_id > vote.leader_id.term => true,
        (Some(last), Some(committed)) => last > committed && last.index <= committed.index,
        (Some(_), None) => false,
    };
    if contradicts {
        return Err(Status::failed_precondition(
            "the snapshot conflicts with entries that this member knows to be committed: its sender has a \
             different history",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use coffer_proto::internal::v1::{RecordLogId, RecordStoredMembership};

    use super::*;

    fn header() -> SnapshotHeader {
        SnapshotHeader {
            format: 1,
            vote: Some(RecordVote { term: 3, member_id: 1, committed: true }),
            last_log_id: Some(RecordLogId { term: 3, index: 10 }),
            membership: Some(RecordStoredMembership {
                format: 1,
                log_id: Some(RecordLogId { term: 1, index: 0 }),
                membership: None,
            }),
            feature: 1,
            databases: 0,
        }
    }

    #[test]
    fn only_the_elected_leader_sends_snapshots_of_its_own_time() {
        assert_eq!(check_header(&header(), 1), Ok(()));
        assert!(check_header(&header(), 2).is_err());
        let changes: [fn(&mut SnapshotHeader); 6] = [
            |header| header.vote = None,
            |header| header.vote.as_mut().unwrap().committed = false,
            |header| header.last_log_id = None,
            |header| header.last_log_id.as_mut().unwrap().term = 4,
            |header| header.membership = None,
            |header| {
                let membership = header.membership.as_mut().unwrap();
                membership.log_id = Some(RecordLogId { term: 3, index: 11 });
            },
        ];
        for (number, change) in changes.into_iter().enumerate() {
            let mut header = header();
            change(&mut header);
            assert!(check_header(&header, 1).is_err(), "change {number}");
        }
    }
}
