//! The leader's side of an append stream to a peer: sends openraft's requests without waiting for each answer, and
//! matches the answers to the requests.
//!
//! Invariants:
//! - The nth answer belongs to the nth request. An answer that contradicts its request ends the stream.
//! - Unanswered requests are limited in number and in bytes.
//! - `AppendExchange` owns openraft's request stream, and gRPC gets only a channel. Polling the request stream holds a
//!   lock inside openraft, so the request stream must be dropped as soon as openraft drops the answers. gRPC's own task
//!   could keep it for longer.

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
use crate::quiet_periods::end_of_quiet_period;

/// The timeout for the answer to an append. The peer may need two fsyncs, if one was already running, and an fsync can
/// take seconds under load. A dead peer is detected earlier, by the connection's keepalive pings.
pub const ANSWER_LIMIT: Duration = Duration::from_secs(20);

/// The limit on requests that are sent but not answered. It is enough to keep a link with high latency busy, and fits
/// into the pipeline of openraft on the follower.
const MAX_UNANSWERED: usize = 32;

/// No further request is sent while the unanswered requests have this many bytes. This bounds what a peer must buffer
/// for one leader.
const MAX_UNANSWERED_BYTES: usize = 16 * 1024 * 1024;

/// How long a new commit index waits for new entries, so that one request carries both. A separate request for each
/// commit index, with its answer, would double the messages of a busy replica set. The only cost is that followers
/// apply the last write of a burst this much later.
const COMMIT_DELAY: Duration = Duration::from_millis(2);

/// What is needed to validate the answer to a request that was sent.
struct Unanswered {
    /// The request's `prev_log_id`: the only log id at which the peer can report a conflict.
    prev: Option<LogId>,
    /// The highest log id that the peer can acknowledge for this request.
    last: Option<LogId>,
    /// The encoded size of the request.
    bytes: usize,
}

/// One append stream to one peer. Nothing is sent or received except while `next` is polled.
pub struct AppendExchange<S> {
    member: Arc<Member>,
    target: u64,
    /// openraft's stream of requests.
    input: S,
    /// The channel to gRPC. `None` once `input` has ended or gRPC accepts no more requests. Dropping the sender closes
    /// the sending half of the stream.
    requests: Option<mpsc::Sender<pb::AppendRequest>>,
    input_ended: bool,
    responses: Streaming<pb::AppendResponse>,
    /// The requests that await their answers, oldest first.
    unanswered: VecDeque<Unanswered>,
    unanswered_bytes: usize,
    /// The timeout for each answer.
    limit: Duration,
    /// When the wait for the next answer, or for the peer to close the stream, times out.
    deadline: Instant,
    /// The index of the last entry sent, while `input` is deliberately not polled. The pause avoids requests that carry
    /// only a commit index: see `COMMIT_DELAY` and `rest`.
    resting_at: Option<u64>,
}

/// What `AppendExchange::event` has waited for.
enum Event {
    /// The peer's next answer, or `Ok(None)` if the peer has closed the stream.
    Answer(Result<Option<pb::AppendResponse>, Status>),
    /// openraft's next request, or `None` if its request stream has ended.
    Request(Option<AppendEntriesRequest<TypeConfig>>),
    /// The pause after a request with entries is over.
    Rested,
    /// gRPC accepts no more requests.
    TransportClosed,
    /// The deadline has passed.
    Silence,
}

