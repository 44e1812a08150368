//! The leader's side of the gRPC stream that carries a copy of the databases to a peer. A copy is a sequence of steps,
//! which the peer carries out and answers in order.
//!
//! A window limits the bytes of unanswered steps, and adapts so that about half a second's worth is in transit. That
//! keeps a fast link busy, and on a slow link an interruption loses little.

use std::collections::VecDeque;
use std::time::Duration;

use coffer_proto::internal::v1::copy_step::Step;
use coffer_proto::internal::v1::raft_client::RaftClient;
use coffer_proto::internal::v1::{CopyAnswer, CopyStep};
use coffer_storage::raft::{Vote, wire};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;

use super::peer::within;
use super::peer_error::PeerError;
use super::route::Route;

/// The window grows while steps are answered sooner than this, and shrinks otherwise.
const TARGET_DELAY: Duration = Duration::from_millis(500);

/// The smallest window in bytes, and the window of a new stream.
const MIN_WINDOW: usize = 384 << 10;
/// The largest window in bytes.
const MAX_WINDOW: usize = 16 << 20;

/// The limit on unanswered steps, however small they are. The HTTP/2 library closes a connection on which too many
/// short frames are queued.
const MAX_STEPS: usize = 128;

/// The lowest expected speed of a link, in bytes per second. The timeout for a step is extended by the time that the
/// step takes at this speed.
const SLOWEST_LINK: u64 = 32 << 10;

/// An open `Copy` stream to a peer, with flow control and timeouts.
pub(super) struct CopyExchange {
    /// The channel to gRPC. It can be unbounded because the window limits what is sent.
    steps: mpsc::UnboundedSender<CopyStep>,
    answers: Streaming<CopyAnswer>,
    /// The size and the send time of each step that the peer has not completed, oldest first.
    in_transit: VecDeque<(usize, Instant)>,
    /// The number of steps that the peer has completed.
    done: u64,
    /// No further step is sent while this many bytes are in transit.
    window: usize,
    /// How long the peer may be silent while a step is outstanding.
    limit: Duration,
    /// When the peer's last message arrived.
    heard: Instant,
}

impl CopyExchange {
    /// Opens the stream and sends the `Start` step with the leader's `vote`. Returns the stream and the peer's answer
    /// to that step, which says what the peer has saved of earlier attempts. `limit` is how long the peer may be
    /// silent.
    pub async fn open(
        mut stub: RaftClient<Channel>,
        route: &Route,
        vote: &Vote,
        limit: Duration,
    ) -> Result<(Self, CopyAnswer), PeerError> {
        let (steps, outgoing) = mpsc::unbounded_channel();
        // Sending can't fail, because the receiver `outgoing` is still in scope.
        drop(steps.send(CopyStep { step: Some(Step::Start(wire::vote_to_pb(vote))) }));
        let call = stub.copy(route.request(UnboundedReceiverStream::new(outgoing)));
        let answers = within("answer to the start of a copy", limit, call).await?;
        let heard = Instant::now();
        let mut exchange = Self {
            steps,
            answers,
            in_transit: [(0, heard)].into(),
            done: 0,
            window: MIN_WINDOW,
            limit,
            heard,
        };
        let answer = exchange.last_answer().await?;
        Ok((exchange, answer))
    }

    /// Sends a step without waiting for its answer. While the window is full, first waits for answers to earlier steps.
    pub async fn send(&mut self, step: Step) -> Result<(), PeerError> {
        while self.in_transit.len() >= MAX_STEPS
            || self.in_transit.iter().map(|(bytes, _)| bytes).sum::<usize>() >= self.window
        {
            self.answer().await?;
        }
        self.in_transit.push_back((step.encoded_len(), Instant::now()));
        // If the stream has ended, the next wait for an answer returns the reason.
        drop(self.steps.send(CopyStep { step: Some(step) }));
        Ok(())
    }

    /// Waits until the peer has completed all steps, and returns the answer to the last one. At least one step must be
    /// in transit.
    pub async fn last_answer(&mut self) -> Result<CopyAnswer, PeerError> {
        loop {
            let answer = self.answer().await?;
            if self.in_transit.is_empty() {
                return Ok(answer);
            }
        }
    }

    /// Whether a step has not been answered yet.
    pub fn is_waiting(&self) -> bool {
        !self.in_transit.is_empty()
    }

    /// Waits for the peer's next message, which either completes the oldest step or is a keep-alive during a long step.
    /// No message is lost if this future is cancelled.
    ///
    /// # Errors
    /// The peer is silent for too long, the stream fails or ends, or the peer's count of steps is out of order.
    ///
    /// # Panics
    /// If no step is in transit.
    pub async fn answer(&mut self) -> Result<CopyAnswer, PeerError> {
        let (bytes, sent) = *self.in_transit.front().expect("only steps in transit are waited for");
        let limit = self.limit + Duration::from_secs(bytes as u64 / SLOWEST_LINK);
        let message = timeout_at(self.heard.max(sent) + limit, self.answers.message()).await;
        let message = message.map_err(|_| PeerError::Silent { what: "answer to a step of a copy", limit })?;
        let answer = message?.ok_or(PeerError::Ended { unanswered: self.in_transit.len() })?;
        self.heard = Instant::now();
        // A keep-alive repeats the count of completed steps. Any other answer must raise the count by exactly one.
        if answer.steps != self.done {
            self.in_transit.pop_front();
            self.done += 1;
            if answer.steps != self.done {
                return Err(PeerError::Nonsense(
                    "the peer answered the steps of a copy out of order".to_owned(),
                ));
            }
            let window = if sent.elapsed() < TARGET_DELAY {
                self.window + bytes
            } else {
                self.window.saturating_sub(bytes)
            };
            self.window = window.clamp(MIN_WINDOW, MAX_WINDOW);
        }
        Ok(answer)
    }
}
