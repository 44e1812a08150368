//! Simulates three members and two or three Regions with random outages, partitions, throttling and revocations. Every
//! step is checked against a model that only knows the members' answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coffer_testkit::simulation::{Failure, Simulation, Stats};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::made_up::{Answer, MULTI, away, far, home, key, secs};
use super::{AccessState, DeniedFact, Event, Machine, Observation, Policy, Rounds, Step, Stop, WatchedKey};
use coffer_keyring::health::{PROBE_LIMIT, Verdict};
use coffer_keyring::kms::Region;

/// The simulations of this crate.
pub const SIMULATIONS: &[Simulation] = &[Simulation {
    name: "verdicts",
    summary: "three members that tell each other of denials, through outages and revocations of two or three Regions",
    run: verdicts,
}];

/// The delay until a supervisor restarts a member.
const RESTART: Duration = Duration::from_secs(5);

enum Life {
    Runs(Box<Machine>),
    Sealed(Box<Rounds>),
    /// Until the supervisor restarts it.
    Stopped(Duration),
}

struct Member {
    life: Life,
    /// Survives a restart.
    denied: BTreeSet<Region>,
    /// The ends of probes and attempts.
    under_way: Vec<(Duration, Observation)>,
    wake: Option<Duration>,
    last_reported: Option<(Duration, Vec<DeniedFact>)>,
    active: Region,
    model: Model,
}

/// The answers to a member, and what follows from the rules.
#[derive(Default)]
struct Model {
    /// Consecutive denials since this start.
    denials: BTreeMap<Region, u32>,
    last: BTreeMap<Region, Verdict>,
    /// Denials that counted since this start.
    pending: BTreeSet<Region>,
    /// The home Region denied access and has not granted it since, across restarts.
    home_denied: bool,
    reported: BTreeSet<Region>,
}

struct World {
    random: ChaCha8Rng,
    now: Duration,
    policy: Policy,
    regions: Vec<Region>,
    out: BTreeMap<Region, Answer>,
    disabled: BTreeSet<Region>,
    /// The result of a member's request to a Region.
    ways: BTreeMap<(usize, Region), Answer>,
    peers_cut: BTreeSet<(usize, usize)>,
    /// Whether anything was denied in this run.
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

    fn answer(&self, member: usize, region: &Region) -> Answer {
        let way = self.ways.get(&(member, region.clone())).copied();
        match (way, self.out.get(region).copied()) {
            (Some(cut @ (Answer::Out | Answer::Silent)), _) | (_, Some(cut)) => cut,
            (_, None) if self.disabled.contains(region) => Answer::Disabled,
            (Some(way), None) => way,
            (None, None) => Answer::Works,
        }
    }

