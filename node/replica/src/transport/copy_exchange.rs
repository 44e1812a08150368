//! The leader's side of the stream that carries a copy.
//!
//! About half a second's worth of steps is in transit. That keeps any link busy, and an interruption loses little.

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

/// The bounds of the bytes in transit.
const MIN_WINDOW: usize = 384 << 10;
const MAX_WINDOW: usize = 16 << 20;

/// The most steps in transit. HTTP/2 closes a connection on which too many short frames wait.
const MAX_STEPS: usize = 128;

/// A large step gets as much more time as it takes at this many bytes a second.
const SLOWEST_LINK: u64 = 32 << 10;

/// An open stream of steps.
pub(super) struct CopyExchange {
    /// Limited by the window.
    steps: mpsc::UnboundedSender<CopyStep>,
    answers: Streaming<CopyAnswer>,
    /// The size of each step that is not done, and when it was sent.
    in_transit: VecDeque<(usize, Instant)>,
    done: u64,
    window: usize,
    /// How long the peer may be silent while it has a step, and when it was last heard.
    limit: Duration,
    heard: Instant,
}

impl CopyExchange {
    /// Opens the stream, and returns the peer's first answer too.
    pub async fn open(
        mut stub: RaftClient<Channel>,
        route: &Route,
        vote: &Vote,
        limit: Duration,
    ) -> Result<(Self, CopyAnswer), PeerError> {
        let (steps, outgoing) = mpsc::unbounded_channel();
        // The other end of the channel is right here.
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

    /// Sends a step when the window has room.
    pub async fn send(&mut self, step: Step) -> Result<(), PeerError> {
        while self.in_transit.len() >= MAX_STEPS
            || self.in_transit.iter().map(|(bytes, _)| bytes).sum::<usize>() >= self.window
        {
            self.answer().await?;
        }
        self.in_transit.push_back((step.encoded_len(), Instant::now()));
        // If the stream has ended, the next answer says why.
        drop(self.steps.send(CopyStep { step: Some(step) }));
        Ok(())
    }

    /// Waits for the answer to the last step that was sent.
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

    /// Waits for the next answer. Dropping the future loses none.
    pub async fn answer(&mut self) -> Result<CopyAnswer, PeerError> {
        let (bytes, sent) = *self.in_transit.front().expect("only steps in transit are waited for");
        let limit = self.limit + Duration::from_secs(bytes as u64 / SLOWEST_LINK);
        let message = timeout_at(self.heard.max(sent) + limit, self.answers.message()).await;
        let message = message.map_err(|_| PeerError::Silent { what: "answer to a step of a copy", limit })?;
        let answer = message?.ok_or(PeerError::Ended { unanswered: self.in_transit.len() })?;
        self.heard = Instant::now();
        if answer.steps != self.done {
            self.in_transit.pop_front();
            self.done += 1;
            if answer.steps != self.done {
                return Err(PeerError::Nonsense("it answers the steps of a copy out of order".to_owned()));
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
