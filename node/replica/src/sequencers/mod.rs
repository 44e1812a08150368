//! Runs the [`Sequencer`] of each database that has writes under way, as a task of its own.
//!
//! A task takes the requests that have arrived, evaluates them in one blocking step, and passes their proposals to Raft
//! in order. It ends when all of them are answered, so that idle databases cost nothing and can be closed.
//!
//! The commit of a transaction runs in the task of its last database. The others lend it their sequencers, in the order
//! of their ids, so that commits can't wait for each other in a circle.

mod joining;
mod switch;

use std::collections::{HashMap, VecDeque};
use std::num::NonZero;
use std::sync::Arc;
use std::time::{Duration, Instant};

use coffer_keyring::DatabaseId;
use coffer_memory::{Consumer, Mode, Pool};
use coffer_proto::internal::v1::CommandResult;
use coffer_storage::raft::Raft;
use coffer_storage::sequencer::{Commit, Request, Search, Sequencer, Step, are_short};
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

/// Pauses that a leader has imposed on the writers of one database, so that its flushes and compactions keep up.
pub const WRITE_PAUSES: &str = "coffer_write_pauses_total";

/// More than the writes that a member admits by default, with all their pipelined parts.
const MOST_QUEUED: usize = 1 << 16;

/// How long the first proposal of a step waits for the evaluation of others.
const LONGEST_STEP: Duration = Duration::from_millis(1);

/// How long a search runs before others get their turn, and its deadline is checked.
const SEARCH_SLICE: Duration = Duration::from_millis(20);

/// Databases that can be evaluated at once even on few processors, so that some slow ones don't hold up the rest.
const MIN_THREADS: usize = 4;

/// The same for the light statements of transactions.
const MIN_STATEMENT_THREADS: usize = 16;

/// How often writes behind a barrier check that this member can still commit it.
const LEADERSHIP_CHECK: Duration = Duration::from_millis(100);

/// What became of a request.
pub(crate) enum Sequenced {
    /// Raft has its entry. See [`Step::Propose`].
    Proposed(Answer, Vec<CommandResult>),
    /// Its results, from an entry that it has shared with other calls.
    Applied(Vec<CommandResult>),
    /// See [`Step::Search`].
    Search(Box<Search>),
    /// See [`Step::Unshared`].
    Unshared,
    /// See [`Step::Locked`].
    Locked(Request, Locked),
    /// The answer to [`Work::Lend`].
    Lent(Box<Loan>),
}

/// What a task is asked for.
pub(crate) enum Work {
    /// Its evaluation ends at the deadline.
    Write(Request, Deadline),
    /// Its sequencer, for a commit in this term.
    Lend(u64),
    /// With the sequencers of all other databases of the transaction.
    Commit(Arc<Commit>, Vec<Loan>),
}

/// The sequencer of a task that waits. Dropping it gives it back.
pub(crate) struct Loan {
    sequencer: Sequencer,
    database: DatabaseId,
    in_flight: watch::Sender<()>,
    lender: Option<oneshot::Sender<Sequencer>>,
}

impl Work {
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

/// Receives what became of a request. If it is dropped in time, the request is not evaluated.
pub(crate) type Ticket = oneshot::Receiver<Result<Sequenced, ServiceError>>;

type Caller = oneshot::Sender<Result<Sequenced, ServiceError>>;

struct Job {
    work: Work,
    consumer: Consumer,
    trace: Option<Arc<WriteTrace>>,
    caller: Caller,
    /// Those of the later jobs in its entry.
    joined: Vec<Caller>,
}

/// Runs the [`Sequencer`] of each database that has writes under way, as a task of its own.
pub(crate) struct Sequencers {
    raft: Raft,
    engine: Arc<Engine>,
    proposals: ProposalQueue,
    queues: Mutex<HashMap<DatabaseId, mpsc::Sender<Job>>>,
    /// These limit threads and memory: the memory of both kinds of work is counted in the budget, but never refused.
    evaluations: Pool,
    searches: Pool,
    /// Transactions have threads of their own, so that theirs hold up no sequencer.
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

