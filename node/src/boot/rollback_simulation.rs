//! Simulates a replica set whose members crash, lose their directories, and are restored from older copies.
//!
//! The members' memory of each other uses the real code; elections and appends are reduced to their effects on
//! directories and memories. The rule must accept a member that knows everything it ever acknowledged, reject one that
//! doesn't while enough members remember it, and never deadlock.

use std::collections::BTreeMap;

use coffer_proto::internal::v1::recall_response::Answer;
use coffer_proto::internal::v1::{NeverSeen, PeerRecord, PeerStamp, RecordLogId, RecordVote, StillSealed};
use coffer_storage::{PeerMemory, rolled_back};
use coffer_testkit::simulation::{Failure, Stats, Trace};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::rollback_check::{RollbackCheck, RollbackVerdict};

/// Steps of one history.
const STEPS: usize = 300;

/// Copies of a directory that can be restored.
const COPIES: usize = 12;

/// What a directory holds: what the member knows of itself, and what it remembers of the others.
#[derive(Clone, Default)]
struct Directory {
    own: PeerStamp,
    memory: BTreeMap<u64, PeerStamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Down,
    /// It has no key yet and cannot open what it remembers.
    Sealed,
    /// It sends questions, and answers them.
    Starting,
    Serving,
    /// It was refused, and waits for a person.
    Refused,
}

struct Process {
    state: Phase,
    directory: Directory,
    copies: Vec<Directory>,
    /// Everything that it ever said of itself, at its highest.
    said: PeerStamp,
    rule: Option<RollbackCheck>,
}

struct World {
    rng: ChaCha8Rng,
    members: BTreeMap<u64, Process>,
    term: u64,
    index: u64,
    trace: Trace,
    stats: Stats,
}

/// Runs one history.
///
/// # Errors
/// The rule was wrong.
pub(crate) fn simulate(seed: u64) -> Result<Stats, Failure> {
    let mut world = World::new(seed);
    match world.run() {
        Ok(()) => Ok(world.stats),
        Err(what) => Err(Failure { seed, what, trace: world.trace.into_steps() }),
    }
}

