//! Simulates three members and two or three Regions with random outages, partitions, throttling and revocations. Every
//! decision is checked against a simple model, which knows only the answers and reports that each member has received.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coffer_testkit::simulation::{Failure, Simulation, Stats};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::made_up::{Answer, MULTI, away, far, home, key, secs};
use super::{AccessState, DeniedFact, Event, Machine, Observation, Policy, Rounds, Step, Stop, WatchedKey};
use coffer_keyring::health::{PROBE_LIMIT, Verdict};
use coffer_keyring::kms::Region;

/// The simulations of this crate, for the registry of `coffer-chaos`.
pub const SIMULATIONS: &[Simulation] = &[Simulation {
    name: "verdicts",
    summary: "three members that report denials to each other, through outages and revocations of two or three Regions",
    run: verdicts,
}];

/// The delay until a supervisor restarts a member.
const RESTART: Duration = Duration::from_secs(5);

/// Whether a simulated member is running, sealed or stopped.
enum Phase {
    Runs(Box<Machine>),
    Sealed(Box<Rounds>),
    /// The member has shut down, and the supervisor restarts it at this time.
    Stopped(Duration),
}

/// A simulated member.
struct Member {
    phase: Phase,
    /// The stored denials, which survive a restart.
    denied: BTreeSet<Region>,
    /// The running probes and attempts to unseal: when each ends, and its result.
    under_way: Vec<(Duration, Observation)>,
    /// When the member's state machine wants its next step.
    wake: Option<Duration>,
    /// When the member last reported denials to its peers, and which denials.
    last_reported: Option<(Duration, Vec<DeniedFact>)>,
    active: Region,
    model: Model,
}

/// What one member has been answered, tracked independently of the state machines in order to check their decisions.
#[derive(Default)]
struct Model {
    /// For each Region, the number of denials since it last granted access. Reset when the member restarts or unseals.
    denials: BTreeMap<Region, u32>,
    /// The last conclusive verdict of each Region.
    last: BTreeMap<Region, Verdict>,
    /// The Regions that have denied access while they were relevant, and have not granted access since.
    pending: BTreeSet<Region>,
    /// Whether the home Region has denied access and not granted access since. This survives restarts.
    home_denied: bool,
    /// The Regions for which a peer has reported a confirmed denial.
    reported: BTreeSet<Region>,
}