    /// Adds a request behind the others of its database.
    ///
    /// # Errors
    /// Too many are waiting.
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
        let job = Job { work, consumer: Consumer::current(), trace, caller, joined: Vec::new() };
        queue.try_send(job).map_err(|_| overloaded("writes"))?;
        Ok(ticket)
    }

    /// Runs a search to its end, and returns the next request.
    ///
    /// # Errors
    /// The deadline came first.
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
            if blocking(|| account.measure(Mode::Pace, || search.advance(SEARCH_SLICE)))
                && !deadline.is_over()
            {
                return Ok(search.into_request());
            }
        }
        Err(ServiceError::OutcomeUnknown(Uncertainty::Deadline))
    }

    /// Runs work that must not be refused where it may block.
    pub(crate) async fn evaluate<T>(&self, consumer: Consumer, work: impl FnOnce() -> T) -> T {
        let _thread = self.evaluations.take(consumer, 1).await;
        blocking(|| self.engine.databases().memory().hold(0).measure(Mode::Count, work))
    }

    /// Runs a part of a transaction's statement where it may block, within the memory and the time of its request.
    pub(crate) async fn evaluate_statement<T>(&self, work: impl FnOnce() -> T) -> T {
        match coffer_memory::current() {
            Some((_, Mode::Limit | Mode::Pace)) => work(),
            Some((account, Mode::Count)) => {
                let _thread = self.statements.take(account.consumer(), 1).await;
                blocking(|| account.measure(Mode::Limit, work))
            }
            None => self.evaluate(Consumer::MEMBER, work).await,
        }
    }

    fn not_leader(&self) -> ServiceError {
        refuse_unless_leader(&self.raft).err().unwrap_or(ServiceError::NotLeader(LeaderHint::default()))
    }

    /// Whether Raft would take a proposal of `term`, as far as its metrics show.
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

/// The task of one database.
struct Task {
    shared: Arc<Sequencers>,
    database: DatabaseId,
    sequencer: Sequencer,
    waiting: VecDeque<Job>,
    /// Has a receiver for each proposal that Raft has not answered.
    in_flight: watch::Sender<()>,
}

impl Task {
    fn new(shared: Arc<Sequencers>, database: DatabaseId) -> Self {
        let sequencer = Sequencer::new(database);
        Self { shared, database, sequencer, waiting: VecDeque::new(), in_flight: watch::Sender::new(()) }
    }

    async fn run(mut self, mut jobs: mpsc::Receiver<Job>) {
        loop {
            if self.waiting.is_empty() {
                tokio::select! {
                    biased;
                    job = jobs.recv() => self.waiting.extend(job),
                    () = self.in_flight.closed() => {
                        // Under the lock, no job can arrive.
                        let mut queues = self.shared.queues();
                        if jobs.is_empty() {
                            queues.remove(&self.database);
                            return;
                        }
                    }
                }
            }
            // Only this database's writers wait for its compactions. A stall in apply would hold up all databases.
            let pause = self.shared.engine.databases().take_write_pause(self.database);
            if !pause.is_zero() {
                metrics::counter!(WRITE_PAUSES).increment(1);
                sleep(pause).await;
            }
            // Its entry would wait for the earlier ones anyway, so calls that have arrived get the chance to join it.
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
            let steps = match self.waiting.front().filter(|_| !self.is_short()) {
                Some(first) => shared.evaluate(first.consumer, || self.evaluate(true)).await,
                None => self.evaluate(false),
            };
            if steps.is_empty() && !self.waiting.is_empty() {
                self.wait_for_barrier().await;
            }
            for (job, step) in steps {
                match step {
                    Some(step) => self.pass_on(job, step).await,
                    None => self.lend(job).await,
                }
            }
        }
    }

    /// Whether the next step needs no blocking thread.
    fn is_short(&self) -> bool {
        let mut step =
            self.waiting.iter().map(|job| &job.work).take_while(|work| !matches!(work, Work::Lend(_)));
        let requests = step
            .clone()
            .filter_map(|work| if let Work::Write(request, _) = work { Some(request) } else { None });
        are_short(self.shared.engine.transactions(), requests)
            && !step.any(|work| matches!(work, Work::Commit(..)))
    }

