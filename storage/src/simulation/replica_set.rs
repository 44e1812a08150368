//! A replica set with random faults: elections, messages and crashes follow from the seed.
//!
//! Raft is implemented here step by step according to the paper, so that it is deterministic; the storage is real. The
//! invariants are in [`super::member`], [`super::truth`] and at the end of a run.

use std::collections::{BTreeMap, BTreeSet};

use coffer_keyring::DatabaseId;
use coffer_proto::internal::v1::{BuildIndex, command::Action};
use coffer_testkit::SimDisk;
use coffer_testkit::simulation::{Failure, Stats, Trace};
use openraft::{BasicNode, EntryPayload};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{
    commands::old_proposal,
    member::Member,
    replicate::Leader,
    stop::{Step, Stop},
    truth::Truth,
    workload::{Workload, plain},
};
use crate::{
    Cancel,
    raft_types::{Entry, Membership, Proposal, wire},
};

/// Steps of one run.
const STEPS: usize = 160;

/// Limit on the final rounds of replication to all members of a healthy replica set.
const ROUNDS_TO_CONVERGE: usize = 40;

/// Runs one seed.
///
/// # Errors
/// An invariant was violated.
pub fn replica_set(seed: u64) -> Result<Stats, Failure> {
    replica_set_on(seed, true, |_| ())
}

/// As [`replica_set`], with or without indexes, with prepared disks.
pub(super) fn replica_set_on(seed: u64, indexes: bool, prepare: impl Fn(&SimDisk)) -> Result<Stats, Failure> {
    let failed = |what, trace: Trace| Failure { seed, what, trace: trace.into_steps() };
    let mut set = match ReplicaSet::new(seed) {
        Ok(set) => set,
        Err(what) => return Err(failed(what, Trace::default())),
    };
    set.workload.indexes = indexes;
    set.has_effects = indexes && !seed.is_multiple_of(4);
    set.members.values().for_each(|member| prepare(&member.disk));
    let ended = set.run().and_then(|()| set.converge()).and_then(|()| set.lose_all_power());
    match ended {
        Ok(()) => Ok(set.stats),
        Err(what) => Err(failed(what, std::mem::take(&mut set.trace))),
    }
}

/// The members, the leader, and the committed state.
pub(super) struct ReplicaSet {
    pub rng: ChaCha8Rng,
    pub members: BTreeMap<u64, Member>,
    pub leader: Option<Leader>,
    pub truth: Truth,
    pub stats: Stats,
    pub workload: Workload,
    /// Whether leaders evaluate commands; else all members do, as in the logs of release 0.1.0.
    pub has_effects: bool,
    /// Whether faults and new writes have ended.
    pub is_converging: bool,
    round: u64,
    pub trace: Trace,
}

impl ReplicaSet {
    pub(super) fn new(seed: u64) -> Result<Self, String> {
        let members = (1..=3).map(|id| Ok((id, Member::new(id)?))).collect::<Result<_, String>>()?;
        Ok(Self {
            rng: ChaCha8Rng::seed_from_u64(seed),
            members,
            leader: None,
            truth: Truth::default(),
            stats: Stats::default(),
            workload: Workload::default(),
            has_effects: false,
            is_converging: false,
            round: 0,
            trace: Trace::default(),
        })
    }

    fn run(&mut self) -> Result<(), String> {
        for _ in 0..STEPS {
            let step = self.step();
            self.went(step)?;
        }
        Ok(())
    }

    /// A member without power is not a failure of the run.
    pub(super) fn went(&mut self, step: Step) -> Result<(), String> {
        if self.leader.as_ref().is_some_and(|leader| !self.members[&leader.id].is_up()) {
            self.leader = None;
        }
        match step {
            Ok(()) => Ok(()),
            Err(Stop::PowerIsOff) => {
                self.note("  the power is off");
                Ok(())
            }
            Err(Stop::Wrong(what)) => Err(what),
        }
    }

    pub(super) fn note(&mut self, step: impl Into<String>) {
        self.trace.note(step.into());
    }

    pub(super) fn member(&mut self, id: u64) -> &mut Member {
        self.members.get_mut(&id).unwrap_or_else(|| unreachable!("members are numbered from 1"))
    }