/// The members, the Regions and the current faults of one run. Members are identified by their index in `members`.
struct World {
    random: ChaCha8Rng,
    now: Duration,
    policy: Policy,
    regions: Vec<Region>,
    /// The Regions that have an outage for all members, and how probes there fail.
    out: BTreeMap<Region, Answer>,
    /// The Regions in which the key is disabled.
    disabled: BTreeSet<Region>,
    /// Faults that affect only one member's requests to one Region.
    ways: BTreeMap<(usize, Region), Answer>,
    /// The pairs of members that can't reach each other.
    peers_cut: BTreeSet<(usize, usize)>,
    /// Whether this run injects denials. If not, no member may ever shut down.
    denials: bool,
    members: Vec<Member>,
    stats: Stats,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let mut regions = vec![home(), away(), far()];
        regions.truncate(random.random_range(2..=3));
        let policy = Policy { failback_after: secs(random.random_range(30..600)), ..Policy::default() };
        let watched = key(MULTI, &regions);
        let members = (0..3).map(|_| Member::sealed(policy, watched.clone(), BTreeSet::new())).collect();
        let denials = random.random_bool(0.5);
        Self {
            random,
            now: Duration::ZERO,
            policy,
            regions,
            out: BTreeMap::new(),
            disabled: BTreeSet::new(),
            ways: BTreeMap::new(),
            peers_cut: BTreeSet::new(),
            denials,
            members,
            stats: Stats::default(),
        }
    }

    fn watched(&self) -> WatchedKey {
        key(MULTI, &self.regions)
    }

    /// Returns how `region` now answers a probe of `member`. An outage hides a disabled key, and a disabled key takes
    /// precedence over the member's other faults.
    fn answer(&self, member: usize, region: &Region) -> Answer {
        let way = self.ways.get(&(member, region.clone())).copied();
        match (way, self.out.get(region).copied()) {
            (Some(cut @ (Answer::Out | Answer::Silent)), _) | (_, Some(cut)) => cut,
            (_, None) if self.disabled.contains(region) => Answer::Disabled,
            (Some(way), None) => way,
            (None, None) => Answer::Works,
        }
    }

    /// Makes one random change: starts or ends a fault, or has an operator choose a Region.
    fn random_event(&mut self) {
        let region = self.regions[self.random.random_range(0..self.regions.len())].clone();
        let member = self.random.random_range(0..3);
        let cut = if self.random.random_bool(0.5) { Answer::Out } else { Answer::Silent };
        match self.random.random_range(0..13) {
            0 => drop(self.out.insert(region, cut)),
            1 | 2 => drop(self.out.remove(&region)),
            3 => drop(self.ways.insert((member, region), cut)),
            4 => drop(self.ways.insert((member, region), Answer::Throttled)),
            5..=7 => drop(self.ways.remove(&(member, region))),
            8 if self.denials => drop(self.disabled.insert(region)),
            9 if self.denials => drop(self.ways.insert((member, region), Answer::NoAccess)),
            10 => drop(self.disabled.remove(&region)),
            11 => self.choose(member),
            _ => {
                let pair = (member, (member + 1) % 3);
                if !self.peers_cut.remove(&pair) {
                    self.peers_cut.insert(pair);
                }
            }
        }
    }

    /// Has an operator override the Region of a running member at random, or remove the override.
    fn choose(&mut self, member: usize) {
        let region = self.regions[self.random.random_range(0..self.regions.len())].clone();
        let region = self.random.random_bool(0.6).then_some(region);
        if matches!(self.members[member].phase, Phase::Runs(_)) {
            self.stats.count("Regions chosen");
            self.deliver(member, Event::Choose(region));
        }
    }

    /// Advances the simulated time to `until`, and lets each member act whenever it has something due.
    fn run(&mut self, until: Duration) {
        loop {
            let next = self.members.iter().filter_map(Member::next).min();
            let Some(next) = next.filter(|next| *next <= until) else { break };
            self.now = self.now.max(next);
            for at in 0..self.members.len() {
                if self.members[at].next().is_some_and(|next| next <= self.now) {
                    self.act(at);
                }
            }
        }
        self.now = until;
    }

    /// Runs the next due step of member `at`: its restart, the end of a probe, or a tick.
    fn act(&mut self, at: usize) {
        let now = self.now;
        let ended = self.members[at].under_way.iter().position(|(end, _)| *end <= now);
        let seen = ended.map(|ended| self.members[at].under_way.remove(ended).1);
        match &self.members[at].phase {
            Phase::Stopped(_) => {
                let denied = self.members[at].denied.clone();
                let home_denied = self.members[at].model.home_denied;
                self.members[at] = Member::sealed(self.policy, self.watched(), denied);
                self.members[at].model.home_denied = home_denied;
            }
            Phase::Runs(_) => {
                let jitter = self.random.random_range(0.0..0.1);
                let event = seen.map_or(Event::Tick, |seen| Event::Probed { seen, jitter });
                self.deliver(at, event);
            }
            Phase::Sealed(_) => self.sealed(at, seen),
        }
    }

    /// Runs one step of the sealed member `at`. `seen` is the result of its attempt to unseal, if an attempt has just
    /// ended.
    fn sealed(&mut self, at: usize, seen: Option<Observation>) {
        let now = self.now;
        if let Some(seen) = seen {
            self.members[at].note(&seen, true);
            let Phase::Sealed(rounds) = &mut self.members[at].phase else { unreachable!() };
            rounds.answered(now, seen.clone());
            let denied = rounds.denied().clone();
            let notify = rounds.notify();
            self.members[at].denied = denied;
            self.notify(at, notify.into_iter().collect());
            if seen.verdict == Verdict::Accessible {
                let key = self.watched();
                self.members[at].unsealed(self.policy, key, &seen);
                return self.deliver(at, Event::Tick);
            }
        }
        let Phase::Sealed(rounds) = &mut self.members[at].phase else { unreachable!() };
        match rounds.step(now) {
            Step::Ask(region) => {
                let refused = self.members[at].model.home_denied && region != home();
                assert!(!refused, "a sealed member bypassed a denial of the home Region");
                self.ask(at, &region);
                self.members[at].wake = None;
            }
            Step::Wait(until) => {
                let idle = self.members[at].under_way.is_empty();
                self.members[at].wake = idle.then_some(until);
            }
        }
    }

    /// Starts a probe of `region` by member `at`. The result is fixed now, and delivered when the probe ends.
    fn ask(&mut self, at: usize, region: &Region) {
        let member = &self.members[at];
        assert!(!member.under_way.iter().any(|(_, seen)| seen.region == *region), "two probes of {region}");
        let answer = self.answer(at, region);
        let seen = answer.observe(region, self.now);
        self.members[at].under_way.push((self.now + answer.takes(), seen));
    }

    /// Sends an event to the running member `at`, checks the decision against the model, and carries the decision out.
    fn deliver(&mut self, at: usize, event: Event) {
        let now = self.now;
        let member = &mut self.members[at];
        match &event {
            Event::Probed { seen, .. } => {
                let is_relevant = seen.region == home() || seen.region == member.active;
                member.note(&seen.clone(), is_relevant);
            }
            Event::Reported { region, confirmed: true, .. } => {
                member.model.reported.insert(region.clone());
            }
            _ => {}
        }
        // An operator's choice takes effect without a successful probe. Only a pending denial prevents the switch.
        let chosen = matches!(event, Event::Choose(_));
        let Phase::Runs(machine) = &mut member.phase else { return };
        let decision = machine.on(now, event);
        let before = std::mem::replace(&mut member.active, decision.active.clone());
        if before != decision.active {
            let pending = &member.model.pending;
            assert!(pending.is_empty(), "a member left {before} although {pending:?} had denied");
            let seen = member.model.last.get(&decision.active);
            let gives_access = seen == Some(&Verdict::Accessible);
            assert!(chosen || gives_access, "a member went to {} blindly: {seen:?}", decision.active);
            self.stats.count("changes of the Region");
        }
        for region in &member.model.pending {
            assert!(decision.denied.contains(region), "the denial in {region} was forgotten");
        }
        member.denied = decision.denied.clone();
        member.wake = decision.wake;
        if let AccessState::ShutDown(stop) = &decision.access_state {
            assert!(self.denials, "nothing was ever denied, and a member stopped: {stop:?}");
            member.check_stop(stop, self.policy.confirmations);
            self.stats.count("stops");
            member.phase = Phase::Stopped(now + RESTART);
            member.under_way.clear();
        }
        for region in decision.probe {
            self.ask(at, &region);
        }
        self.notify(at, decision.notify);
    }

    /// Delivers the denials of member `from` to the peers that it can reach. A changed report is sent at once, and an
    /// unchanged report once per probe interval.
    fn notify(&mut self, from: usize, facts: Vec<DeniedFact>) {
        let last = &self.members[from].last_reported;
        let again = last
            .as_ref()
            .is_none_or(|(at, reported)| *reported != facts || self.now >= *at + self.policy.interval);
        if facts.is_empty() || !again {
            return;
        }
        self.members[from].last_reported = Some((self.now, facts.clone()));
        for to in (0..3).filter(|to| *to != from) {
            if self.peers_cut.contains(&(from, to)) || self.peers_cut.contains(&(to, from)) {
                continue;
            }
            for fact in &facts {
                match &mut self.members[to].phase {
                    Phase::Runs(_) => {
                        let region = fact.region.clone();
                        self.deliver(
                            to,
                            Event::Reported { by: from as u64, region, confirmed: fact.confirmed },
                        );
                    }
                    Phase::Sealed(rounds) => {
                        rounds.reported(&fact.region);
                        self.members[to].denied = rounds.denied().clone();
                    }
                    Phase::Stopped(_) => {}
                }
            }
        }
    }

    fn running(&self) -> usize {
        self.members.iter().filter(|member| matches!(member.phase, Phase::Runs(_))).count()
    }
}

