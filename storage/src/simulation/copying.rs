//! Copies from the leader to a follower whose entries the leader has purged.

use futures::executor::block_on;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use rand::RngExt;

use super::{direct_link::DirectLink, replica_set::ReplicaSet, stop::Step};
use crate::{StorageError, raft_types::Vote, snapshot::Snapshot};

impl ReplicaSet {
    /// Makes one attempt at a copy, which continues from what the follower has saved. The leader applies entries before the copy
    /// ends, and the link sometimes breaks.
    pub(super) fn send_copy(&mut self, id: u64, follower: u64) -> Step {
        if self.members[&follower].held || self.members[&id].held {
            return Ok(());
        }
        let remember = self.rng.random_bool(0.5);
        let from = self.members[&id].life()?.engine.clone();
        let applied_end = self.members[&id].life()?.applied_end();
        if self.members[&follower].life()?.applied_end() >= applied_end {
            // The follower has all that a copy would contain: entries suffice, once the leader sends them.
            return self.apply_remembering(id, remember);
        }
        self.note(format!("{id} sends {follower} a copy"));
        self.stats.count("copies begun");
        let mut link = DirectLink::new(&self.members[&follower].life()?.engine);
        if self.rng.random_bool(0.15) {
            link.steps_left = 2 * self.rng.random_range(1..6_usize);
        }
        for member in self.members.values().filter(|member| member.is_up()) {
            link.former_leaders.insert(member.id, member.life()?.engine.clone());
        }
        let sender = link.send_databases(&from);
        if sender.is_ok() && self.has_effects {
            self.write_beside_copy(id, follower)?;
        }
        if !self.members[&id].is_up() {
            return Ok(());
        }
        self.apply_remembering(id, remember)?;
        if self.members[&id].life()?.applied_end() > applied_end {
            self.stats.count("copies beside writes");
        }
        let vote = Vote::new_committed(self.members[&id].term(), id);
        match (sender.and_then(|sender| link.finish(sender, &vote)), link.refusal.take()) {
            (Ok(received), _) => self.install(follower, received),
            (Err(_), Some(refusal)) => self.members[&follower].allow("receive a copy", Err(refusal)),
            (Err(error @ (StorageError::Cancelled | StorageError::Busy(_))), None) => {
                self.note(format!("  the attempt ends: {error}"));
                self.stats.count("copies interrupted");
                Ok(())
            }
            (Err(error), None) => self.members[&id].allow("send a copy", Err(error)),
        }
    }

    /// The leader commits new writes with the help of the members that have its log, apart from the `receiver` of a copy.
    fn write_beside_copy(&mut self, leader: u64, receiver: u64) -> Step {
        if self.is_converging {
            return Ok(());
        }
        self.propose_writes(leader, self.members[&leader].term())?;
        for id in (1..=self.members.len() as u64).filter(|id| ![leader, receiver].contains(id)) {
            let follows =
                self.members[&id].is_up() && self.members[&id].term() == self.members[&leader].term();
            if follows && self.next_match(leader, id)?.is_some() {
                let sent = self.send_to(id);
                self.ignore_power(sent)?;
            }
        }
        Ok(())
    }

    /// The follower installs a complete copy, and adjusts its log as openraft does.
    fn install(&mut self, follower: u64, received: Snapshot) -> Step {
        let last = received.meta.last_log_id.expect("a copy ends at an entry");
        self.note(format!("  {follower} installs the copy through {last}"));
        let found = self.members[&follower].id_at(last.index)?;
        if found.is_some_and(|found| found != last) {
            let committed = self.members[&follower].life()?.engine.databases().applied();
            self.member(follower).truncate(committed)?;
        }
        let Some(life) = self.member(follower).life.as_mut() else { return Ok(()) };
        let installed = block_on(life.machine.install_snapshot(&received.meta, received.snapshot));
        let mut log = life.log.clone();
        self.members[&follower].allow("install a copy", installed)?;
        if log.purged() < Some(last) {
            let purged = block_on(log.purge(last));
            self.members[&follower].allow("purge what a copy holds", purged)?;
        }
        self.stats.count("copies installed");
        self.member(follower).tail.jumped(last);
        if let Some(leader) = &mut self.leader {
            leader.next.insert(follower, last.index + 1);
            leader.matched.insert(follower, last.index + 1);
        }
        self.members[&follower].check(&self.truth)
    }
}