fn remembered(memory: &BTreeMap<u64, PeerStamp>) -> PeerMemory {
    PeerMemory::new(memory.iter().map(|(id, stamp)| PeerRecord {
        member_id: *id,
        incarnation: stamp.incarnation,
        vote: stamp.vote,
        flushed: stamp.flushed,
        ..PeerRecord::default()
    }))
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let count = if rng.random_ratio(30, 100) { 5 } else { 3 };
        let process = |_| Process {
            state: Phase::Down,
            directory: Directory::default(),
            copies: Vec::new(),
            said: PeerStamp::default(),
            rule: None,
        };
        let members = (1..=count).map(|id| (id, process(id))).collect();
        Self { rng, members, term: 0, index: 0, trace: Trace::default(), stats: Stats::default() }
    }

    fn run(&mut self) -> Result<(), String> {
        for _ in 0..STEPS {
            self.step()?;
        }
        self.cold_start()
    }

    fn step(&mut self) -> Result<(), String> {
        let id = 1 + self.rng.random_range(0..self.members.len() as u64);
        match (self.members[&id].state, self.rng.random_range(0..20_u64)) {
            (Phase::Down, 0) => self.put_back(id),
            (Phase::Down | Phase::Refused, 1) => self.lose(id),
            (Phase::Down, 2..=9) => self.set(id, Phase::Sealed),
            (Phase::Sealed, 0..=11) => self.begin(id),
            (Phase::Starting, 0..=14) => self.ask(id)?,
            (Phase::Serving, 0) => self.crash(id),
            (Phase::Serving, 1..=2) => self.elect(id),
            (Phase::Serving, 3..=14) => self.append(id),
            (Phase::Serving, 15..=17) => self.copy(id),
            (Phase::Refused, 2..=3) => self.replace(id),
            (Phase::Sealed | Phase::Starting, 18) => self.crash(id),
            _ => {}
        }
        Ok(())
    }

    fn member(&mut self, id: u64) -> &mut Process {
        self.members.get_mut(&id).expect("members are numbered from 1")
    }

    fn set(&mut self, id: u64, state: Phase) {
        self.trace.note(format!("{id} is {state:?}"));
        let member = self.member(id);
        member.state = state;
        member.rule = None;
    }

    fn crash(&mut self, id: u64) {
        self.set(id, Phase::Down);
    }

    fn copy(&mut self, id: u64) {
        let process = self.member(id);
        if process.copies.len() < COPIES {
            process.copies.push(process.directory.clone());
        }
    }

    fn put_back(&mut self, id: u64) {
        let choice = self.rng.random_range(0..COPIES);
        let process = self.member(id);
        let Some(copy) = process.copies.get(choice).cloned() else { return };
        process.directory = copy;
        self.stats.count("directories put back");
        self.trace.note(format!("{id} is put back to copy {choice}"));
    }

    fn lose(&mut self, id: u64) {
        self.member(id).directory = Directory::default();
        self.stats.count("directories lost");
        self.set(id, Phase::Down);
    }

    /// A person finds the right directory again: nothing is lost of what it said.
    fn replace(&mut self, id: u64) {
        let process = self.member(id);
        process.directory.own = process.said;
        self.set(id, Phase::Down);
    }

    /// It is unsealed, and asks its peers from now on.
    fn begin(&mut self, id: u64) {
        let peers = self.members.keys().copied().filter(|peer| *peer != id).collect();
        let rule = RollbackCheck::new(self.members[&id].directory.own, peers);
        self.set(id, Phase::Starting);
        self.member(id).rule = Some(rule);
    }

    fn answer(&self, of: u64, by: u64) -> Option<Answer> {
        let peer = &self.members[&by];
        match peer.state {
            Phase::Down | Phase::Refused => None,
            Phase::Sealed => Some(Answer::StillSealed(StillSealed { reason: String::new() })),
            Phase::Starting | Phase::Serving => Some(match peer.directory.memory.get(&of) {
                Some(stamp) => Answer::Remembered(*stamp),
                None => Answer::NeverSeen(NeverSeen { has_cluster: peer.directory.own.incarnation > 0 }),
            }),
        }
    }

    /// One round of questions; some are lost.
    fn ask(&mut self, id: u64) -> Result<(), String> {
        let Some(mut rule) = self.member(id).rule.take() else { return Ok(()) };
        if let RollbackVerdict::Ask(silent) = rule.verdict() {
            for peer in silent {
                let lost = self.rng.random_ratio(20, 100);
                let Some(answer) = self.answer(id, peer).filter(|_| !lost) else { continue };
                if let Err(refused) = rule.heard(peer, &answer) {
                    self.stats.count("refused");
                    self.set(id, Phase::Refused);
                    return self.check_refused(id, refused.peer);
                }
            }
        }
        match rule.verdict() {
            RollbackVerdict::GoOn => self.go_on(id),
            RollbackVerdict::Ask(_) => {
                self.member(id).rule = Some(rule);
                Ok(())
            }
        }
    }

    /// Whoever is refused really knows less than it has said.
    fn check_refused(&mut self, id: u64, by: u64) -> Result<(), String> {
        let process = &self.members[&id];
        match rolled_back(&process.directory.own, &process.said) {
            Some(_) => Ok(()),
            None => Err(format!("member {id} was refused because of member {by}, and has forgotten nothing")),
        }
    }

    /// An accepted member has lost nothing that enough members remember for every majority to include one.
    fn go_on(&mut self, id: u64) -> Result<(), String> {
        let count = self.members.len();
        let own = self.members[&id].directory.own;
        let remember = self
            .members
            .iter()
            .filter(|(peer, process)| {
                **peer != id && process.state != Phase::Down && process.state != Phase::Refused
            })
            .filter(|(_, process)| {
                process.directory.memory.get(&id).is_some_and(|stamp| rolled_back(&own, stamp).is_some())
            })
            .count();
        // It heard this many at least.
        let heard = count / 2;
        if remember + heard > count - 1 {
            return Err(format!("member {id} is let in, and {remember} of its peers remember more of it"));
        }
        self.stats.count("let in");
        if rolled_back(&own, &self.members[&id].said).is_some() {
            // No reachable member knew.
            self.stats.count("let in with an older directory, as too few remembered");
        }
        self.member(id).directory.own.incarnation += 1;
        self.set(id, Phase::Serving);
        Ok(())
    }

    /// `id` reports its durable state to `to`.
    fn notify(&mut self, id: u64, to: u64) {
        let own = self.members[&id].directory.own;
        let said = remembered(&BTreeMap::from([(id, self.members[&id].said)]));
        said.note(id, &own);
        self.member(id).said = said.stamp_of(id).unwrap_or_default();
        let memory = remembered(&self.members[&to].directory.memory);
        memory.note(id, &own);
        let stamp = memory.stamp_of(id).unwrap_or_default();
        self.member(to).directory.memory.insert(id, stamp);
    }

    fn serving(&self) -> Vec<u64> {
        self.members
            .iter()
            .filter(|(_, process)| process.state == Phase::Serving)
            .map(|(id, _)| *id)
            .collect()
    }

    fn elect(&mut self, candidate: u64) {
        let serving = self.serving();
        if serving.len() <= self.members.len() / 2 {
            return;
        }
        self.term += 1;
        // Entries that the new leader doesn't have are truncated, even if members had reported them.
        let last = self.members[&candidate].directory.own.flushed;
        self.index = last.map_or(0, |last| last.index);
        let vote = Some(RecordVote { term: self.term, member_id: candidate, committed: true });
        for id in serving {
            let process = self.member(id);
            process.directory.own.vote = vote;
            if let Some(flushed) = process.directory.own.flushed {
                let cut = last.filter(|last| last.index < flushed.index);
                process.directory.own.flushed = if last.is_none() { None } else { cut.or(Some(flushed)) };
            }
            self.notify(id, candidate);
            self.notify(candidate, id);
        }
        self.stats.count("elections");
    }

    /// The leader appends, and serving members acknowledge; some messages are lost.
    fn append(&mut self, leader: u64) {
        let vote = self.members[&leader].directory.own.vote;
        let leads = vote.is_some_and(|vote| vote.member_id == leader && vote.term == self.term);
        let serving = self.serving();
        if !leads || serving.len() <= self.members.len() / 2 {
            return;
        }
        self.index += 1;
        let flushed = Some(RecordLogId { term: self.term, index: self.index });
        for id in serving {
            if id != leader && self.rng.random_ratio(15, 100) {
                continue;
            }
            let own = &mut self.member(id).directory.own;
            (own.vote, own.flushed) = (vote, flushed);
            if id != leader {
                self.notify(id, leader);
                self.notify(leader, id);
            }
        }
        self.stats.count("appends");
    }

    /// Everybody is down, and starts with the directory that knows all that it ever said: all serve in the end.
    fn cold_start(&mut self) -> Result<(), String> {
        let ids: Vec<u64> = self.members.keys().copied().collect();
        for id in &ids {
            self.replace(*id);
        }
        for _ in 0..1000 {
            let id = ids[self.rng.random_range(0..ids.len())];
            match self.members[&id].state {
                Phase::Down => self.set(id, Phase::Sealed),
                Phase::Sealed => self.begin(id),
                Phase::Starting => self.ask(id)?,
                Phase::Refused => return Err(format!("member {id} is refused, and has forgotten nothing")),
                Phase::Serving if self.serving().len() == ids.len() => return Ok(()),
                Phase::Serving => {}
            }
        }
        Err(format!("a cold start does not come to its end: {:?} serve", self.serving()))
    }
}

#[cfg(test)]
mod tests {
    use coffer_testkit::seeds;

    use super::*;

    /// Runs without a seed.
    const RUNS: u64 = 500;

    #[test]
    fn older_directories_are_kept_out_and_all_others_come_in() {
        let mut all = Stats::default();
        seeds::each(RUNS, |seed| match simulate(seed) {
            Ok(stats) => all.merge(&stats),
            Err(failure) => panic!("{failure}"),
        });
        println!("{all:?}");
        if seeds::given().is_none() {
            for what in ["refused", "let in", "directories put back", "directories lost", "appends"] {
                assert!(all.get(what) >= RUNS / 10, "{what}: {}", all.get(what));
            }
        }
    }
}
