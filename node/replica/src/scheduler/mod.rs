//! Runs the background work for thousands of databases and tenants so that it reaches every one of them.
//!
//! Each [kind of work](WorkKind) has a queue of its own, so that a long comparison delays no expiry. Within a queue,
//! the targets (databases or tenants) take turns in the order in which they became due. A target with more work than
//! fits into one turn goes to the back.
//!
//! Invariants:
//! - Within one kind of work, a target never has two turns at the same time.
//! - A target counts as waiting from when it was first listed until its work is done. Failures don't reset that time.

mod rounds;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

pub use self::rounds::Rounds;
use crate::Boxed;
use crate::jobs::{Failures, Job, JobError, Jobs, Next, Step};

/// A kind of background work. Each kind has its own queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum WorkKind {
    /// The leader deletes expired documents.
    Expiry,
    /// The leader deletes change stream events that are beyond their retention.
    Trimming,
    /// The leader compares the members' hashes of a database.
    Comparison,
    /// A member verifies the files of a tenant's database.
    Scrub,
    /// The leader probes the key of an idle tenant, and rewraps it after a rotation.
    Rewrap,
    /// A member probes the key of an idle tenant that has an alert, because only a probe ends that alert.
    Recheck,
}

impl WorkKind {
    /// All kinds of work.
    pub const ALL: [Self; 6] =
        [Self::Expiry, Self::Trimming, Self::Comparison, Self::Scrub, Self::Rewrap, Self::Recheck];

    /// The name of this kind of work in metrics and alerts, which is also the name of its job.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Expiry => "expiry",
            Self::Trimming => "trimming",
            Self::Comparison => "comparison",
            Self::Scrub => "scrub",
            Self::Rewrap => "rewrap",
            Self::Recheck => "recheck",
        }
    }

    /// How long a target may wait for this kind of work before an alert is due.
    pub const fn alert_after(self) -> Duration {
        match self {
            Self::Expiry | Self::Trimming => Duration::from_mins(15),
            Self::Rewrap | Self::Recheck => Duration::from_hours(1),
            Self::Comparison | Self::Scrub => Duration::from_hours(24),
        }
    }

    /// How many targets are worked on at a time. The kinds that mostly wait for commits or key services run many at
    /// once. The kinds that read whole databases run one.
    const fn concurrency(self) -> usize {
        match self {
            Self::Expiry | Self::Trimming | Self::Rewrap | Self::Recheck => 16,
            Self::Comparison | Self::Scrub => 1,
        }
    }
}

/// How a target's turn has ended.
pub enum Turn<R> {
    /// The target's work is complete.
    Done,
    /// Work remains. The target goes to the back of the queue, and its next turn gets this value.
    More(R),
}

/// One kind of work for many targets.
pub trait Work: Send + Sync + 'static {
    /// A database or a tenant.
    type Target: Ord + Copy + Send + Sync;
    /// What a target's turn passes on to the target's next turn. The first turn gets the default value.
    type Rest: Default + Send;

    /// The time between two listings.
    fn interval(&self) -> Duration;

    /// The time before the first listing.
    fn first_delay(&self) -> Duration {
        self.interval()
    }

    /// Lists the targets that are due.
    fn list(&self) -> impl Future<Output = Result<Vec<Self::Target>, JobError>> + Send;

    /// Runs one turn for `target`. After an error, the target starts over if the next listing contains it again, and is forgotten otherwise.
    fn take_turn(
        &self,
        target: Self::Target,
        rest: Self::Rest,
    ) -> impl Future<Output = Result<Turn<Self::Rest>, JobError>> + Send;
}

/// Runs the background work of one member, and tracks how overdue each kind of work is.
#[derive(Clone, Default)]
pub struct Scheduler {
    /// For each kind of work with unfinished targets, when the oldest of them was first listed.
    oldest: Arc<Mutex<BTreeMap<WorkKind, Instant>>>,
}