impl<S> AppendExchange<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    /// Creates an exchange with member `target` on an open gRPC stream. The exchange takes openraft's requests from
    /// `input`, sends them through `requests`, and reads the answers from `responses`. `limit` is the timeout for each
    /// answer.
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

    /// Sends requests as they become available, until an answer arrives, and returns that answer. Returns `None` when
    /// `input` has ended and all its requests are answered.
    ///
    /// Don't call this again after an error, or after an answer that is not a success: the stream is over.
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
                // All requests are answered, and the peer has merely not closed the stream. That is no error.
                Event::Silence if self.input_ended && self.unanswered.is_empty() => return None,
                Event::Silence => {
                    return Some(Err(PeerError::Silent { what: "answer to an append", limit: self.limit }));
                }
            }
        }
    }

    /// Whether the request contains entries that are due to be purged from the log. openraft doesn't purge entries
    /// while it is sending them, so the caller fails the stream. openraft then purges the entries and sends a snapshot.
    fn is_too_far_behind(&self, request: &AppendEntriesRequest<TypeConfig>) -> bool {
        let wanted = self.member.serving().map_or(0, |serving| serving.log.purge_wanted());
        request.entries.first().is_some_and(|entry| entry.log_id.index < wanted)
    }

    /// Waits for the next event. Answers come first, because each one makes room for another request.
    async fn event(&mut self) -> Event {
        let room = self.unanswered.len() < MAX_UNANSWERED && self.unanswered_bytes < MAX_UNANSWERED_BYTES;
        // The timeout applies only while the peer owes an answer or the end of the stream. An idle stream stays open.
        let waits = !self.unanswered.is_empty() || self.requests.is_none();
        let is_answered = self.unanswered.is_empty();
        let Self { member, input, requests, responses, deadline, resting_at, .. } = self;
        tokio::select! {
            biased;
            answer = responses.message() => Event::Answer(answer),
            event = next_request(member, input, requests.as_ref()), if room && requests.is_some() && resting_at.is_none() => event,
            () = rest(member, *resting_at, is_answered), if resting_at.is_some() => Event::Rested,
            () = sleep_until(*deadline), if waits => Event::Silence,
        }
    }

    /// Closes the sending half of the stream. If no answer is outstanding, starts the timeout for the peer to close its
    /// half.
    fn end_requests(&mut self) {
        self.requests = None;
        if self.unanswered.is_empty() {
            self.deadline = Instant::now() + self.limit;
        }
    }

    /// Passes a request to gRPC and records it as unanswered. The message also carries this member's stamp, for the
    /// rollback check, and what the slowest members still need of the log, since any follower can be the next leader.
    fn send(&mut self, request: &AppendEntriesRequest<TypeConfig>) {
        let mut stamp = self.member.stamp();
        // A stamp's `flushed` is a promise under the stamp's vote, which is the vote on stable storage. If that is not
        // the vote under which this member leads, another leader may truncate the entries, so nothing is promised.
        if stamp.vote == Some(vote_to_pb(&request.vote)) {
            stamp.flushed = self.member.log().and_then(|log| log.flushed()).as_ref().map(log_id_to_pb);
        }
        let needs = self.member.serving().ok().and_then(|serving| serving.engine.copies().needs());
        let message = pb::AppendRequest { needs, ..convert::append_to_pb(request, stamp) };
        let bytes = message.encoded_len();
        // `try_send` fails only if the channel is closed: `next_request` has waited for space, and there is no other
        // sender.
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

    /// Matches an answer to the oldest unanswered request, and converts the answer for openraft. Also records the
    /// peer's stamp, and whether the peer's disk is short of space.
    ///
    /// # Errors
    /// `PeerError::Nonsense` if no request is outstanding, or the answer is malformed or contradicts the request.
    fn take_answer(&mut self, answer: &pb::AppendResponse) -> Result<AppendResult<TypeConfig>, PeerError> {
        if let Some(stamp) = &answer.stamp {
            self.member.note(self.target, stamp);
        }
        if let Some(log) = self.member.log() {
            log.peer_memory().note_space(self.target, answer.is_short_of_space);
        }
        let request = self
            .unanswered
            .pop_front()
            .ok_or_else(|| PeerError::Nonsense("the peer answered an append that was not sent".to_owned()))?;
        self.unanswered_bytes -= request.bytes;
        self.deadline = Instant::now() + self.limit;
        let result =
            convert::append_result_from_pb(answer).map_err(|error| PeerError::Nonsense(error.to_string()))?;
        match &result {
            Ok(matched) if *matched > request.last => {
                Err(PeerError::Nonsense("the peer acknowledged entries that were not sent".to_owned()))
            }
            Err(AppendError::Conflict { log_id: at, .. }) if Some(*at) != request.prev => Err(
                PeerError::Nonsense("the peer reported a conflict for entries that were not sent".to_owned()),
            ),
            Ok(_) | Err(AppendError::Conflict { .. } | AppendError::HigherVote(_)) => Ok(result),
        }
    }
}

/// Delays the next poll of openraft's request stream, until the log has an entry after index `sent`. If all requests
/// are answered (`is_answered`), the delay ends after [`COMMIT_DELAY`] at the latest. Before that, the peer could not
/// apply the entries anyway.
///
/// openraft builds a request when it is polled, and builds one without entries only if it has no entries to send. So
/// the delay lets a new commit index travel with the next entries.
async fn rest(member: &Member, sent: Option<u64>, is_answered: bool) {
    let (Some(log), Some(sent)) = (member.log(), sent) else { return };
    tokio::select! {
        biased;
        () = log.wait_appended_after(sent) => {}
        () = sleep(COMMIT_DELAY), if is_answered => {}
    }
}

/// Waits for the end of a quiet period, for space in the channel to gRPC, and then for openraft's next request. In this order, no
/// request is lost if the future is cancelled. Returns `Event::TransportClosed` if the channel is closed.
async fn next_request<S>(
    member: &Member,
    input: &mut S,
    requests: Option<&mpsc::Sender<pb::AppendRequest>>,
) -> Event
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    end_of_quiet_period(member).await;
    match requests {
        Some(requests) if requests.reserve().await.is_ok() => Event::Request(input.next().await),
        Some(_) | None => Event::TransportClosed,
    }
}
