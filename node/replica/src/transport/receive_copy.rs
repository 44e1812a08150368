//! The receiver's side of the stream that carries a copy.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_proto::internal::v1::copy_step::Step;
use coffer_proto::internal::v1::{CopyAnswer, CopyStep, RecordVote};
use coffer_storage::raft::wire;
use coffer_storage::{CopyReceiver, StorageError};
use metrics::counter;
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::receive_snapshot::{SNAPSHOTS_RECEIVED, check_header, install};
use crate::member::Serving;

/// How long the leader may send nothing. One that works has the copy saved every five minutes at least.
const IDLE_TIMEOUT: Duration = Duration::from_mins(10);

/// How often the leader is told that a long step goes on. It is below the least `raft.snapshot_timeout`.
const SIGN_OF_LIFE: Duration = Duration::from_millis(500);

/// Answers that wait for the transport.
const QUEUED_ANSWERS: usize = 16;

/// A copy from one leader.
pub(super) struct IncomingCopy {
    serving: Arc<Serving>,
    from: u64,
    vote: RecordVote,
    steps: Streaming<CopyStep>,
}

/// The way back to the leader.
struct Answers {
    queue: mpsc::Sender<Result<CopyAnswer, Status>>,
    done: u64,
}

impl IncomingCopy {
    /// Reads the first step. A deposed leader is refused here, so that it can't interrupt its successor's copy.
    pub async fn accept(
        serving: Arc<Serving>,
        from: u64,
        mut steps: Streaming<CopyStep>,
    ) -> Result<Self, Status> {
        match next(&mut steps).await? {
            Step::Start(vote) if vote.committed && vote.member_id == from && vote.term >= serving.term() => {
                Ok(Self { serving, from, vote, steps })
            }
            _ => Err(Status::failed_precondition("a copy begins with the vote of the present leader")),
        }
    }

    /// Receives the copy in a task of its own, once it has the `place`, and until it is cancelled.
    pub fn spawn(
        mut self,
        place: Arc<Mutex<()>>,
        cancel: CancellationToken,
    ) -> ReceiverStream<Result<CopyAnswer, Status>> {
        let (queue, outgoing) = mpsc::channel(QUEUED_ANSWERS);
        tokio::spawn(async move {
            let mut answers = Answers { queue, done: 0 };
            let _place = answers.during(place.lock()).await;
            if let Err(status) = self.receive(&mut answers, &cancel).await {
                counter!(SNAPSHOTS_RECEIVED, "outcome" => "refused").increment(1);
                tracing::warn!(
                    peer = self.from,
                    error = status.message(),
                    "a copy from the leader was interrupted"
                );
                drop(answers.queue.try_send(Err(status)));
            }
        });
        ReceiverStream::new(outgoing)
    }

    async fn receive(&mut self, answers: &mut Answers, cancel: &CancellationToken) -> Result<(), Status> {
        let began = Instant::now();
        let engine = self.serving.engine.clone();
        let mut receiver = answers.on_thread(move || CopyReceiver::open(&engine)).await?;
        let mut step = Step::Start(self.vote);
        let header = loop {
            if let Step::Finish(header) = step {
                break header;
            }
            let mut answer;
            (answer, receiver) =
                answers.on_thread(move || receiver.take(step).map(|answer| (answer, receiver))).await?;
            if answer.state.is_some() {
                answer.applied = self.serving.engine.databases().applied().as_ref().map(wire::log_id_to_pb);
            }
            let exchange = async {
                answers.send(answer).await;
                next(&mut self.steps).await
            };
            let cancelled = || Status::aborted("a newer attempt has replaced it, or this member is stopping");
            step = cancel.run_until_cancelled(exchange).await.ok_or_else(cancelled)??;
        };
        check_header(&header, self.from).map_err(Status::invalid_argument)?;
        let (vote, snapshot) = answers.on_thread(move || receiver.finish(&header)).await?;
        counter!(SNAPSHOTS_RECEIVED, "outcome" => "staged").increment(1);
        let vote = answers.during(install(&self.serving.raft, vote, snapshot, began)).await?;
        cancel
            .run_until_cancelled(answers.send(CopyAnswer { vote: Some(vote), ..CopyAnswer::default() }))
            .await;
        Ok(())
    }
}

impl Answers {
    /// Says that one more step is done.
    async fn send(&mut self, answer: CopyAnswer) {
        self.done += 1;
        // If the leader has gone, its steps end too.
        drop(self.queue.send(Ok(CopyAnswer { steps: self.done, ..answer })).await);
    }

    /// Keeps the leader waiting until `work` is done.
    async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            match timeout(SIGN_OF_LIFE, &mut work).await {
                Ok(result) => return result,
                Err(_) => {
                    drop(self.queue.try_send(Ok(CopyAnswer { steps: self.done, ..CopyAnswer::default() })))
                }
            }
        }
    }

    async fn on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, Status> {
        let result = self
            .during(tokio::task::spawn_blocking(work))
            .await
            .map_err(|_| Status::unavailable("its writer failed"))?;
        result.map_err(|error| Status::unavailable(error.to_string()))
    }
}

async fn next(steps: &mut Streaming<CopyStep>) -> Result<Step, Status> {
    let message = timeout(IDLE_TIMEOUT, steps.message())
        .await
        .map_err(|_| Status::aborted("the leader sends nothing"))?;
    let message = message?.ok_or_else(|| Status::aborted("the leader has ended this attempt"))?;
    message.step.ok_or_else(|| Status::invalid_argument("a step is of a later release"))
}