    fn any(&mut self) -> u64 {
        self.rng.random_range(1..=self.members.len() as u64)
    }

    pub(super) fn majority(&self) -> usize {
        self.members.len() / 2 + 1
    }

    fn step(&mut self) -> Step {
        let id = self.any();
        if !self.members[&id].is_up() {
            return self.restart(id);
        }
        if self.leader.is_none() && self.rng.random_bool(0.5) {
            return self.elect(id);
        }
        match self.rng.random_range(0..100) {
            0..30 => self.propose_and_send(),
            30..50 => self.send_to(id),
            50..65 => self.apply(id),
            65..68 => self.hold_leader(),
            68..73 => self.release(id),
            75..77 if self.workload.indexes => {
                self.stats.count("databases closed for a while");
                self.note_then(format!("{id} closes its databases"), |set| set.member(id).close_idle())
            }
            73..77 => self.note_then(format!("{id} flushes"), |set| set.member(id).flush()),
            77..82 => self.free_then(id, "records a checkpoint", |member| member.checkpoint()),
            82..86 => self.purge(id),
            86..89 => self.cut_soon(id),
            89..92 => self.crash(id),
            93 if self.has_effects => self.depose_and_reelect(id),
            92..94 => self.elect(id),
            94..96 => self.rotate(id),
            96..98 => self.free_then(id, "rewrites its databases", |member| member.rewrite_databases()),
            _ => {
                let shred = self.rng.random_bool(0.5);
                self.free_then(id, "rewrites its log", |member| member.rewrite_log(shred))
            }
        }
    }

    fn note_then(&mut self, what: String, step: impl FnOnce(&mut Self) -> Step) -> Step {
        self.note(what);
        step(self)
    }

    /// A step in which a member waits for its log, so only if its syncs aren't blocked.
    fn free_then(&mut self, id: u64, what: &'static str, step: impl FnOnce(&mut Member) -> Step) -> Step {
        if !self.members[&id].is_free() {
            return Ok(());
        }
        self.stats.count(what);
        self.note(format!("{id} {what}"));
        step(self.member(id))
    }

    /// The leader appends commands and sends them to some members.
    pub(super) fn propose_and_send(&mut self) -> Step {
        let Some((leader, term)) = self.leader.as_ref().map(|leader| (leader.id, leader.term)) else {
            return Ok(());
        };
        self.propose_writes(leader, term)?;
        for id in 1..=self.members.len() as u64 {
            if id != leader && self.rng.random_bool(0.6) {
                let sent = self.send_to(id);
                self.ignore_power(sent)?;
            }
        }
        self.commit()?;
        if self.rng.random_bool(0.7) { self.apply(leader) } else { Ok(()) }
    }

    /// The leader appends a few of the clients' commands.
    pub(super) fn propose_writes(&mut self, leader: u64, term: u64) -> Step {
        let mut commands = Vec::new();
        for _ in 0..self.rng.random_range(1..5) {
            commands.push(self.workload.next(&mut self.rng, self.truth.latest()));
        }
        // The leader's background operations, in small parts, so that writes come in between.
        if let Some(stretch) = self.members[&leader].life()?.engine.catalogs().next_build_stretch() {
            self.stats.count("stretches of an index built");
            let max_documents = self.rng.random_range(1..6);
            commands.push(plain(Action::BuildIndex(BuildIndex { max_documents, ..stretch })));
        }
        let proposals = match self.has_effects {
            true => self.sequence(leader, term, commands)?,
            false => commands.iter().map(old_proposal).collect(),
        };
        self.propose(leader, term, proposals)
    }

    /// The leader appends to its log.
    pub(super) fn propose(&mut self, leader: u64, term: u64, proposals: Vec<Proposal>) -> Step {
        let start = self.members[&leader].life()?.log_end();
        let entries = (start..)
            .zip(proposals)
            .map(|(index, proposal)| entry(term, index, EntryPayload::Normal(proposal)));
        let entries: Vec<_> = entries.collect();
        self.note(format!("{leader} proposes {} from {start} in term {term}", entries.len()));
        self.stats.add("entries proposed", entries.len() as u64);
        self.member(leader).append(entries)
    }

