//! Runs the [`Sequencer`] of each database that has writes in progress, in a task of its own.
//!
//! A task takes the requests that have arrived, evaluates them in one blocking step, and passes their proposals to Raft
//! in order. The task ends when all of them are answered, so that idle databases cost nothing and can be closed.
//!
//! The commit of a transaction needs the sequencers of all its databases. It runs in the task of the database with the
//! highest id, and borrows the other sequencers in ascending order of ids, so that commits can't deadlock.

mod joining;
mod switch;
mod tenant_state;

use std::collections::{HashMap, VecDeque};
use std::num::NonZero;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_keyring::DatabaseId;
use coffer_memory::{Bill, Consumer, Mode, Pool, Portion};
use coffer_proto::internal::v1::CommandResult;
use coffer_storage::raft::Raft;
use coffer_storage::sequencer::{Commit, Origin, Request, Search, Sequencer, Step, are_short};
use coffer_storage::transaction::Queued as Locked;
use coffer_storage::write_stages::WriteTrace;
use coffer_storage::{Engine, StorageError, blocking};
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{sleep, timeout, timeout_at};

use crate::error::{LeaderHint, ServiceError, Uncertainty};
use crate::gate::overloaded;
use crate::leadership::{leads, majority_silence, refuse_unless_leader};
use crate::proposal_queue::{Answer, ProposalQueue, Queued};
use crate::time::Deadline;

/// The metric that counts how often a leader has paused the writes of one database, so that the database's flushes and
/// compactions keep up.
pub const WRITE_PAUSES: &str = "coffer_write_pauses_total";

/// The capacity of one database's queue. It exceeds the number of writes that a member admits by default, with all
/// their pipelined parts.
const MOST_QUEUED: usize = 1 << 16;

/// After this time a step evaluates no further job, because the step's proposals reach Raft only when it ends.
const LONGEST_STEP: Duration = Duration::from_millis(1);

/// A proposal of this size keeps its evaluation's thread until it is applied. The effect of such a write takes many times that memory on
/// every member, so the number of threads must also bound the effects that wait to be applied.
const LARGE_PROPOSAL_BYTES: usize = 2 << 20;

/// How long a search runs before it yields its thread to other searches and checks its deadline.
const SEARCH_SLICE: Duration = Duration::from_millis(20);

/// The minimum number of threads for evaluations, and also for searches. Even on few processors, some slow databases
/// must not hold up the rest.
const MIN_THREADS: usize = 4;

/// The minimum number of threads for the statements of transactions that arrive as light requests.
const MIN_STATEMENT_THREADS: usize = 16;

/// How often a task whose writes wait behind a barrier checks that this member can still commit the barrier.
const LEADERSHIP_CHECK: Duration = Duration::from_millis(100);

/// The answer of a database's task to a job.
pub(crate) enum Sequenced {
    /// The entry is in the proposal queue. The results come from the leader's evaluation, and are valid only once the
    /// [`Answer`] reports that the entry is applied. See [`Step::Propose`].
    Proposed(Answer, Vec<CommandResult>),
    /// The request shared an entry with other calls, and that entry is applied. These are the final results.
    Applied(Vec<CommandResult>),
    /// The command found no match in its window. The caller continues the search outside the sequencer, and submits the
    /// resulting request. See [`Step::Search`].
    Search(Box<Search>),
    /// Nothing was proposed, because the first of the shared commands must be sent alone. See [`Step::Unshared`].
    Unshared,
    /// The write needs a lock that is held. The caller waits for the lock, and submits the request again. See
    /// [`Step::Locked`].
    Locked(Request, Locked),
    /// The task's sequencer, in answer to [`Work::Lend`].
    Lent(Box<Loan>),
}

/// What a job asks a database's task to do.
pub(crate) enum Work {
    /// Evaluate and propose a write. A long evaluation is interrupted at the deadline.
    Write(Request, Deadline),
    /// Lend the sequencer to the commit of a transaction, the switch of a tenant's restore, or a change of a tenant's state, in
    /// this term.
    Lend(u64),
    /// Commit a transaction. The loans are the sequencers of all its other databases.
    Commit(Arc<Commit>, Vec<Loan>),
}

/// A sequencer borrowed from a database's task. The task processes no jobs until the loan is dropped, which returns the
/// sequencer.
pub(crate) struct Loan {
    sequencer: Sequencer,
    database: DatabaseId,
    /// The lending task's count of unanswered proposals. The borrower must count its proposal here too, or the task
    /// could end and forget the pending effects.
    in_flight: watch::Sender<()>,
    /// Returns the sequencer to its task. `None` only once the loan is being dropped.
    lender: Option<oneshot::Sender<Sequencer>>,
}