    /// One stroke of fate.
    fn planned_action(&mut self) {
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

    /// An operator overrides a member's Region, or removes the override.
    fn choose(&mut self, member: usize) {
        let region = self.regions[self.random.random_range(0..self.regions.len())].clone();
        let region = self.random.random_bool(0.6).then_some(region);
        if matches!(self.members[member].life, Life::Runs(_)) {
            self.stats.count("Regions chosen");
            self.deliver(member, Event::Choose(region));
        }
    }

    /// Runs to `until`.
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

    fn act(&mut self, at: usize) {
        let now = self.now;
        let ended = self.members[at].under_way.iter().position(|(end, _)| *end <= now);
        let seen = ended.map(|ended| self.members[at].under_way.remove(ended).1);
        match &self.members[at].life {
            Life::Stopped(_) => {
                let denied = self.members[at].denied.clone();
                let home_denied = self.members[at].model.home_denied;
                self.members[at] = Member::sealed(self.policy, self.watched(), denied);
                self.members[at].model.home_denied = home_denied;
            }
            Life::Runs(_) => {
                let jitter = self.random.random_range(0.0..0.1);
                let event = seen.map_or(Event::Tick, |seen| Event::Probed { seen, jitter });
                self.deliver(at, event);
            }
            Life::Sealed(_) => self.sealed(at, seen),
        }
    }

    fn sealed(&mut self, at: usize, seen: Option<Observation>) {
        let now = self.now;
        if let Some(seen) = seen {
            self.members[at].note(&seen, true);
            let Life::Sealed(rounds) = &mut self.members[at].life else { unreachable!() };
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
        let Life::Sealed(rounds) = &mut self.members[at].life else { unreachable!() };
        match rounds.step(now) {
            Step::Ask(region) => {
                let refused = self.members[at].model.home_denied && region != home();
                assert!(!refused, "a sealed member went round a denial of home");
                self.ask(at, &region);
                self.members[at].wake = None;
            }
            Step::Wait(until) => {
                let idle = self.members[at].under_way.is_empty();
                self.members[at].wake = idle.then_some(until);
            }
        }
    }

    fn ask(&mut self, at: usize, region: &Region) {
        let member = &self.members[at];
        assert!(!member.under_way.iter().any(|(_, seen)| seen.region == *region), "two probes of {region}");
        let answer = self.answer(at, region);
        let seen = answer.observe(region, self.now);
        self.members[at].under_way.push((self.now + answer.takes(), seen));
    }

    /// Sends an event to a running member, and checks its decisions.
    fn deliver(&mut self, at: usize, event: Event) {
        let now = self.now;
        let member = &mut self.members[at];
        match &event {
            Event::Probed { seen, .. } => {
                let counts = seen.region == home() || seen.region == member.active;
                member.note(&seen.clone(), counts);
            }
            Event::Reported { region, confirmed: true, .. } => {
                member.model.reported.insert(region.clone());
            }
            _ => {}
        }
        // An operator's Region is used at once; only a pending denial prevents it.
        let chosen = matches!(event, Event::Choose(_));
        let Life::Runs(machine) = &mut member.life else { return };
        let decision = machine.on(now, event);
        let before = std::mem::replace(&mut member.active, decision.active.clone());
        if before != decision.active {
            let pending = &member.model.pending;
            assert!(pending.is_empty(), "it left {before} although {pending:?} had denied");
            let seen = member.model.last.get(&decision.active);
            let gives_access = seen == Some(&Verdict::Accessible);
            assert!(chosen || gives_access, "it went to {} blindly: {seen:?}", decision.active);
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
            member.life = Life::Stopped(now + RESTART);
            member.under_way.clear();
        }
        for region in decision.probe {
            self.ask(at, &region);
        }
        self.notify(at, decision.notify);
    }

    /// Reports to the peers: changes at once, and the rest once per interval.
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
                match &mut self.members[to].life {
                    Life::Runs(_) => {
                        let region = fact.region.clone();
                        self.deliver(
                            to,
                            Event::Reported { by: from as u64, region, confirmed: fact.confirmed },
                        );
                    }
                    Life::Sealed(rounds) => {
                        rounds.reported(&fact.region);
                        self.members[to].denied = rounds.denied().clone();
                    }
                    Life::Stopped(_) => {}
                }
            }
        }
    }

    fn running(&self) -> usize {
        self.members.iter().filter(|member| matches!(member.life, Life::Runs(_))).count()
    }
}

impl Member {
    fn sealed(policy: Policy, key: WatchedKey, denied: BTreeSet<Region>) -> Self {
        let active = key.home().clone();
        let rounds = Rounds::new(policy, key, denied.clone(), None);
        Self {
            life: Life::Sealed(Box::new(rounds)),
            denied,
            under_way: Vec::new(),
            wake: Some(Duration::ZERO),
            last_reported: None,
            active,
            model: Model::default(),
        }
    }

    fn unsealed(&mut self, policy: Policy, key: WatchedKey, seen: &Observation) {
        let machine = Machine::new(policy, key, seen.region.clone(), seen.asked, None);
        self.life = Life::Runs(Box::new(machine));
        self.active = seen.region.clone();
        self.denied.clear();
        let last = [(seen.region.clone(), Verdict::Accessible)].into();
        self.model = Model { last, home_denied: self.model.home_denied, ..Model::default() };
    }

