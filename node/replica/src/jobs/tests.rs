//! Tests of the runner, with paused time.

use std::time::Duration;

use futures::channel::mpsc;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::*;
use crate::{LeaderHint, ServiceError};

const SECOND: Duration = Duration::from_secs(1);

/// A job's state that records when its steps begin, and ends each step as the test says.
struct Probe {
    began: Instant,
    /// The second in which each step began.
    steps: Mutex<Vec<u64>>,
    /// How long a step takes, and its outcome.
    script: Mutex<(Duration, Step)>,
}

impl Probe {
    fn start(jobs: &Jobs, job: Job, takes: Duration, outcome: Step) -> Arc<Self> {
        let script = Mutex::new((takes, outcome));
        let probe = Arc::new(Self { began: Instant::now(), steps: Mutex::default(), script });
        jobs.start(job, probe.clone(), |probe| Box::pin(probe.step()));
        probe
    }

    async fn step(&self) -> Step {
        self.steps.lock().push(self.began.elapsed().as_secs());
        let (takes, outcome) = self.script.lock().clone();
        sleep(takes).await;
        outcome
    }

    fn steps(&self) -> Vec<u64> {
        self.steps.lock().clone()
    }
}

fn runner() -> Runner {
    Runner::new(&CancellationToken::new())
}

fn failure() -> Step {
    Err(JobError::new("the disk is gone"))
}

/// Sleeps for `seconds`, and a little longer, so that the steps that are due by then have run.
async fn pass(seconds: u32) {
    sleep(seconds * SECOND + Duration::from_millis(50)).await;
}

#[tokio::test(start_paused = true)]
async fn failures_back_off_and_raise_an_alert_until_a_step_succeeds() {
    let runner = runner();
    let probe = Probe::start(runner.serving(), Job::new("a"), Duration::ZERO, failure());
    pass(59).await;
    let report = runner.report("a").unwrap();
    assert_eq!((report.state(), report.alert()), (State::Failing, None));
    pass(32).await;
    assert_eq!(probe.steps(), [0, 1, 3, 7, 15, 31, 61, 91]);
    assert_eq!(
        runner.report("a").unwrap().alert().unwrap(),
        "the background job a keeps failing: the disk is gone"
    );

    probe.script.lock().1 = Ok(Next::After(10 * SECOND));
    pass(30).await;
    let report = runner.report("a").unwrap();
    assert_eq!((report.state(), report.alert(), report.failures), (State::Waiting, None, 0));
    assert_eq!(report.last_error.unwrap().text, "the disk is gone");

    probe.script.lock().1 = failure();
    pass(11).await;
    assert_eq!(probe.steps()[8..], [121, 131, 132], "a success resets the backoff");
}

#[tokio::test(start_paused = true)]
async fn a_lost_leadership_is_no_failure_and_a_specific_alert_is_not_repeated() {
    let runner = runner();
    let deposed = Err(ServiceError::NotLeader(LeaderHint::default()).into());
    Probe::start(runner.serving(), Job::new("deposed"), Duration::ZERO, deposed);
    let delayed = failure().map_err(JobError::alerted_elsewhere);
    Probe::start(runner.serving(), Job::new("delayed"), Duration::ZERO, delayed);
    pass(600).await;
    let [delayed, deposed] = runner.reports().try_into().unwrap();
    assert_eq!((delayed.state(), delayed.alert()), (State::Failing, None));
    assert_eq!((deposed.state(), deposed.last_success), (State::Waiting, None));
}

#[tokio::test(start_paused = true)]
async fn wake_ups_during_a_step_cause_one_more_step_after_the_rest() {
    let runner = runner();
    let (changes, changed) = watch::channel(());
    let job = Job::new("a").wake_on(changed).rest(2 * SECOND);
    let probe = Probe::start(runner.serving(), job, 5 * SECOND, Ok(Next::OnWake));
    for _ in 0..3 {
        pass(1).await;
        changes.send_replace(());
    }
    pass(97).await;
    changes.send_replace(());
    drop(changes);
    pass(100).await;
    assert_eq!(probe.steps(), [0, 7, 100]);
}

