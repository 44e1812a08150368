//! Executes a schedule of faults, and lifts them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, Instant};

use super::availability::HealthyPeriods;
use super::recovery::serves_again;
use super::schedule::{Schedule, Step};
use super::watcher::Watcher;
use crate::faults::{ClusterUnderTest, Fault, Injection};
use crate::report::FaultSpan;

/// How often to check whether members have exited, while idle.
const TICK: Duration = Duration::from_millis(100);

/// Number of violations after which the run ends: one is enough to fail it.
const MOST_VIOLATIONS: usize = 20;

/// A fault in force.
struct Active {
    /// Its index in the list of faults.
    fault: usize,
    until: Instant,
    /// Its index in the list of spans.
    span: usize,
}

/// Does faults to a field.
pub struct Nemesis<'a> {
    field: &'a mut ClusterUnderTest,
    faults: Vec<Box<dyn Fault>>,
    at_once: usize,
    recovery: Duration,
    start: Instant,
    watcher: &'a Watcher,
    active: Vec<Active>,
    spans: Vec<FaultSpan>,
    recoveries: Vec<Duration>,
    violations: Vec<(u64, String)>,
    installed: BTreeSet<&'static str>,
    healthy: HealthyPeriods,
}

/// The actions and observations of a nemesis.
#[derive(Debug, Default)]
pub struct NemesisReport {
    /// The faults.
    pub spans: Vec<FaultSpan>,
    /// The recovery time after each round.
    pub recoveries: Vec<Duration>,
    /// Observed violations, with their times in nanoseconds since the start of the run.
    pub violations: Vec<(u64, String)>,
    /// Parts of expected ERROR lines.
    pub expected_errors: Vec<&'static str>,
    /// The periods in which a majority was certainly healthy, counted from the start of the run.
    pub healthy_periods: Vec<Range<Duration>>,
}

impl<'a> Nemesis<'a> {
    /// A nemesis with these faults. `start` is the start of the run.
    pub fn new(
        field: &'a mut ClusterUnderTest,
        faults: Vec<Box<dyn Fault>>,
        (at_once, recovery): (usize, Duration),
        start: Instant,
        watcher: &'a Watcher,
    ) -> Self {
        let active = Vec::new();
        let spans = Vec::new();
        let recoveries = Vec::new();
        let violations = Vec::new();
        let installed = BTreeSet::new();
        Self {
            field,
            faults,
            at_once,
            recovery,
            start,
            watcher,
            active,
            spans,
            recoveries,
            violations,
            installed,
            healthy: HealthyPeriods::default(),
        }
    }

    /// Injects faults by `schedule` for `length`, and at least `min_faults`, in rounds; after each round all are lifted
    /// and the replica set must recover. A violation ends it early.
    pub async fn run(mut self, schedule: Schedule, length: Duration, min_faults: usize) -> NemesisReport {
        let end = Instant::now() + length;
        self.notify_members();
        self.healthy.note_recovery(self.start.elapsed());
        for step in schedule {
            let installed = self.spans.iter().filter(|span| span.outcome == "installed").count();
            if (Instant::now() >= end && installed >= min_faults) || !self.violations.is_empty() {
                break;
            }
            let ends_round = step.ends_round;
            let due = Instant::now() + step.pause;
            self.wait(if installed < min_faults { due } else { due.min(end) }).await;
            while self.active.len() >= self.at_once && self.violations.is_empty() {
                let first = self.active.iter().map(|active| active.until).min().unwrap_or(end);
                self.wait(first).await;
            }
            self.step(step).await;
            if ends_round && self.violations.is_empty() {
                self.calm().await;
            }
        }
        // Without faults, it only waits.
        if self.faults.is_empty() {
            self.wait(end).await;
        }
        self.calm().await;
        let expected = self.faults.iter().filter(|fault| self.installed.contains(fault.name()));
        let expected_errors = expected.flat_map(|fault| fault.expected_errors()).copied().collect();
        let Self { spans, recoveries, violations, healthy, start, .. } = self;
        let healthy_periods = healthy.finish(start.elapsed());
        NemesisReport { spans, recoveries, violations, expected_errors, healthy_periods }
    }