impl Member {
    /// Creates a member that has just started, with the stored denials `denied`.
    fn sealed(policy: Policy, key: WatchedKey, denied: BTreeSet<Region>) -> Self {
        let active = key.home().clone();
        let rounds = Rounds::new(policy, key, denied.clone(), None);
        Self {
            phase: Phase::Sealed(Box::new(rounds)),
            denied,
            under_way: Vec::new(),
            wake: Some(Duration::ZERO),
            last_reported: None,
            active,
            model: Model::default(),
        }
    }

    /// Turns this member into a running member, after the successful attempt `seen`.
    fn unsealed(&mut self, policy: Policy, key: WatchedKey, seen: &Observation) {
        let machine = Machine::new(policy, key, seen.region.clone(), seen.asked, None);
        self.phase = Phase::Runs(Box::new(machine));
        self.active = seen.region.clone();
        self.denied.clear();
        let last = [(seen.region.clone(), Verdict::Accessible)].into();
        self.model = Model { last, home_denied: self.model.home_denied, ..Model::default() };
    }

    /// Returns when this member next has something to do, or `None` if nothing is scheduled.
    fn next(&self) -> Option<Duration> {
        if let Phase::Stopped(until) = self.phase {
            return Some(until);
        }
        self.under_way.iter().map(|(at, _)| *at).chain(self.wake).min()
    }