    /// The first entry of every log contains the members.
    pub(super) fn first_entry(&self, term: u64) -> Result<Entry, String> {
        let ids: BTreeSet<u64> = self.members.keys().copied().collect();
        let nodes: BTreeMap<u64, BasicNode> = ids.iter().map(|id| (*id, BasicNode::new(id))).collect();
        let membership = Membership::new(vec![ids], nodes).map_err(|error| error.to_string())?;
        Ok(entry(term, 0, EntryPayload::Membership(membership)))
    }

    pub(super) fn ignore_power(&mut self, step: Step) -> Step {
        self.went(step).map_err(Stop::Wrong)
    }

    pub(super) fn apply(&mut self, id: u64) -> Step {
        if !self.members[&id].is_up() {
            return Ok(());
        }
        let remember = self.rng.random_bool(0.5);
        self.apply_remembering(id, remember)
    }

    /// A member applies the committed entries. With `remember`, the member first saves the committed index.
    pub(super) fn apply_remembering(&mut self, id: u64, remember: bool) -> Step {
        let Some(member) = self.members.get_mut(&id) else { return Ok(()) };
        member.apply(&self.truth, remember)
    }

    /// The disk of the leader, or of another member, becomes slow.
    fn hold_leader(&mut self) -> Step {
        let any = self.any();
        let id = self.leader.as_ref().map_or(any, |leader| leader.id);
        if self.members[&id].is_free() {
            self.note(format!("syncs of {id} are held up"));
            self.stats.count("syncs held up");
            let member = self.member(id);
            member.held = true;
            member.disk.hold_syncs("/raft");
        }
        Ok(())
    }

    fn release(&mut self, id: u64) -> Step {
        if self.members[&id].held {
            self.note(format!("syncs of {id} go on"));
            let member = self.member(id);
            member.held = false;
            member.disk.release_syncs();
            member.settle()?;
        }
        self.commit()
    }

    /// Purges the log of a member, possibly so far on the leader that lagging members need a copy.
    fn purge(&mut self, id: u64) -> Step {
        let leader = self.leader.as_ref().map(|leader| leader.id).filter(|_| self.rng.random_bool(0.5));
        if let Some(leader) = leader {
            self.apply(leader)?;
            self.free_then(leader, "records a checkpoint", |member| member.checkpoint())?;
            return self.free_then(leader, "purges", |member| member.purge(0));
        }
        let keep = self.rng.random_range(0..2000);
        self.free_then(id, "purges", |member| member.purge(keep))
    }

    fn cut_soon(&mut self, id: u64) -> Step {
        let operations = self.rng.random_range(1..60);
        self.note(format!("{id} loses its power after {operations} more operations"));
        let disk = &self.members[&id].disk;
        disk.cut_power_at(disk.mutations() + operations);
        Ok(())
    }

    /// One member loses its power or its process; rarely all of them.
    fn crash(&mut self, id: u64) -> Step {
        let kill = self.rng.random_bool(0.25);
        let all = self.rng.random_bool(0.1);
        for member in self.members.values_mut().filter(|member| all || member.id == id) {
            member.crash(kill, self.rng.random());
        }
        self.stats.count(if kill { "processes killed" } else { "powers lost" });
        self.note(format!(
            "{} {}",
            if all { "all".to_owned() } else { id.to_string() },
            if kill { "killed" } else { "without power" }
        ));
        Ok(())
    }

    /// Restarts a member with its disk; a former leader resumes at once if the planted bug says so.
    fn restart(&mut self, id: u64) -> Step {
        let seed = self.rng.random();
        let cut = self.rng.random_bool(0.1).then(|| self.rng.random_range(1..60));
        let Some(member) = self.members.get_mut(&id) else { return Ok(()) };
        if member.disk.is_off() {
            member.crash(false, seed);
            self.stats.count("powers cut at an operation");
        }
        if let Some(operations) = cut {
            member.disk.cut_power_at(member.disk.mutations() + operations);
        }
        self.trace.note(format!("{id} starts (power cut: {cut:?})"));
        self.stats.count("starts");
        member.start(&self.truth)?;
        let life = member.life()?;
        let vote = life.log.vote();
        let end = life.log_end();
        self.trace.note(format!("  it has a log before {end} and the vote {vote:?}"));
        // Planted: a restarted leader continues in its term. After a power loss it assigns the same log ids to other entries.
        if let Some(vote) = vote.filter(|vote| {
            coffer_keyring::planted!(LeaderRestored) && self.leader.is_none() && vote.committed
        }) && vote.leader_id.voted_for == id
        {
            self.leader = Some(Leader::new(id, vote.leader_id.term, self.members.keys().copied(), end));
        }
        Ok(())
    }