impl Scheduler {
    /// How long the oldest unfinished target of `kind` has waited; zero if there is none.
    pub fn overdue(&self, kind: WorkKind) -> Duration {
        self.oldest.lock().get(&kind).map_or(Duration::ZERO, Instant::elapsed)
    }

    /// Starts the job that does `work`, which is of `kind`.
    pub fn start<W: Work>(&self, jobs: &Jobs, kind: WorkKind, work: W) {
        let job = Job::new(kind.name()).first_after(work.first_delay()).stuck_after(kind.alert_after());
        let queue = Queue::new(self.clone(), kind);
        let turns = Turns { work: Arc::new(work), queue, running: FuturesUnordered::new() };
        jobs.start(job, turns, |turns| Box::pin(turns.step()));
    }
}

/// A target, and how its turn has ended.
type EndedTurn<W> = (<W as Work>::Target, Result<Turn<<W as Work>::Rest>, JobError>);

/// The state of the job for one kind of work.
struct Turns<W: Work> {
    work: Arc<W>,
    queue: Queue<W::Target, W::Rest>,
    /// The turns that have begun. A turn can span several steps.
    running: FuturesUnordered<Boxed<'static, EndedTurn<W>>>,
}

impl<W: Work> Turns<W> {
    /// Lists the targets, and runs turns until the queue is empty or the next listing is due. The step goes on until a turn has ended,
    /// so that a turn that hangs shows as a step that hangs.
    async fn step(&mut self) -> Step {
        let work = self.work.clone();
        let mut failures = Failures::default();
        let mut has_turn_ended = false;
        while !has_turn_ended {
            let mut listing = pin!(work.list());
            let due = loop {
                tokio::select! {
                    due = &mut listing => break due,
                    Some(ended) = self.next_ended_turn() => failures.note(ended),
                };
                has_turn_ended = true;
            };
            if let Some(due) = failures.note(due) {
                self.queue.add(due);
                self.queue.publish();
            }
            let next_listing = Instant::now() + work.interval();
            while let Ok(ended) = timeout_at(next_listing, self.next_ended_turn()).await {
                let Some(ended) = ended else {
                    return failures.then(Next::After(next_listing - Instant::now()));
                };
                failures.note(ended);
                has_turn_ended = true;
            }
        }
        failures.then(Next::Now)
    }

    /// Begins as many turns as may run, and waits until one has ended; `None` if the queue is empty. Cancelling this wait loses no turn.
    async fn next_ended_turn(&mut self) -> Option<Result<(), JobError>> {
        while self.running.len() < self.queue.kind.concurrency()
            && let Some((target, rest)) = self.queue.turns.pop_front()
        {
            let work = self.work.clone();
            self.running.push(Box::pin(async move { (target, work.take_turn(target, rest).await) }));
        }
        let (target, turn) = self.running.next().await?;
        let ended = turn.map(|turn| self.queue.end_turn(target, turn));
        self.queue.failed.extend(ended.is_err().then_some(target));
        self.queue.publish();
        // A target that keeps failing raises `work_overdue`.
        Some(ended.map_err(JobError::alerted_elsewhere))
    }
}

/// The unfinished targets of one kind of work.
struct Queue<T, R> {
    scheduler: Scheduler,
    kind: WorkKind,
    /// When each unfinished target was first listed, whether it now waits, runs or has failed.
    since: BTreeMap<T, Instant>,
    /// The entries of `since`, oldest first.
    by_age: BTreeSet<(Instant, T)>,
    /// The targets that wait for a turn, each with the value to pass to that turn.
    turns: VecDeque<(T, R)>,
    /// The targets whose turn has failed since the last listing.
    failed: BTreeSet<T>,
}

impl<T: Ord + Copy, R: Default> Queue<T, R> {
    fn new(scheduler: Scheduler, kind: WorkKind) -> Self {
        Self {
            scheduler,
            kind,
            since: BTreeMap::new(),
            by_age: BTreeSet::new(),
            turns: VecDeque::new(),
            failed: BTreeSet::new(),
        }
    }