impl Work {
    /// The only term in which the work may be proposed.
    fn term(&self) -> u64 {
        match self {
            Self::Write(request, _) => request.term,
            Self::Lend(term) => *term,
            Self::Commit(commit, _) => commit.term,
        }
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        let sequencer = std::mem::replace(&mut self.sequencer, Sequencer::new(self.database));
        drop(self.lender.take().map(|lender| lender.send(sequencer)));
    }
}

/// Receives the task's answer to a job. If the ticket is dropped before the job's turn, the job is not evaluated.
pub(crate) type Ticket = oneshot::Receiver<Result<Sequenced, ServiceError>>;

/// The sending end of a [`Ticket`].
type Caller = oneshot::Sender<Result<Sequenced, ServiceError>>;

/// An item in the queue of a database's task.
struct Job {
    work: Work,
    /// Whose share of threads and memory the evaluation uses.
    consumer: Consumer,
    /// The bill of the client whose write is evaluated.
    bill: Option<Bill>,
    trace: Option<Arc<WriteTrace>>,
    caller: Caller,
    /// The callers of later jobs whose inserts were combined into this job's entry.
    joined: Vec<Caller>,
}

/// Runs the [`Sequencer`] of each database that has writes in progress, in a task of its own.
pub(crate) struct Sequencers {
    raft: Raft,
    engine: Arc<Engine>,
    proposals: ProposalQueue,
    /// The job queue of each database that currently has a task.
    queues: Mutex<HashMap<DatabaseId, mpsc::Sender<Job>>>,
    /// Limits the threads that evaluate writes. That also bounds their memory, which counts in the budget but is never
    /// refused.
    evaluations: Pool,
    /// Limits the threads that run searches outside the sequencers. Their memory is also counted but never refused.
    searches: Pool,
    /// Limits the threads for the statements of transactions. The pool is separate so that slow statements hold up no
    /// sequencer.
    statements: Pool,
}

impl Sequencers {
    pub(crate) fn new(raft: Raft, engine: Arc<Engine>, proposals: ProposalQueue) -> Arc<Self> {
        let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
        Arc::new(Self {
            raft,
            engine,
            proposals,
            queues: Mutex::default(),
            evaluations: Pool::new(processors.max(MIN_THREADS)),
            searches: Pool::new(processors.max(MIN_THREADS)),
            statements: Pool::new(processors.max(MIN_STATEMENT_THREADS)),
        })
    }

    /// Appends `work` to the queue of `database`, and spawns the database's task if none is running.
    ///
    /// # Errors
    /// `Overloaded` if the queue is full.
    pub(crate) fn submit(
        self: &Arc<Self>,
        database: DatabaseId,
        work: Work,
        trace: Option<Arc<WriteTrace>>,
    ) -> Result<Ticket, ServiceError> {
        let (caller, ticket) = oneshot::channel();
        let mut queues = self.queues();
        let queue = queues.entry(database).or_insert_with(|| {
            let (queue, jobs) = mpsc::channel(MOST_QUEUED);
            tokio::spawn(Task::new(self.clone(), database).run(jobs));
            queue
        });
        let is_of_client = matches!(&work, Work::Write(request, _) if request.origin == Origin::Client);
        let bill = Bill::current().filter(|_| is_of_client);
        let job = Job { work, consumer: Consumer::current(), bill, trace, caller, joined: Vec::new() };
        queue.try_send(job).map_err(|_| overloaded("writes"))?;
        Ok(ticket)
    }

    /// Runs `search` outside the sequencer, in short slices, until it reaches a window with a match or the last window.
    /// Returns the request with which the sequencer evaluates that window.
    ///
    /// # Errors
    /// `OutcomeUnknown` if the deadline passes first.
    pub(crate) async fn search(
        &self,
        mut search: Box<Search>,
        deadline: &Deadline,
    ) -> Result<Request, ServiceError> {
        let consumer = Consumer::current();
        while !deadline.is_over()
            && let Ok(_thread) = timeout_at(deadline.at(), self.searches.take(consumer, 1)).await
        {
            let account =
                self.engine.databases().memory().account(consumer, deadline.at().into_std(), deadline.left());
            let account = account.billed_to(Bill::current());
            if blocking(|| account.measure(Mode::Pace, || search.advance(SEARCH_SLICE)))
                && !deadline.is_over()
            {
                return Ok(search.into_request());
            }
        }
        Err(ServiceError::OutcomeUnknown(Uncertainty::Deadline))
    }

