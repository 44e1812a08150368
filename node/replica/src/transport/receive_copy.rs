//! The receiver's side of the gRPC stream that carries a copy of the databases. Passes the leader's steps to
//! `CopyReceiver` in order, answers each step, and finally has the copy installed.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_proto::internal::v1::copy_step::Step;
use coffer_proto::internal::v1::{CopyAnswer, CopyStep, RecordVote, SnapshotHeader};
use coffer_storage::raft::{Snapshot, Vote, wire};
use coffer_storage::{CopyReceiver, Engine, Repair, Replacement, StorageError};
use metrics::counter;
use tokio::sync::{Mutex, mpsc};
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

use super::install_copy::{check_header, install};
use super::requested_copy::{Progress, RequestedRepair};
use crate::serving::Serving;
use crate::time::Deadline;

/// The name of the metric that counts incoming copies, by the label `outcome`: `staged` or `refused`.
pub const SNAPSHOTS_RECEIVED: &str = "coffer_snapshots_received_total";

/// The timeout for the leader's next step. A working leader sends a `Save` step at least every five minutes.
const IDLE_TIMEOUT: Duration = Duration::from_mins(10);

/// The timeout for the next step of a repair, which another peer can take over.
const REPAIR_IDLE_TIMEOUT: Duration = Duration::from_mins(1);

/// How long the complete copy of a damaged database waits for this member's apply, and for the readers of the damaged files.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause between two attempts to install the copy of a damaged database.
const INSTALL_INTERVAL: Duration = Duration::from_millis(50);

/// How often the leader gets a keep-alive during a long step. The interval must be below the lowest allowed
/// `raft.snapshot_timeout`, after which the leader gives up.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_millis(500);

/// How many answers can be queued until gRPC takes them.
const QUEUED_ANSWERS: usize = 16;

/// Who installs a copy.
#[derive(Clone)]
pub(crate) enum Destination {
    /// The Raft of a serving member, which takes copies only from its leader.
    Raft(Arc<Serving>),
    /// A starting member that has requested the copy from any peer, because its admin database is damaged.
    Replacement(Arc<Replacement>),
    /// A serving member that has requested the copy of one damaged database.
    Repair(Arc<RequestedRepair>),
}

impl Destination {
    fn engine(&self) -> &Arc<Engine> {
        match self {
            Self::Raft(serving) => &serving.engine,
            Self::Replacement(replacement) => replacement.engine(),
            Self::Repair(repair) => &repair.engine,
        }
    }

    /// Whether member `from` may begin a copy with `vote`.
    fn accepts(&self, from: u64, vote: &RecordVote) -> bool {
        match self {
            Self::Raft(serving) => vote.committed && vote.member_id == from && vote.term >= serving.term(),
            // A copy that a leader's Raft sends of its own accord would interrupt the requested one.
            Self::Replacement(_) => !vote.committed,
            Self::Repair(repair) => !vote.committed && from == repair.peer,
        }
    }

    /// Opens the receiver of the copy. Blocks.
    fn open(&self) -> Result<CopyReceiver, StorageError> {
        match self {
            Self::Repair(repair) => {
                repair.progress.send_replace(Progress::Receiving);
                CopyReceiver::open_for_repair(&repair.engine, repair.database)
            }
            Self::Raft(_) | Self::Replacement(_) => CopyReceiver::open(self.engine()),
        }
    }
}

/// One attempt of a peer, usually the leader, to send a copy to this member.
pub(super) struct IncomingCopy {
    destination: Destination,
    /// The leader's member id.
    from: u64,
    /// The leader's vote, from the `Start` step.
    vote: RecordVote,
    steps: Streaming<CopyStep>,
}

/// Sends answers and keep-alives to the leader.
struct Answers {
    queue: mpsc::Sender<Result<CopyAnswer, Status>>,
    /// The number of completed steps, which every answer and keep-alive carries.
    done: u64,
}

impl IncomingCopy {
    /// Reads and validates the `Start` step from member `from`. A deposed leader is refused here, so that it can't
    /// interrupt its successor's copy.
    ///
    /// # Errors
    /// No step arrives, or the first step is not a `Start` with a vote that one of the `destinations` accepts.
    pub async fn accept(
        destinations: Vec<Destination>,
        from: u64,
        mut steps: Streaming<CopyStep>,
    ) -> Result<Self, Status> {
        if let Step::Start(vote) = next(&mut steps, IDLE_TIMEOUT).await?
            && let Some(destination) = destinations.into_iter().find(|one| one.accepts(from, &vote))
        {
            return Ok(Self { destination, from, vote, steps });
        }
        Err(Status::failed_precondition("a copy must begin with the vote of the current leader"))
    }

    /// Whether the copy has only one damaged database.
    pub fn is_repair(&self) -> bool {
        matches!(self.destination, Destination::Repair(_))
    }

    /// Spawns the task that receives the copy, and returns the stream of answers for the leader. The task first waits
    /// for `slot`, the lock that allows only one incoming copy at a time. `cancel` ends the task between
    /// two steps.
    pub fn spawn(
        mut self,
        slot: Arc<Mutex<()>>,
        cancel: CancellationToken,
    ) -> ReceiverStream<Result<CopyAnswer, Status>> {
        let (queue, outgoing) = mpsc::channel(QUEUED_ANSWERS);
        tokio::spawn(async move {
            let mut answers = Answers { queue, done: 0 };
            let _slot = answers.during(slot.lock()).await;
            if let Err(status) = self.receive(&mut answers, &cancel).await {
                if let Destination::Repair(repair) = &self.destination {
                    repair.progress.send_replace(Progress::Failed(status.message().to_owned()));
                } else {
                    counter!(SNAPSHOTS_RECEIVED, "outcome" => "refused").increment(1);
                    let error = status.message();
                    tracing::warn!(peer = self.from, error, "a copy from the leader was interrupted");
                }
                drop(answers.queue.try_send(Err(status)));
            }
        });
        ReceiverStream::new(outgoing)
    }