    /// Takes in a listing: queues the targets in `due` that are new or have failed. Targets that already wait or run
    /// are left alone.
    fn add(&mut self, due: Vec<T>) {
        let now = Instant::now();
        for target in due {
            let is_new = !self.since.contains_key(&target);
            if is_new {
                self.since.insert(target, now);
                self.by_age.insert((now, target));
            }
            if is_new || self.failed.remove(&target) {
                self.turns.push_back((target, R::default()));
            }
        }
        // The failed targets that were not listed again no longer need the work.
        for target in std::mem::take(&mut self.failed) {
            self.end_turn(target, Turn::Done);
        }
    }

    /// Forgets `target` or queues it again, depending on how its turn has ended.
    fn end_turn(&mut self, target: T, turn: Turn<R>) {
        match turn {
            Turn::Done => {
                if let Some(since) = self.since.remove(&target) {
                    self.by_age.remove(&(since, target));
                }
            }
            Turn::More(rest) => self.turns.push_back((target, rest)),
        }
    }

    /// Updates the time that [`Scheduler::overdue`] measures from.
    fn publish(&self) {
        let mut oldest = self.scheduler.oldest.lock();
        match self.by_age.first() {
            Some((since, _)) => oldest.insert(self.kind, *since),
            None => oldest.remove(&self.kind),
        };
    }
}

/// Clears the overdue time. The work of a leader is dropped when its term ends, and must not stay overdue on that
/// member.
impl<T, R> Drop for Queue<T, R> {
    fn drop(&mut self) {
        self.scheduler.oldest.lock().remove(&self.kind);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;
    use tokio_util::sync::CancellationToken;

    use super::*;
    use crate::jobs::Runner;

    const SECOND: Duration = Duration::from_secs(1);
    const ENDLESS: u32 = 0;
    const FAILING: u32 = 1;

    /// Work for the targets in the set, of which each takes a second.
    struct Undone(Arc<Mutex<BTreeSet<u32>>>);

    impl Work for Undone {
        type Target = u32;
        type Rest = ();

        fn interval(&self) -> Duration {
            10 * SECOND
        }

        async fn list(&self) -> Result<Vec<u32>, JobError> {
            Ok(Vec::from_iter(self.0.lock().clone()))
        }

        async fn take_turn(&self, target: u32, (): ()) -> Result<Turn<()>, JobError> {
            sleep(SECOND).await;
            match target {
                ENDLESS if self.0.lock().contains(&ENDLESS) => Ok(Turn::More(())),
                FAILING => Err(JobError::new("unreadable")),
                _ => {
                    self.0.lock().remove(&target);
                    Ok(Turn::Done)
                }
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn endless_and_failing_targets_hold_up_no_other_and_show_as_overdue() {
        let runner = Runner::new(&CancellationToken::new());
        let scheduler = Scheduler::default();
        let undone = Arc::new(Mutex::new(BTreeSet::from_iter(0..100)));
        scheduler.start(runner.serving(), WorkKind::Scrub, Undone(undone.clone()));
        sleep(130 * SECOND).await;
        assert_eq!(*undone.lock(), [ENDLESS, FAILING].into());
        assert_eq!(scheduler.overdue(WorkKind::Scrub), 120 * SECOND);
        assert_eq!(scheduler.overdue(WorkKind::Expiry), Duration::ZERO);

        undone.lock().remove(&ENDLESS);
        sleep(30 * SECOND).await;
        assert_eq!(scheduler.overdue(WorkKind::Scrub), 150 * SECOND, "failures don't restart the clock");
        assert_eq!(runner.report("scrub").unwrap().failure().unwrap().1, "unreadable");
        undone.lock().clear();
        sleep(30 * SECOND).await;
        assert_eq!(scheduler.overdue(WorkKind::Scrub), Duration::ZERO);

        undone.lock().insert(ENDLESS);
        sleep(30 * SECOND).await;
        assert!(scheduler.overdue(WorkKind::Scrub) > Duration::ZERO);
        runner.serving().stop();
        runner.serving().ended().await;
        assert_eq!(scheduler.overdue(WorkKind::Scrub), Duration::ZERO);
    }
}