    /// Waits for an evaluation thread from the share of `consumer`, and runs `work`, which may block. The memory that
    /// `work` allocates is counted, but never refused.
    pub(crate) async fn evaluate<T>(&self, consumer: Consumer, work: impl FnOnce() -> T) -> T {
        self.evaluate_and_keep_thread(consumer, work).await.0
    }

    /// As [`Self::evaluate`]. No other evaluation gets the thread until the portion is dropped.
    async fn evaluate_and_keep_thread<T>(
        &self,
        consumer: Consumer,
        work: impl FnOnce() -> T,
    ) -> (T, Portion) {
        let thread = self.evaluations.take(consumer, 1).await;
        (blocking(|| self.engine.databases().memory().hold(0).measure(Mode::Count, work)), thread)
    }

    /// Runs a part of a transaction's statement on a thread that may block, within the memory limit and the deadline of
    /// the current request.
    pub(crate) async fn evaluate_statement<T>(&self, work: impl FnOnce() -> T) -> T {
        match coffer_memory::current() {
            // A heavy request is already on such a thread, and already measured.
            Some((_, Mode::Limit | Mode::Pace)) => work(),
            Some((account, Mode::Count)) => {
                let _thread = self.statements.take(account.consumer(), 1).await;
                blocking(|| account.measure(Mode::Limit, work))
            }
            None => self.evaluate(Consumer::MEMBER, work).await,
        }
    }

    /// Returns a `NotLeader` error, which names the leader if another member is known to lead.
    fn not_leader(&self) -> ServiceError {
        refuse_unless_leader(&self.raft).err().unwrap_or(ServiceError::NotLeader(LeaderHint::default()))
    }

    /// Whether Raft would accept a proposal for `term`, judging by its metrics: this member leads in that term, and a
    /// majority has confirmed it within openraft's leader lease.
    fn can_propose(&self, term: u64) -> bool {
        let metrics = self.raft.metrics();
        let lease = Duration::from_millis(self.raft.config().election_timeout_max);
        let metrics = metrics.borrow_watched();
        leads(&metrics)
            && metrics.current_term == term
            && majority_silence(&metrics).is_some_and(|time| time < lease)
    }

    fn queues(&self) -> MutexGuard<'_, HashMap<DatabaseId, mpsc::Sender<Job>>> {
        self.queues.lock()
    }
}

/// Whether a step proposes at least [`LARGE_PROPOSAL_BYTES`].
fn is_large(step: &Step) -> bool {
    let proposals = match step {
        Step::Propose(proposal, _) => std::slice::from_ref(proposal),
        Step::Span(proposals, _) => proposals,
        _ => return false,
    };
    proposals.iter().map(|proposal| proposal.bytes().len()).sum::<usize>() >= LARGE_PROPOSAL_BYTES
}

/// The state of the task that sequences the writes of one database.
struct Task {
    shared: Arc<Sequencers>,
    database: DatabaseId,
    sequencer: Sequencer,
    /// Jobs that were received but not yet evaluated, in order of arrival.
    waiting: VecDeque<Job>,
    /// Has one receiver for each proposal that Raft has not answered, so it is closed when none is outstanding.
    in_flight: watch::Sender<()>,
}

impl Task {
    fn new(shared: Arc<Sequencers>, database: DatabaseId) -> Self {
        let sequencer = Sequencer::new(database);
        Self { shared, database, sequencer, waiting: VecDeque::new(), in_flight: watch::Sender::new(()) }
    }

