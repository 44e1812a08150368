//! Simulates the rollback check in a replica set whose members crash, lose their directories, and are restored from
//! older copies.
//!
//! The check and the members' records of each other use the real code. Elections and appends are reduced to their
//! effects on each member's state and records. The check must accept a member that still has everything it ever
//! reported, refuse a rolled-back member if enough peers remember its later state, and never deadlock.

use std::collections::BTreeMap;

use coffer_proto::internal::v1::recall_response::Answer;
use coffer_proto::internal::v1::{NeverSeen, PeerRecord, PeerStamp, RecordLogId, RecordVote, StillSealed};
use coffer_storage::{PeerMemory, rolled_back};
use coffer_testkit::simulation::{Failure, Stats, Trace};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::rollback_check::{RollbackCheck, RollbackVerdict};

/// The number of random steps in one simulated history.
const STEPS: usize = 300;

/// The maximum number of old copies that are kept of each member's directory.
const COPIES: usize = 12;

/// The content of a simulated data directory.
#[derive(Clone, Default)]
struct Directory {
    /// The member's own incarnation, vote and last log id.
    own: PeerStamp,
    /// The member's records of its peers, by id.
    memory: BTreeMap<u64, PeerStamp>,
}

/// How far a simulated member has got in its boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Down,
    /// The member has no key yet, so it can't read its records of the peers.
    Sealed,
    /// The member runs its rollback check, and answers the checks of its peers.
    Starting,
    Serving,
    /// The member has failed the rollback check, and stays down until an operator intervenes.
    Refused,
}

/// A simulated member.
struct Process {
    state: Phase,
    directory: Directory,
    /// Earlier states of `directory`, to which it can be rolled back.
    copies: Vec<Directory>,
    /// The highest incarnation, vote and log id that the member has ever reported to a peer. This survives rollbacks,
    /// so the simulation judges the check's decisions by it.
    said: PeerStamp,
    /// The running rollback check, while the member is `Starting`.
    rule: Option<RollbackCheck>,
}

/// The simulated replica set.
struct World {
    rng: ChaCha8Rng,
    members: BTreeMap<u64, Process>,
    /// The term of the latest election.
    term: u64,
    /// The index of the current leader's last entry.
    index: u64,
    trace: Trace,
    stats: Stats,
}

/// Runs the random history that `seed` determines, and returns the counts of its events.
///
/// # Errors
/// The rollback check has refused an intact member, accepted a member that it had to refuse, or deadlocked.
pub(crate) fn simulate(seed: u64) -> Result<Stats, Failure> {
    let mut world = World::new(seed);
    match world.run() {
        Ok(()) => Ok(world.stats),
        Err(what) => Err(Failure { seed, what, trace: world.trace.into_steps() }),
    }
}

/// Loads simulated records into the real `PeerMemory`, so that the real code merges new reports into them.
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

    /// Picks a random member, and performs a random event that is possible in its phase, or none.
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

    /// Moves the member to the phase `state`, and discards any running rollback check.
    fn set(&mut self, id: u64, state: Phase) {
        self.trace.note(format!("{id} is {state:?}"));
        let member = self.member(id);
        member.state = state;
        member.rule = None;
    }

    fn crash(&mut self, id: u64) {
        self.set(id, Phase::Down);
    }

    /// Saves a copy of the member's directory for a later rollback, unless it has `COPIES` copies already.
    fn copy(&mut self, id: u64) {
        let process = self.member(id);
        if process.copies.len() < COPIES {
            process.copies.push(process.directory.clone());
        }
    }

    /// Rolls the member's directory back to a random copy. Does nothing if the chosen copy doesn't exist yet.
    fn put_back(&mut self, id: u64) {
        let choice = self.rng.random_range(0..COPIES);
        let process = self.member(id);
        let Some(copy) = process.copies.get(choice).cloned() else { return };
        process.directory = copy;
        self.stats.count("directories put back");
        self.trace.note(format!("{id} is put back to copy {choice}"));
    }

    /// Replaces the member's directory with an empty one.
    fn lose(&mut self, id: u64) {
        self.member(id).directory = Directory::default();
        self.stats.count("directories lost");
        self.set(id, Phase::Down);
    }

    /// Simulates an operator who finds the right directory again: the member stops, and regains the highest state that
    /// it has ever reported.
    fn replace(&mut self, id: u64) {
        let process = self.member(id);
        process.directory.own = process.said;
        self.set(id, Phase::Down);
    }

    /// Unseals the member, which begins its rollback check.
    fn begin(&mut self, id: u64) {
        let peers = self.members.keys().copied().filter(|peer| *peer != id).collect();
        let rule = RollbackCheck::new(self.members[&id].directory.own, peers);
        self.set(id, Phase::Starting);
        self.member(id).rule = Some(rule);
    }

    /// The answer of member `by` to the rollback check of member `of`. `None` if `by` is not running.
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

    /// Runs one round of the member's rollback check, in which a fifth of the calls are lost. Fails if the check
    /// reaches a wrong decision.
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

    /// Verifies a refusal that the answer of member `by` has caused: the directory of member `id` must really be older
    /// than a state that the member has reported.
    fn check_refused(&mut self, id: u64, by: u64) -> Result<(), String> {
        let process = &self.members[&id];
        match rolled_back(&process.directory.own, &process.said) {
            Some(_) => Ok(()),
            None => Err(format!("member {id} was refused because of member {by}, and has forgotten nothing")),
        }
    }

    /// Lets a member serve after it has passed the rollback check. Fails if so many running peers remember a later
    /// state of the member that every possible majority of answers includes one of them.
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
        // The minimum number of peers that have answered, for a majority with the member itself.
        let heard = count / 2;
        if remember + heard > count - 1 {
            return Err(format!("member {id} is let in, and {remember} of its peers remember more of it"));
        }
        self.stats.count("let in");
        if rolled_back(&own, &self.members[&id].said).is_some() {
            // The rollback went unnoticed because no peer that answered knew the later state, which is allowed.
            self.stats.count("let in with an older directory, as too few remembered");
        }
        self.member(id).directory.own.incarnation += 1;
        self.set(id, Phase::Serving);
        Ok(())
    }

    /// Member `id` reports its durable state to member `to`, which records it.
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

    /// Makes `candidate` the leader of a new term with the votes of all serving members, if they are a majority.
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

    /// Appends one entry, if `leader` leads the latest term and a majority serves. The serving members store and
    /// acknowledge the entry, except for some whose messages are lost.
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

    /// Stops all members, undoes their rollbacks, and starts them in a random order. Fails unless all of them serve in
    /// the end, which shows that the checks don't deadlock.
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
        Err(format!("a cold start did not finish: only the members {:?} serve", self.serving()))
    }
}

#[cfg(test)]
mod tests {
    use coffer_testkit::seeds;

    use super::*;

    /// The number of histories to run if no seed is given.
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