    /// Carries out and answers the leader's steps until `Finish`, and then has the copy installed. The last answer
    /// contains this member's vote.
    async fn receive(&mut self, answers: &mut Answers, cancel: &CancellationToken) -> Result<(), Status> {
        let began = Instant::now();
        let idle_timeout = if self.is_repair() { REPAIR_IDLE_TIMEOUT } else { IDLE_TIMEOUT };
        let destination = self.destination.clone();
        let mut receiver = answers.on_thread(move || destination.open()).await?;
        // `accept` has already read the `Start` step, which still needs its answer.
        let mut step = Step::Start(self.vote);
        let header = loop {
            if let Step::Finish(header) = step {
                break header;
            }
            let mut answer;
            (answer, receiver) =
                answers.on_thread(move || receiver.take(step).map(|answer| (answer, receiver))).await?;
            // Only the answer to `Start` has a state. Add the last applied entry, from which the leader sees whether
            // this member needs a copy at all.
            if answer.state.is_some() {
                answer.applied =
                    self.destination.engine().databases().applied().as_ref().map(wire::log_id_to_pb);
            }
            // Cancellation takes effect only between steps, so the slot is never released while a thread still writes.
            let exchange = async {
                answers.send(answer).await;
                next(&mut self.steps, idle_timeout).await
            };
            let cancelled =
                || Status::aborted("a newer attempt has replaced this copy, or this member is stopping");
            step = cancel.run_until_cancelled(exchange).await.ok_or_else(cancelled)??;
        };
        let vote = match &self.destination {
            Destination::Raft(serving) => {
                check_header(&header, self.from).map_err(Status::invalid_argument)?;
                let (vote, snapshot) = answers.on_thread(move || stage(receiver, &header)).await?;
                answers.during(install(&serving.raft, vote, snapshot, began)).await?
            }
            Destination::Replacement(replacement) => {
                let replacement = replacement.clone();
                let (vote, snapshot) = answers.on_thread(move || stage(receiver, &header)).await?;
                answers.on_thread(move || replacement.install(&vote, &snapshot)).await?;
                self.vote
            }
            Destination::Repair(_) => {
                let repair = answers.on_thread(move || Repair::complete(receiver, &header)).await?;
                install_repair(repair, answers, cancel).await?;
                self.vote
            }
        };
        cancel
            .run_until_cancelled(answers.send(CopyAnswer { vote: Some(vote), ..CopyAnswer::default() }))
            .await;
        Ok(())
    }
}

/// Completes a copy of all databases, which is then ready to be installed. Blocks.
fn stage(receiver: CopyReceiver, header: &SnapshotHeader) -> Result<(Vote, Snapshot), StorageError> {
    receiver.finish(header).inspect(|_| counter!(SNAPSHOTS_RECEIVED, "outcome" => "staged").increment(1))
}

/// Installs the copy of a damaged database as soon as that is possible.
async fn install_repair(
    mut repair: Repair,
    answers: &Answers,
    cancel: &CancellationToken,
) -> Result<(), Status> {
    let deadline = Deadline::after(INSTALL_TIMEOUT);
    loop {
        let is_last = deadline.is_over() || cancel.is_cancelled();
        // The repair is dropped on the blocking thread, because dropping it deletes files.
        let attempt = move || match repair.install()? {
            true => Ok(None),
            false if is_last => {
                Err(StorageError::Busy("this member lags, or a request still reads the damaged files"))
            }
            false => Ok(Some(repair)),
        };
        let Some(waiting) = answers.on_thread(attempt).await? else { return Ok(()) };
        repair = waiting;
        sleep(INSTALL_INTERVAL).await;
    }
}

impl Answers {
    /// Counts one more step as completed, and sends its `answer`.
    async fn send(&mut self, answer: CopyAnswer) {
        self.done += 1;
        // If the leader has disconnected, reading its next step fails, so the error can be ignored here.
        drop(self.queue.send(Ok(CopyAnswer { steps: self.done, ..answer })).await);
    }

    /// Awaits `work`, and meanwhile sends keep-alives so that the leader doesn't time out. A keep-alive repeats the
    /// count of completed steps, and is skipped if the queue is full.
    async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            match timeout(KEEP_ALIVE_INTERVAL, &mut work).await {
                Ok(result) => return result,
                Err(_) => {
                    drop(self.queue.try_send(Ok(CopyAnswer { steps: self.done, ..CopyAnswer::default() })))
                }
            }
        }
    }

    /// Runs `work` on a blocking thread, and sends keep-alives until it returns. A storage error or a panic becomes
    /// `UNAVAILABLE`, after which the leader backs off and retries.
    async fn on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, Status> {
        let result = self
            .during(tokio::task::spawn_blocking(work))
            .await
            .map_err(|_| Status::unavailable("the thread that writes the copy failed"))?;
        result.map_err(|error| Status::unavailable(error.to_string()))
    }
}

/// Waits for the leader's next step. Fails after `limit`, if the stream fails or ends, or if this release
/// doesn't know the step.
async fn next(steps: &mut Streaming<CopyStep>, limit: Duration) -> Result<Step, Status> {
    let message = timeout(limit, steps.message())
        .await
        .map_err(|_| Status::aborted("timed out waiting for the leader's next step of the copy"))?;
    let message = message?.ok_or_else(|| Status::aborted("the leader has ended this attempt"))?;
    message.step.ok_or_else(|| Status::invalid_argument("this release does not know a step of the copy"))
}
