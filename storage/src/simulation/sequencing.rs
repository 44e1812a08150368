//! The leader evaluates commands with its real sequencers, and Raft refuses some of their proposals.

use coffer_proto::internal::v1::Command;
use rand::RngExt;

use super::{
    replica_set::ReplicaSet,
    stop::{Step, Stop},
};
use crate::{
    raft_types::{FEATURE, Proposal},
    sequencer::{self, Grouping, Request, Sequencer, database_of},
};

impl ReplicaSet {
    /// The proposals that reach the leader's log. Commands that have to wait are lost, as by a timeout.
    pub(super) fn sequence(&mut self, leader: u64, term: u64, commands: Vec<Command>) -> Step<Vec<Proposal>> {
        let mut proposals = Vec::new();
        let Some(life) = self.members.get_mut(&leader).and_then(|member| member.life.as_mut()) else {
            return Err(Stop::PowerIsOff);
        };
        if life.engine.applied().is_none_or(|last| *last.leader_id != term) {
            return Ok(proposals);
        }
        for mut command in commands {
            let Some(database) = database_of(&command) else {
                proposals.push(Proposal::new(&command));
                continue;
            };
            // As if a member had an older version for a moment.
            if !self.rng.random_bool(0.05) {
                command.feature = FEATURE;
            }
            self.truth.note_evaluated(&mut command);
            let request = Request { term, commands: vec![command], grouping: Grouping::Pipelined };
            let sequencer = life.sequencers.entry(database).or_insert_with(|| Sequencer::new(database));
            if sequencer.is_blocked(&life.engine, &request) {
                self.stats.count("writes behind a barrier");
                continue;
            }
            match sequencer.sequence(&life.engine, &request) {
                Ok(sequencer::Step::Propose(proposal, _)) => proposals.push(proposal),
                Ok(_) => return Err(Stop::Wrong("a command of this term gets no entry".to_owned())),
                Err(error) => return self.members[&leader].allow("evaluate", Err(error)),
            }
        }
        self.stats.add("commands sequenced", proposals.len() as u64);
        if proposals.len() > 1 && self.rng.random_bool(0.2) {
            self.stats.count("proposals refused");
            proposals.remove(self.rng.random_range(0..proposals.len()));
        }
        Ok(proposals)
    }
}