    /// Records the result of a probe in the model. `is_relevant` says whether a denial in that Region becomes pending.
    fn note(&mut self, seen: &Observation, is_relevant: bool) {
        let Observation { region, verdict, .. } = seen;
        let model = &mut self.model;
        if *verdict != Verdict::NoVerdict {
            model.last.insert(region.clone(), *verdict);
        }
        match verdict {
            Verdict::Accessible => {
                model.denials.remove(region);
                model.pending.remove(region);
                model.home_denied &= *region != home();
            }
            Verdict::Denied => {
                *model.denials.entry(region.clone()).or_default() += 1;
                if is_relevant {
                    model.pending.insert(region.clone());
                }
                model.home_denied |= *region == home();
            }
            _ => {}
        }
    }

    /// Asserts that the model justifies the member's decision to shut down.
    fn check_stop(&self, stop: &Stop, confirmations: u32) {
        match stop {
            Stop::Denied { region, .. } => {
                assert!(
                    self.model.pending.contains(region),
                    "a member stopped for {region}, which had no pending denial"
                );
                assert!(
                    self.model.denials[region] >= confirmations,
                    "a member stopped before the denial was confirmed"
                );
            }
            Stop::Reported { region, .. } => {
                assert!(self.model.reported.contains(region), "no peer had reported a confirmed denial");
                assert_eq!(
                    self.model.last.get(region),
                    Some(&Verdict::Unreachable),
                    "a member stopped on a report although it could reach the Region"
                );
            }
            Stop::Silent { .. } => panic!("max_unreachable is off"),
        }
    }
}

/// Runs one seed: six hours of random events, then a revocation that must stop all members, and then their recovery.
///
/// # Errors
/// Never returns an error: a violated rule panics.
pub(crate) fn verdicts(seed: u64) -> Result<Stats, Failure> {
    let mut world = World::new(seed);
    world.run(secs(1));
    assert_eq!(world.running(), 3, "all members must unseal at the start");
    while world.now < secs(6 * 3600) {
        world.random_event();
        world.stats.count("random events");
        let pause = Duration::from_millis(world.random.random_range(100..180_000));
        world.run(world.now + pause);
    }
    // Pick one member that can reach the home Region, and let any backoff from throttling run out. A throttled member
    // pauses for up to four intervals, and the time bound below doesn't hold for such a member.
    let witness = world.random.random_range(0..3);
    world.out.remove(&home());
    world.ways.remove(&(witness, home()));
    world.run(world.now + world.policy.interval * 4 + PROBE_LIMIT);
    // Disable the key in the home Region. Members that are cut off from that Region must stop on their peers' reports.
    world.peers_cut.clear();
    for member in 0..3 {
        let way = world.ways.remove(&(member, home()));
        if let Some(cut @ (Answer::Out | Answer::Silent)) = way.filter(|_| member != witness) {
            world.ways.insert((member, home()), cut);
        }
    }
    world.denials = true;
    world.disabled.insert(home());
    // The member that can reach the home Region must stop within the guaranteed time, whatever happened before.
    world.run(world.now + world.policy.longest_to_decision());
    assert!(
        !matches!(world.members[witness].phase, Phase::Runs(_)),
        "member {witness} can see the revocation, but runs past the time bound"
    );
    world.run(world.now + secs(300));
    assert_eq!(world.running(), 0, "a revocation in the home Region must stop all members");
    world.run(world.now + secs(600));
    assert_eq!(world.running(), 0, "restarted members must stay sealed");
    // All faults end.
    world.disabled.clear();
    world.out.clear();
    world.ways.clear();
    world.run(world.now + secs(120));
    assert_eq!(world.running(), 3, "all members must serve again once the faults have ended");
    Ok(world.stats)
}

#[cfg(test)]
mod tests {
    use coffer_testkit::seeds;

    use super::*;

    #[test]
    fn a_report_of_a_region_that_was_left_stops_nobody() {
        verdicts(651_464_439_444).expect("a violation panics instead of returning an error");
    }

    #[test]
    fn outages_revocations_and_chance() {
        let mut stats = Stats::default();
        seeds::each(100, |seed| {
            stats.merge(&verdicts(seed).expect("a violation panics instead of returning an error"))
        });
        println!("{stats:?}");
        if seeds::given().is_none() {
            for what in ["Regions chosen", "changes of the Region", "stops"] {
                assert!(stats.get(what) > 10, "{what}: {}", stats.get(what));
            }
        }
    }
}
