//! Both ends of the `StoredVote` stream, on which a leader asks a peer for the vote on the peer's disk.
//!
//! If a majority still has the leader's vote on disk after a read has arrived, no later leader had been elected by
//! then, so the read is linearizable (see `read_index`).

use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1 as pb;
use coffer_proto::internal::v1::raft_client::RaftClient;
use coffer_storage::raft::LeaderId;
use coffer_storage::raft::wire::{vote_from_pb, vote_to_pb};
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::route::Route;
use crate::member::Member;

/// How long to wait after a stream could not be opened, before trying again.
const BACKOFF: Duration = Duration::from_secs(1);

/// An endless stream of one peer's stored votes. Polling for an item sends a new question to the peer. The item is the
/// leader that the peer's stored vote is for, or `None` if the peer could not be asked or has no vote.
///
/// The stream has no timeout of its own: the caller must limit its wait.
pub type StoredVotes = BoxStream<'static, Option<LeaderId>>;

/// Returns the stream of the stored votes of member `target`, whose address in the membership is `address`. The gRPC
/// stream is opened at the first poll.
pub fn stored_votes(member: &Member, target: u64, address: &str) -> StoredVotes {
    let link = Link {
        channel: member.peer_channel(target, address).ok(),
        route: member.route(target),
        open: None,
        retry_at: Instant::now(),
    };
    stream::unfold(link, |mut link| async move { Some((link.ask().await, link)) }).boxed()
}

/// Answers each of a leader's `questions` with the vote that is on this member's stable storage at that moment. The
/// answers end when this member drains.
pub(super) fn answers(
    member: Arc<Member>,
    questions: Streaming<pb::StoredVoteRequest>,
) -> BoxStream<'static, Result<pb::StoredVoteResponse, Status>> {
    let draining = member.draining().clone().cancelled_owned();
    let vote = move || member.log()?.vote().as_ref().map(vote_to_pb);
    questions.map_ok(move |_| pb::StoredVoteResponse { vote: vote() }).take_until(draining).boxed()
}

/// The leader's connection to one peer for `StoredVote` questions.
struct Link {
    /// `None` if the peer's address is invalid.
    channel: Option<Channel>,
    route: Route,
    /// The two halves of the open stream, while no question is outstanding.
    open: Option<(mpsc::Sender<pb::StoredVoteRequest>, Streaming<pb::StoredVoteResponse>)>,
    /// The earliest time for the next attempt to open a stream.
    retry_at: Instant,
}

impl Link {
    /// Asks the peer which leader its stored vote is for, after opening a stream if necessary. Returns `None` if the
    /// call fails, during the backoff after a failed opening, or if the peer has no vote.
    async fn ask(&mut self) -> Option<LeaderId> {
        if self.open.is_none() && self.retry_at <= Instant::now() {
            let (questions, outgoing) = mpsc::channel(1);
            let request = self.route.request(ReceiverStream::new(outgoing));
            match RaftClient::new(self.channel.clone()?).stored_vote(request).await {
                Ok(answers) => self.open = Some((questions, answers.into_inner())),
                Err(_) => self.retry_at = Instant::now() + BACKOFF,
            }
        }
        // The stream is put back only after the answer has arrived, so a failed stream is never reused.
        let (questions, mut answers) = self.open.take()?;
        questions.try_send(pb::StoredVoteRequest {}).ok()?;
        let answer = answers.message().await.ok()??;
        self.open = Some((questions, answers));
        Some(vote_from_pb(&answer.vote?).leader_id)
    }
}
