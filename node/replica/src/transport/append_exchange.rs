//! The leader's side of an append stream to a peer.
//!
//! Invariants:
//! - The nth answer belongs to the nth request; an answer that contradicts its request ends the stream.
//! - Requests in transit are limited in number and bytes.
//! - Only this future owns openraft's request stream: polling it holds a lock of openraft, so it must be dropped
//!   together with the append stream. The transport gets a channel instead.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use coffer_proto::internal::v1 as pb;
use coffer_storage::raft::wire::{log_id_to_pb, vote_to_pb};
use coffer_storage::raft::{LogId, TypeConfig};
use futures::{Stream, StreamExt};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::{Status, Streaming};

use super::convert;
use super::peer_error::PeerError;
use crate::member::Member;

/// The timeout for an answer. It includes two fsyncs of the peer if one was already running, and an fsync can take
/// seconds under load; a dead peer is detected earlier, by the pings of the connection.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(20);

/// Requests that are sent and not answered: enough to fill a long network, and no more than openraft's receiver takes.
const MAX_UNANSWERED: usize = 32;

/// Their total size: what a peer must buffer for one leader.
const MAX_UNANSWERED_BYTES: usize = 16 * 1024 * 1024;

/// How long the news of a commit waits for entries to travel with. A message of its own, and its answer, would double the
/// messages of a busy set; this delays only the last write's apply on followers.
const COMMIT_DELAY: Duration = Duration::from_millis(2);

/// A request under way.
struct Unanswered {
    prev: Option<LogId>,
    last: Option<LogId>,
    bytes: usize,
}

/// One stream of appends.
pub struct AppendExchange<S> {
    member: Arc<Member>,
    target: u64,
    input: S,
    /// Absent once the input has ended, or the transport takes no more.
    requests: Option<mpsc::Sender<pb::AppendRequest>>,
    input_ended: bool,
    responses: Streaming<pb::AppendResponse>,
    unanswered: VecDeque<Unanswered>,
    unanswered_bytes: usize,
    limit: Duration,
    deadline: Instant,
    /// The last index that was sent, while no request is taken before the log has a later one.
    resting_at: Option<u64>,
}

enum Event {
    Answer(Result<Option<pb::AppendResponse>, Status>),
    Request(Option<AppendEntriesRequest<TypeConfig>>),
    Rested,
    TransportClosed,
    Silence,
}