    /// Installs one fault; if others prevent it, they are lifted first, and the replica set recovers.
    async fn step(&mut self, step: Step) {
        // A fault is injected at most once at a time.
        while let Some(same) = self.active.iter().find(|active| active.fault == step.fault) {
            self.wait(same.until).await;
            if !self.violations.is_empty() {
                return;
            }
        }
        let runs_alone = self.faults[step.fault].runs_alone();
        if runs_alone && self.healthy.is_disturbed() {
            self.wait_until_all_are_due().await;
            self.calm().await;
            if !self.violations.is_empty() {
                return;
            }
        }
        let from = self.now();
        let hold = step.hold(&self.faults[step.fault].hold());
        let mut injection = self.install(&step).await;
        if matches!(injection, Ok(Injection::Skipped(_))) && !self.active.is_empty() {
            // Other faults, or their effects, prevent it: it is tried again after a recovery.
            self.calm().await;
            injection = self.install(&step).await;
        }
        let name = self.faults[step.fault].name();
        tracing::info!(step = step.number, fault = name, ?hold, ?injection, "tried to inject a fault");
        let (outcome, detail) = match injection {
            Ok(Injection::Installed(what)) => ("installed", what),
            Ok(Injection::Skipped(why)) => ("skipped", why),
            Ok(Injection::Unknown(why)) => ("unknown", why),
            Err(error) => {
                self.violated(format!("installing {name}: {error:#}"));
                ("unknown", format!("{error:#}"))
            }
        };
        let span = FaultSpan { fault: name.to_owned(), detail, outcome, from, to: self.now() };
        self.spans.push(span);
        if outcome != "skipped" {
            self.installed.insert(name);
            let span = self.spans.len() - 1;
            self.active.push(Active { fault: step.fault, until: Instant::now() + hold, span });
        } else {
            // A skipped fault has no reservations.
            self.field.release(name);
        }
        self.notify_members();
        if runs_alone {
            self.wait_until_all_are_due().await;
        }
    }

    /// Makes one attempt to install the fault of `step`.
    async fn install(&mut self, step: &Step) -> anyhow::Result<Injection> {
        let fault = &mut self.faults[step.fault];
        // With fewer than three members, every majority includes the victim.
        let leaves_healthy_majority =
            fault.leaves_healthy_majority() && self.field.cluster.members().len() >= 3;
        self.healthy.note_fault(self.start.elapsed(), leaves_healthy_majority);
        let mut rng = step.rng.clone();
        fault.install(self.field, &mut rng).await
    }

    /// Lets every active fault last for its whole duration.
    async fn wait_until_all_are_due(&mut self) {
        if let Some(last) = self.active.iter().map(|active| active.until).max() {
            self.wait(last).await;
        }
    }

    /// Waits until `until`, lifts faults that are due, and checks for members that have exited.
    async fn wait(&mut self, until: Instant) {
        loop {
            let now = Instant::now();
            while let Some(due) = self.active.iter().position(|active| active.until <= now) {
                self.lift(due).await;
            }
            self.look_for_the_dead().await;
            if Instant::now() >= until || !self.violations.is_empty() {
                return;
            }
            tokio::time::sleep(TICK.min(until.saturating_duration_since(Instant::now()))).await;
        }
    }

    async fn lift(&mut self, place: usize) {
        let active = self.active.remove(place);
        let fault = &mut self.faults[active.fault];
        let name = fault.name();
        let lifted = fault.lift(self.field).await;
        self.field.release(name);
        self.spans[active.span].to = self.now();
        if let Err(error) = lifted {
            self.violated(format!("removing {name}: {error:#}"));
        }
        self.notify_members();
    }

    async fn lift_all(&mut self) {
        while !self.active.is_empty() {
            self.lift(self.active.len() - 1).await;
        }
    }

    /// Lifts all faults; then the replica set must recover in time.
    async fn calm(&mut self) {
        self.lift_all().await;
        self.look_for_the_dead().await;
        if !self.violations.is_empty() {
            return;
        }
        let settled = async {
            self.field.settle().await?;
            self.field.await_repair(self.recovery).await
        };
        if let Err(error) = settled.await {
            self.violated(format!("after all faults: {error:#}"));
            return;
        }
        let since = Instant::now();
        match serves_again(&mut self.field.cluster, self.recovery).await {
            Ok(()) => {
                self.recoveries.push(since.elapsed());
                self.healthy.note_recovery(self.start.elapsed());
                if let Err(error) = self.field.roll_out_key().await {
                    self.violated(format!("after all members are serving: {error:#}"));
                }
            }
            Err(error) => self.violated(format!("after all faults: {error:#}")),
        }
        self.look_for_the_dead().await;
    }

    /// Without an active fault, a member has no reason to exit.
    async fn look_for_the_dead(&mut self) {
        let mut dead = Vec::new();
        for id in self.field.cluster.ids() {
            if self.field.is_held(id) || self.field.cluster.member_mut(id).is_running() {
                continue;
            }
            let member = self.field.cluster.member_mut(id);
            let status = member.exited(Duration::from_secs(1)).await;
            let status = status.map_or_else(|error| format!("{error:#}"), |status| status.to_string());
            dead.push(format!(
                "member {id} exited unexpectedly: {status}; its log ends with:\n{}",
                member.log_tail()
            ));
        }
        for what in dead {
            self.violated(what);
        }
    }

    fn violated(&mut self, what: String) {
        tracing::error!(%what, "found a violation");
        if self.violations.len() < MOST_VIOLATIONS {
            let at = self.now();
            self.violations.push((at, what));
        }
    }

    /// Publishes the current members.
    fn notify_members(&mut self) {
        if let Err(error) = self.field.roll_out_members() {
            self.violated(format!("configuring the members: {error:#}"));
        }
        let members = self.field.cluster.members().iter();
        self.watcher.set_members(members.map(|member| (member.id(), member.address().to_owned())).collect());
    }

    fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}