    /// Evaluates jobs in steps and passes on the results, until no job waits and Raft has answered all proposals.
    async fn run(mut self, mut jobs: mpsc::Receiver<Job>) {
        loop {
            if self.waiting.is_empty() {
                tokio::select! {
                    biased;
                    job = jobs.recv() => self.waiting.extend(job),
                    () = self.in_flight.closed() => {
                        // `submit` sends while it holds this lock, so no job can arrive between the check and the
                        // removal of the queue.
                        let mut queues = self.shared.queues();
                        if jobs.is_empty() {
                            queues.remove(&self.database);
                            return;
                        }
                    }
                }
            }
            // Throttle here, where only this database's writers wait for its compactions. A RocksDB stall during apply
            // would hold up all databases.
            let pause = self.shared.engine.databases().take_write_pause(self.database);
            if !pause.is_zero() {
                metrics::counter!(WRITE_PAUSES).increment(1);
                sleep(pause).await;
            }
            // The entry of a small insert would wait for the proposals in flight anyway. Yield once, so that other
            // calls that have already arrived can submit their inserts and share the entry.
            if !self.in_flight.is_closed()
                && matches!(self.waiting.front(), Some(Job { work: Work::Write(request, _), .. }) if joining::joinable(request).is_some())
            {
                tokio::task::yield_now().await;
            }
            while self.waiting.len() < MOST_QUEUED
                && let Ok(job) = jobs.try_recv()
            {
                self.waiting.push_back(job);
            }
            let shared = self.shared.clone();
            let (steps, thread) = match self.waiting.front().filter(|_| !self.is_short()) {
                Some(first) => {
                    let (steps, thread) =
                        shared.evaluate_and_keep_thread(first.consumer, || self.evaluate(true)).await;
                    (steps, Some(thread))
                }
                None => (self.evaluate(false), None),
            };
            let last_large =
                steps.iter().rposition(|(_, step)| matches!(step, Some(Ok(step)) if is_large(step)));
            let mut thread = thread.filter(|_| last_large.is_some());
            // Jobs wait but none was evaluated, so a barrier blocks the first one.
            if steps.is_empty() && !self.waiting.is_empty() {
                self.wait_for_barrier().await;
            }
            for (place, (job, step)) in steps.into_iter().enumerate() {
                match step {
                    Some(step) => {
                        self.pass_on(job, step, thread.take_if(|_| Some(place) == last_large)).await
                    }
                    None => self.lend(job).await,
                }
            }
        }
    }

    /// Whether the next step is cheap enough to run without a blocking thread: the waiting jobs before the first
    /// [`Work::Lend`] are short writes, and none is a commit.
    fn is_short(&self) -> bool {
        let mut step =
            self.waiting.iter().map(|job| &job.work).take_while(|work| !matches!(work, Work::Lend(_)));
        let requests = step
            .clone()
            .filter_map(|work| if let Work::Write(request, _) = work { Some(request) } else { None });
        are_short(self.shared.engine.transactions(), requests)
            && !step.any(|work| matches!(work, Work::Commit(..)))
    }

    /// Runs one step: evaluates waiting jobs in order, until a job is blocked by a barrier or asks to borrow the
    /// sequencer, or `LONGEST_STEP` has passed. Writes and commits whose callers have gone are dropped.
    ///
    /// Returns each job with the outcome of its evaluation, or with `None` for a [`Work::Lend`]. `can_be_long` is set
    /// on a blocking thread; each write is then measured, and interrupted at its deadline.
    fn evaluate(&mut self, can_be_long: bool) -> Vec<(Job, Option<Result<Step, StorageError>>)> {
        let engine = &self.shared.engine;
        let begun = Instant::now();
        let mut steps = Vec::new();
        while (steps.is_empty() || begun.elapsed() < LONGEST_STEP)
            && let Some(mut job) = self.waiting.pop_front_if(|job| match &job.work {
                // A loan ends the step even if its caller has gone, because `is_short` has not checked the jobs behind
                // it.
                Work::Lend(term) => !self.sequencer.is_blocked(engine.transactions(), *term),
                _ if job.caller.is_closed() => true,
                Work::Write(request, _) => !self.sequencer.is_blocked(engine.transactions(), request.term),
                Work::Commit(commit, _) => !self.sequencer.is_blocked(engine.transactions(), commit.term),
            })
        {
            let step = match &mut job.work {
                Work::Lend(_) => {
                    steps.push((job, None));
                    break;
                }
                _ if job.caller.is_closed() => continue,
                Work::Write(request, deadline) => {
                    let sequencer = &mut self.sequencer;
                    let waiting = &mut self.waiting;
                    let mut sequence =
                        || joining::sequence(sequencer, engine, request, waiting, &mut job.joined);
                    if can_be_long {
                        // The timeout for waits is zero, because all other writes of the database would wait too.
                        let account = engine.databases().memory().account(
                            job.consumer,
                            deadline.at().into_std(),
                            Duration::ZERO,
                        );
                        account.billed_to(job.bill.clone()).measure(Mode::Pace, sequence)
                    } else {
                        sequence()
                    }
                }
                Work::Commit(commit, loans) => {
                    let borrowed = loans.iter_mut().map(|loan| &mut loan.sequencer);
                    commit.sequence(
                        engine.transactions(),
                        &mut borrowed.chain([&mut self.sequencer]).collect::<Vec<_>>(),
                    )
                }
            };
            // The job must wait until the pending proposals are applied, and then runs before all others.
            if matches!(step, Ok(Step::Again)) {
                self.waiting.push_front(job);
                break;
            }
            steps.push((job, Some(step)));
        }
        steps
    }