    fn rotate(&mut self, id: u64) -> Step {
        let databases: Vec<u64> = self.truth.latest().databases.keys().copied().collect();
        if databases.is_empty() || !self.members[&id].is_free() {
            return Ok(());
        }
        let database = databases[self.rng.random_range(0..databases.len())];
        self.round += 1;
        let round = self.round;
        self.note(format!("{id} gives database {database} a key of round {round}"));
        self.stats.count("database keys rotated");
        self.member(id).rotate_database_key(database, round)
    }

    /// Faults end: all members converge.
    pub(super) fn converge(&mut self) -> Result<(), String> {
        self.note("faults end");
        self.is_converging = true;
        for round in 0.. {
            if round == ROUNDS_TO_CONVERGE {
                return Err("the members do not converge".to_owned());
            }
            let step = self.round_to_converge();
            self.went(step)?;
            let end = self.truth.end();
            let done = |member: &Member| {
                member.life.as_ref().is_some_and(|life| life.applied_end() == end && life.log_end() == end)
            };
            if self.leader.is_some() && self.members.values().all(done) {
                break;
            }
        }
        for member in self.members.values() {
            let checked = member.check(&self.truth);
            self.went_at_end(checked)?;
        }
        self.compare_hashes()
    }

    /// Without operations, power can't have failed.
    fn went_at_end(&self, step: Step) -> Result<(), String> {
        step.map_err(|stop| match stop {
            Stop::Wrong(what) => what,
            Stop::PowerIsOff => "the power is off after all faults".to_owned(),
        })
    }

    /// The common state survives another power loss.
    fn lose_all_power(&mut self) -> Result<(), String> {
        let last: Step = (1..=self.members.len() as u64).try_for_each(|id| {
            let seed = self.rng.random();
            let member = self.member(id);
            member.crash(false, seed);
            let Some(member) = self.members.get_mut(&id) else { return Ok(()) };
            member.start(&self.truth)?;
            member.apply(&self.truth, false)?;
            member.check(&self.truth)
        });
        self.went_at_end(last)?;
        self.compare_hashes()
    }

    fn round_to_converge(&mut self) -> Step {
        for id in 1..=self.members.len() as u64 {
            let seed = self.rng.random();
            let member = self.member(id);
            member.disk.cut_power_at(u64::MAX);
            if !member.is_up() {
                if member.disk.is_off() {
                    member.crash(false, seed);
                }
                let Some(member) = self.members.get_mut(&id) else { continue };
                member.start(&self.truth)?;
            }
            self.release(id)?;
        }
        let Some(leader) = self.leader.as_ref().map(|leader| leader.id) else {
            let id = self.any();
            return self.elect(id);
        };
        for id in (1..=self.members.len() as u64).filter(|id| *id != leader) {
            self.send_to(id)?;
        }
        self.commit()?;
        (1..=self.members.len() as u64).try_for_each(|id| self.apply(id))
    }

    fn compare_hashes(&self) -> Result<(), String> {
        for database in self.truth.latest().databases.keys() {
            let mut hashes = Vec::new();
            for member in self.members.values() {
                let Some(life) = &member.life else { return Err(format!("member {} ended", member.id)) };
                let hash =
                    life.engine.integrity().state_hash(DatabaseId(*database), None, &Cancel::default());
                hashes.push(hash.map_err(|error| error.to_string())?.collections);
            }
            if hashes.iter().any(|hash| *hash != hashes[0]) {
                return Err(format!("the members differ in database {database}: {hashes:?}"));
            }
        }
        Ok(())
    }
}

/// An entry of a log.
pub(super) fn entry(term: u64, index: u64, payload: EntryPayload<Proposal, Membership>) -> Entry {
    let log_id = wire::log_id_from_pb(&coffer_proto::internal::v1::RecordLogId { term, index });
    Entry { log_id, payload }
}