#[tokio::test(start_paused = true)]
async fn a_wake_up_ends_the_backoff_unless_the_job_sleeps_through_it() {
    let runner = runner();
    let (changes, changed) = watch::channel(());
    let job = |name: &str| Job::new(name).wake_on(changed.clone()).retry_after(10 * SECOND);
    let woken = Probe::start(runner.serving(), job("woken"), Duration::ZERO, failure());
    let asleep =
        Probe::start(runner.serving(), job("asleep").sleep_through_backoff(), Duration::ZERO, failure());
    pass(3).await;
    changes.send_replace(());
    pass(8).await;
    assert_eq!((woken.steps(), asleep.steps()), (vec![0, 3], vec![0, 10]));
}

#[tokio::test(start_paused = true)]
async fn a_stuck_step_is_reported_and_holds_up_no_other_job() {
    let runner = runner();
    Probe::start(runner.serving(), Job::new("stuck"), Duration::from_hours(1), Ok(Next::Finished));
    let other =
        Probe::start(runner.serving(), Job::new("other"), Duration::ZERO, Ok(Next::After(100 * SECOND)));
    pass(1).await;
    assert_eq!(runner.report("stuck").unwrap().state(), State::Running);
    pass(300).await;
    let report = runner.report("stuck").unwrap();
    assert_eq!(
        report.alert().unwrap(),
        "a step of the background job stuck has been running for more than 5m"
    );
    assert_eq!(other.steps(), [0, 100, 200, 300]);
    pass(3600).await;
    let report = runner.report("stuck").unwrap();
    assert_eq!((report.state(), report.alert()), (State::Finished, None));
}

#[tokio::test(start_paused = true)]
async fn the_jobs_of_a_term_are_gone_before_those_of_the_next_term_start() {
    let runner = runner();
    let (terms, changes) = mpsc::unbounded();
    let started = Arc::new(Mutex::new(Vec::<(u64, Arc<Probe>)>::new()));
    let record = started.clone();
    runner.follow_terms(changes, move |jobs, term| {
        let mut started = record.lock();
        // Only the record refers to the state of a job that has ended.
        if started.iter().all(|(_, probe)| Arc::strong_count(probe) == 1) {
            started.push((term, Probe::start(jobs, Job::new("a").grace(SECOND), Duration::MAX, failure())));
        }
    });
    for (change, is_listed) in [(Some(1), true), (Some(3), true), (None, false), (Some(4), true)] {
        terms.unbounded_send(change).unwrap();
        pass(2).await;
        assert_eq!(runner.report("a").map(|report| report.kind), is_listed.then_some(Kind::Leader));
    }
    assert_eq!(Vec::from_iter(started.lock().iter().map(|(term, _)| *term)), [1, 3, 4]);
    runner.serving().stop();
    runner.serving().ended().await;
    assert!(runner.reports().is_empty());
}

#[tokio::test(start_paused = true)]
async fn draining_cancels_steps_but_the_storage_finishes_its_step() {
    let draining = CancellationToken::new();
    let runner = Runner::new(&draining);
    let cancelled = Probe::start(runner.process(), Job::new("a"), 10 * SECOND, Ok(Next::Now));
    let storage =
        Probe::start(runner.storage(), Job::new("b").grace(Duration::MAX), 10 * SECOND, Ok(Next::Now));
    pass(1).await;
    draining.cancel();
    runner.process().ended().await;
    assert_eq!((cancelled.began.elapsed().as_secs(), Arc::strong_count(&cancelled)), (1, 1));
    pass(10).await;
    runner.storage().stop();
    runner.storage().ended().await;
    assert_eq!((storage.steps(), storage.began.elapsed().as_secs()), (vec![0, 10], 20));
}

#[test]
fn a_step_with_several_errors_reports_the_first_of_the_most_severe() {
    let mut failures = Failures::default();
    assert_eq!(failures.note(Ok::<_, JobError>(7)), Some(7));
    failures.note(Err::<(), _>(JobError::interruption("deposed")));
    failures.note_tenant("acme", failure());
    failures.note_tenant("other", failure());
    let error = failures.then(Next::Now).unwrap_err();
    assert_eq!((error.text.as_str(), error.next), ("tenant acme: the disk is gone", Some(Next::Now)));
}