    /// Sends the sequencer to the job's caller, and waits until it is returned. All earlier proposals of this task are
    /// already in the proposal queue, so the borrower's proposal follows them.
    async fn lend(&mut self, job: Job) {
        let (lender, back) = oneshot::channel();
        let database = self.database;
        let sequencer = std::mem::replace(&mut self.sequencer, Sequencer::new(database));
        let loan = Loan { sequencer, database, in_flight: self.in_flight.clone(), lender: Some(lender) };
        drop(job.caller.send(Ok(Sequenced::Lent(Box::new(loan)))));
        self.sequencer = back.await.expect("a loan is given back when it is dropped");
    }

    /// Waits until Raft has answered all proposals, including the barrier that blocks the first job, but at most
    /// `LEADERSHIP_CHECK`. Then fails the jobs at the front of the queue that this member can no longer propose, so
    /// that their clients look for the new leader instead of waiting until their deadlines.
    async fn wait_for_barrier(&mut self) {
        if timeout(LEADERSHIP_CHECK, self.in_flight.closed()).await.is_ok() {
            // Nothing is pending any more, so a new sequencer can start from the published state.
            self.sequencer = Sequencer::new(self.database);
        }
        while let Some(job) = self.waiting.pop_front_if(|job| !self.shared.can_propose(job.work.term())) {
            drop(job.caller.send(Err(self.shared.not_leader())));
        }
    }

    /// Acts on the outcome of a job's evaluation: adds its proposals, if any, to the proposal queue, and answers its
    /// callers. `thread` stays taken until Raft has answered the last proposal.
    async fn pass_on(&self, job: Job, step: Result<Step, StorageError>, thread: Option<Portion>) {
        let step = match step {
            Ok(Step::Span(mut proposals, results)) => {
                let last = proposals.pop().expect("a span has entries");
                for piece in proposals {
                    // The answer for a piece isn't needed: if Raft refuses a piece, the log refuses the last entry too.
                    let (mut queued, _) = Queued::new(piece.dated_by_log(), job.work.term(), None);
                    queued.count_in(&self.in_flight);
                    self.shared.proposals.push(queued).await;
                }
                Ok(Step::Propose(last, results))
            }
            step => step,
        };
        let sequenced = match step {
            Ok(Step::Span(..) | Step::Again) => {
                unreachable!("a span became a proposal above, and `evaluate` requeues `Again`")
            }
            Ok(Step::Propose(proposal, results)) => {
                job.trace.iter().for_each(|trace| trace.add_writes(job.joined.len()));
                let (mut queued, answer) = Queued::new(proposal.dated_by_log(), job.work.term(), job.trace);
                queued.occupy(thread);
                queued.count_in(&self.in_flight);
                if let Work::Commit(_, loans) = &job.work {
                    loans.iter().for_each(|loan| queued.count_in(&loan.in_flight));
                }
                self.shared.proposals.push(queued).await;
                if !job.joined.is_empty() {
                    tokio::spawn(joining::answer(
                        answer,
                        [job.caller].into_iter().chain(job.joined),
                        results,
                    ));
                    return;
                }
                Ok(Sequenced::Proposed(answer, results))
            }
            Ok(Step::Search(search)) => Ok(Sequenced::Search(search)),
            Ok(Step::Unshared) => Ok(Sequenced::Unshared),
            Ok(Step::Locked(locked)) => match job.work {
                Work::Write(request, _) => Ok(Sequenced::Locked(Request { turn: None, ..request }, locked)),
                Work::Lend(_) | Work::Commit(..) => unreachable!("only plain writes wait for locks"),
            },
            Err(StorageError::Document(error)) => Err(ServiceError::Transaction(error.into())),
            Err(error @ (StorageError::Locked(_) | StorageError::DiskFull(_)))
                if matches!(job.work, Work::Commit(..)) =>
            {
                Err(ServiceError::in_transaction("commit a transaction", &error))
            }
            Err(StorageError::Locked(error) | StorageError::DiskFull(error)) => Err(error.into()),
            // The evaluation was interrupted at the deadline. Use the error that the caller's own timeout gives, so
            // that the client sees the same answer whichever comes first.
            Err(StorageError::Cancelled) => Err(ServiceError::OutcomeUnknown(Uncertainty::Deadline)),
            Ok(Step::TermEnded) => Err(self.shared.not_leader()),
            Err(error @ StorageError::Panicked) => {
                Err(ServiceError::from_storage("evaluate a write", &error))
            }
            // Any other storage error stops this member. The client can retry with the next leader.
            Err(_) => Err(self.shared.not_leader()),
        };
        // A caller that has gone needs no answer.
        drop(job.caller.send(sequenced));
    }
}