    fn next(&self) -> Option<Duration> {
        if let Life::Stopped(until) = self.life {
            return Some(until);
        }
        self.under_way.iter().map(|(at, _)| *at).chain(self.wake).min()
    }

    fn note(&mut self, seen: &Observation, counts: bool) {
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
                if counts {
                    model.pending.insert(region.clone());
                }
                model.home_denied |= *region == home();
            }
            _ => {}
        }
    }

    fn check_stop(&self, stop: &Stop, confirmations: u32) {
        match stop {
            Stop::Denied { region, .. } => {
                assert!(self.model.pending.contains(region), "{region} did not count");
                assert!(self.model.denials[region] >= confirmations, "not confirmed");
            }
            Stop::Reported { region, .. } => {
                assert!(self.model.reported.contains(region), "nobody told");
                assert_eq!(self.model.last.get(region), Some(&Verdict::Unreachable), "it could look itself");
            }
            Stop::Silent { .. } => panic!("max_unreachable is off"),
        }
    }
}

/// Runs one seed: six hours of random events, then a revocation that all members must follow, then recovery.
///
/// # Errors
/// None: a violation panics.
pub(crate) fn verdicts(seed: u64) -> Result<Stats, Failure> {
    let mut world = World::new(seed);
    world.run(secs(1));
    assert_eq!(world.running(), 3, "all begin with access");
    while world.now < secs(6 * 3600) {
        world.planned_action();
        world.stats.count("strokes of fate");
        let pause = Duration::from_millis(world.random.random_range(100..180_000));
        world.run(world.now + pause);
    }
    // A throttled member probes less often, at least every fourth interval: the bound applies only to members that can
    // probe.
    let seer = world.random.random_range(0..3);
    world.out.remove(&home());
    world.ways.remove(&(seer, home()));
    world.run(world.now + world.policy.interval * 4 + PROBE_LIMIT);
    // The key is disabled in the home Region: once one member sees it, all stop.
    world.peers_cut.clear();
    for member in 0..3 {
        let way = world.ways.remove(&(member, home()));
        if let Some(cut @ (Answer::Out | Answer::Silent)) = way.filter(|_| member != seer) {
            world.ways.insert((member, home()), cut);
        }
    }
    world.denials = true;
    world.disabled.insert(home());
    // Members that can see it decide within the guaranteed time, whatever happened before.
    world.run(world.now + world.policy.longest_to_decision());
    assert!(
        !matches!(world.members[seer].life, Life::Runs(_)),
        "member {seer} saw it and runs past the bound"
    );
    world.run(world.now + secs(300));
    assert_eq!(world.running(), 0, "a revocation at home that could be seen or be heard of");
    world.run(world.now + secs(600));
    assert_eq!(world.running(), 0, "a supervisor starts them in vain");
    // All faults end.
    world.disabled.clear();
    world.out.clear();
    world.ways.clear();
    world.run(world.now + secs(120));
    assert_eq!(world.running(), 3, "they serve again by themselves");
    Ok(world.stats)
}

#[cfg(test)]
mod tests {
    use coffer_testkit::seeds;

    use super::*;

    #[test]
    fn a_report_of_a_region_that_was_left_stops_nobody() {
        verdicts(651_464_439_444).expect("what is wrong panics");
    }

    #[test]
    fn outages_revocations_and_chance() {
        let mut stats = Stats::default();
        seeds::each(100, |seed| stats.merge(&verdicts(seed).expect("what is wrong panics")));
        println!("{stats:?}");
        if seeds::given().is_none() {
            for what in ["Regions chosen", "changes of the Region", "stops"] {
                assert!(stats.get(what) > 10, "{what}: {}", stats.get(what));
            }
        }
    }
}
