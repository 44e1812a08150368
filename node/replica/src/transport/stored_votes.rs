//! Both ends of the stream on which a leader asks a peer for its stored vote, before linearizable reads.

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

/// How long a peer that took no stream is left alone.
const BACKOFF: Duration = Duration::from_secs(1);

/// Never ends. Each item is asked for when it is first polled: whom the peer's stored vote is for, or `None` if it didn't answer.
pub type StoredVotes = BoxStream<'static, Option<LeaderId>>;

/// Those of member `target`, which the replica set knows at `address`.
pub fn stored_votes(member: &Member, target: u64, address: &str) -> StoredVotes {
    let link = Link {
        channel: member.peer_channel(target, address).ok(),
        route: Route::new(member.identity(), target),
        open: None,
        retry_at: Instant::now(),
    };
    stream::unfold(link, |mut link| async move { Some((link.ask().await, link)) }).boxed()
}

/// Answers a leader's `questions`.
pub(super) fn answers(
    member: Arc<Member>,
    questions: Streaming<pb::StoredVoteRequest>,
) -> BoxStream<'static, Result<pb::StoredVoteResponse, Status>> {
    let draining = member.draining().clone().cancelled_owned();
    let vote = move || member.log()?.vote().as_ref().map(vote_to_pb);
    questions.map_ok(move |_| pb::StoredVoteResponse { vote: vote() }).take_until(draining).boxed()
}

struct Link {
    channel: Option<Channel>,
    route: Route,
    /// A stream with no question under way.
    open: Option<(mpsc::Sender<pb::StoredVoteRequest>, Streaming<pb::StoredVoteResponse>)>,
    retry_at: Instant,
}

impl Link {
    async fn ask(&mut self) -> Option<LeaderId> {
        if self.open.is_none() && self.retry_at <= Instant::now() {
            let (questions, outgoing) = mpsc::channel(1);
            let request = self.route.request(ReceiverStream::new(outgoing));
            match RaftClient::new(self.channel.clone()?).stored_vote(request).await {
                Ok(answers) => self.open = Some((questions, answers.into_inner())),
                Err(_) => self.retry_at = Instant::now() + BACKOFF,
            }
        }
        let (questions, mut answers) = self.open.take()?;
        questions.try_send(pb::StoredVoteRequest {}).ok()?;
        let answer = answers.message().await.ok()??;
        self.open = Some((questions, answers));
        Some(vote_from_pb(&answer.vote?).leader_id)
    }
}