    /// Takes waiting jobs until one is blocked or wants the sequencer, or the time of a step is over. Those that
    /// `can_be_long` end at their deadlines.
    fn evaluate(&mut self, can_be_long: bool) -> Vec<(Job, Option<Result<Step, StorageError>>)> {
        let engine = &self.shared.engine;
        let begun = Instant::now();
        let mut steps = Vec::new();
        while (steps.is_empty() || begun.elapsed() < LONGEST_STEP)
            && let Some(mut job) = self.waiting.pop_front_if(|job| match &job.work {
                // Also if its caller has gone: `is_short` has not looked beyond it.
                Work::Lend(term) => !self.sequencer.is_blocked_in(engine.transactions(), *term),
                _ if job.caller.is_closed() => true,
                Work::Write(request, _) => !self.sequencer.is_blocked(engine.transactions(), request),
                Work::Commit(commit, _) => !self.sequencer.is_blocked_in(engine.transactions(), commit.term),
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
                        // It never waits, since the other writes of its database would wait too.
                        let account = engine.databases().memory().account(
                            job.consumer,
                            deadline.at().into_std(),
                            Duration::ZERO,
                        );
                        account.measure(Mode::Pace, sequence)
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
            if matches!(step, Ok(Step::Again)) {
                self.waiting.push_front(job);
                break;
            }
            steps.push((job, Some(step)));
        }
        steps
    }

    /// Waits until the sequencer is back. All earlier proposals are with Raft.
    async fn lend(&mut self, job: Job) {
        let (lender, back) = oneshot::channel();
        let database = self.database;
        let sequencer = std::mem::replace(&mut self.sequencer, Sequencer::new(database));
        let loan = Loan { sequencer, database, in_flight: self.in_flight.clone(), lender: Some(lender) };
        drop(job.caller.send(Ok(Sequenced::Lent(Box::new(loan)))));
        self.sequencer = back.await.expect("a loan is given back when it is dropped");
    }

    async fn wait_for_barrier(&mut self) {
        if timeout(LEADERSHIP_CHECK, self.in_flight.closed()).await.is_ok() {
            self.sequencer = Sequencer::new(self.database);
        }
        while let Some(job) = self.waiting.pop_front_if(|job| !self.shared.can_propose(job.work.term())) {
            drop(job.caller.send(Err(self.shared.not_leader())));
        }
    }

    async fn pass_on(&self, job: Job, step: Result<Step, StorageError>) {
        let step = match step {
            Ok(Step::Span(mut proposals, results)) => {
                let last = proposals.pop().expect("a span has entries");
                for piece in proposals {
                    // If Raft refuses one, the log refuses the last one too.
                    let (mut queued, _) = Queued::new(piece.dated_by_log(), job.work.term(), None);
                    queued.count_in(&self.in_flight);
                    self.shared.proposals.push(queued).await;
                }
                Ok(Step::Propose(last, results))
            }
            step => step,
        };
        let sequenced = match step {
            Ok(Step::Span(..) | Step::Again) => unreachable!("they were handled before"),
            Ok(Step::Propose(proposal, results)) => {
                job.trace.iter().for_each(|trace| trace.add_writes(job.joined.len()));
                let proposal = match &job.work {
                    // Older members take `$$NOW` from it, which all windows of a write share.
                    Work::Write(request, _) if !request.is_evaluated() => proposal,
                    _ => proposal.dated_by_log(),
                };
                let (mut queued, answer) = Queued::new(proposal, job.work.term(), job.trace);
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
            Err(StorageError::Locked(error) | StorageError::DiskFull(error))
                if matches!(job.work, Work::Commit(..)) =>
            {
                Err(ServiceError::Transaction(error.into()))
            }
            Err(StorageError::Locked(error) | StorageError::DiskFull(error)) => Err(error.into()),
            // As if its caller had stopped waiting first, so that a client gets one answer for both.
            Err(StorageError::Cancelled) => Err(ServiceError::OutcomeUnknown(Uncertainty::Deadline)),
            Ok(Step::TermEnded) => Err(self.shared.not_leader()),
            Err(error @ StorageError::Panicked) => {
                Err(ServiceError::from_storage("evaluate a write", &error))
            }
            // This member stops, and the next leader can try.
            Err(_) => Err(self.shared.not_leader()),
        };
        // A caller that has gone needs no answer.
        drop(job.caller.send(sequenced));
    }
}