impl<S> AppendExchange<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    /// An exchange that takes from `input`, gives to `requests` and reads the answers from `responses`, each of which may
    /// take as long as `limit`.
    pub fn new(
        member: Arc<Member>,
        target: u64,
        input: S,
        requests: mpsc::Sender<pb::AppendRequest>,
        responses: Streaming<pb::AppendResponse>,
        limit: Duration,
    ) -> Self {
        Self {
            member,
            target,
            input,
            requests: Some(requests),
            input_ended: false,
            responses,
            unanswered: VecDeque::new(),
            unanswered_bytes: 0,
            limit,
            deadline: Instant::now() + limit,
            resting_at: None,
        }
    }

    /// The next answer; `None` when all requests are answered and none will come. The stream is over after an error and
    /// after an answer that is not a success.
    pub async fn next(&mut self) -> Option<Result<AppendResult<TypeConfig>, PeerError>> {
        loop {
            match self.event().await {
                Event::Request(Some(request)) if self.is_too_far_behind(&request) => {
                    return Some(Err(PeerError::TooFarBehind));
                }
                Event::Request(Some(request)) => self.send(&request),
                Event::Request(None) => {
                    self.input_ended = true;
                    self.end_requests();
                }
                Event::Rested => self.resting_at = None,
                Event::TransportClosed => self.end_requests(),
                Event::Answer(Ok(Some(answer))) => return Some(self.take_answer(&answer)),
                Event::Answer(Ok(None)) if self.input_ended && self.unanswered.is_empty() => return None,
                Event::Answer(Ok(None)) => {
                    return Some(Err(PeerError::Ended { unanswered: self.unanswered.len() }));
                }
                Event::Answer(Err(status)) => return Some(Err(status.into())),
                // All is answered, and the peer does not close its side: nothing is lost by leaving.
                Event::Silence if self.input_ended && self.unanswered.is_empty() => return None,
                Event::Silence => {
                    return Some(Err(PeerError::Silent { what: "answer to an append", limit: self.limit }));
                }
            }
        }
    }

    /// Whether the request contains entries that must be removed from the log. Once they are no longer sent, openraft
    /// purges them, and sends a snapshot.
    fn is_too_far_behind(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let wanted = self.member.serving().map_or(0, |serving| serving.log.purge_wanted());
        request.entries.first().is_some_and(|entry| entry.log_id.index < wanted)
    }

    async fn event(&mut self) -> Event {
        let room = self.unanswered.len() < MAX_UNANSWERED && self.unanswered_bytes < MAX_UNANSWERED_BYTES;
        let waits = !self.unanswered.is_empty() || self.requests.is_none();
        let is_answered = self.unanswered.is_empty();
        let Self { member, input, requests, responses, deadline, resting_at, .. } = self;
        tokio::select! {
            biased;
            answer = responses.message() => Event::Answer(answer),
            event = next_request(input, requests.as_ref()), if room && requests.is_some() && resting_at.is_none() => event,
            () = rest(member, *resting_at, is_answered), if resting_at.is_some() => Event::Rested,
            () = sleep_until(*deadline), if waits => Event::Silence,
        }
    }

    fn end_requests(&mut self) {
        self.requests = None;
        if self.unanswered.is_empty() {
            self.deadline = Instant::now() + self.limit;
        }
    }

    fn send(&mut self, request: &AppendEntriesRequest<TypeConfig>) {
        let mut stamp = self.member.stamp();
        // The stamp's vote is the one on stable storage. Only under that one is anything declared.
        if stamp.vote == Some(vote_to_pb(&request.vote)) {
            stamp.flushed = self.member.log().and_then(|log| log.flushed()).as_ref().map(log_id_to_pb);
        }
        let needs = self.member.serving().ok().and_then(|serving| serving.engine.copies().needs());
        let message = pb::AppendRequest { needs, ..convert::append_to_pb(request, stamp) };
        let bytes = message.encoded_len();
        // There is space: this has waited for it, and is the only sender.
        if self.requests.as_ref().is_none_or(|requests| requests.try_send(message).is_err()) {
            self.end_requests();
            return;
        }
        if self.unanswered.is_empty() {
            self.deadline = Instant::now() + self.limit;
        }
        self.unanswered_bytes += bytes;
        self.resting_at = request.entries.last().map(|entry| entry.log_id.index);
        let last = convert::last_log_id(request);
        self.unanswered.push_back(Unanswered { prev: request.prev_log_id, last, bytes });
    }

    fn take_answer(&mut self, answer: &pb::AppendResponse) -> Result<AppendResult<TypeConfig>, PeerError> {
        if let Some(stamp) = &answer.stamp {
            self.member.note(self.target, stamp);
        }
        if let Some(log) = self.member.log() {
            log.peer_memory().note_space(self.target, answer.is_short_of_space);
        }
        let request =
            self.unanswered.pop_front().ok_or_else(|| PeerError::Nonsense("unexpected answer".to_owned()))?;
        self.unanswered_bytes -= request.bytes;
        self.deadline = Instant::now() + self.limit;
        let result =
            convert::append_result_from_pb(answer).map_err(|error| PeerError::Nonsense(error.to_string()))?;
        match &result {
            Ok(matched) if *matched > request.last => {
                Err(PeerError::Nonsense("it acknowledges entries that were not sent".to_owned()))
            }
            Err(AppendError::Conflict { log_id: at, .. }) if Some(*at) != request.prev => {
                Err(PeerError::Nonsense("it reports a conflict for entries that were not sent".to_owned()))
            }
            Ok(_) | Err(AppendError::Conflict { .. } | AppendError::HigherVote(_)) => Ok(result),
        }
    }
}

/// Waits for entries after `sent`, or for [`COMMIT_DELAY`] once all `is_answered`; before that, the peer could not apply
/// them anyway. openraft makes a request when it is polled, and one without entries only if it has none to send.
async fn rest(member: &Member, sent: Option<u64>, is_answered: bool) {
    let (Some(log), Some(sent)) = (member.log(), sent) else { return };
    tokio::select! {
        biased;
        () = log.wait_appended_after(sent) => {}
        () = sleep(COMMIT_DELAY), if is_answered => {}
    }
}

/// The next request, once the transport has room for it.
async fn next_request<S>(input: &mut S, requests: Option<&mpsc::Sender<pb::AppendRequest>>) -> Event
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    match requests {
        Some(requests) if requests.reserve().await.is_ok() => Event::Request(input.next().await),
        Some(_) | None => Event::TransportClosed,
    }
}
