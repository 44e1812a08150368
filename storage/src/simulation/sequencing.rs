//! The leader evaluates commands with its real sequencers, and Raft refuses some of their proposals.

use coffer_proto::internal::v1::Command;
use rand::RngExt;

use super::{
    replica_set::ReplicaSet,
    stop::{Step, Stop},
};
use crate::{
    raft_types::{Features, Proposal},
    sequencer::{self, Grouping, Request, Sequencer, database_of},
};

impl ReplicaSet {
    /// The leader evaluates writes that reach nobody, loses its term to `rival`, and leads again without a restart.
    /// The clients then retry those writes.
    pub(super) fn depose_and_reelect(&mut self, rival: u64) -> Step {
        let Some(id) = self.leader.as_ref().map(|leader| leader.id).filter(|id| *id != rival) else {
            return Ok(());
        };
        self.spread()?;
        let Some(term) = self.leader.as_ref().map(|leader| leader.term) else { return Ok(()) };
        let commands: Vec<_> =
            (0..3).map(|_| self.workload.next(&mut self.rng, self.truth.latest())).collect();
        let proposals = self.sequence(id, term, commands.clone())?;
        self.propose(id, term, proposals)?;
        for candidate in [rival, id] {
            self.elect(candidate)?;
            if self.leader.as_ref().is_none_or(|leader| leader.id != candidate) {
                return Ok(());
            }
            self.spread()?;
        }
        self.stats.count("leaders deposed and elected again");
        let term = self.members[&id].term();
        let retries = self.sequence(id, term, commands)?;
        self.propose(id, term, retries)?;
        self.propose_and_send()
    }

    /// The leader sends its entries to all members, which apply them.
    fn spread(&mut self) -> Step {
        let members = 1..=self.members.len() as u64;
        members.clone().try_for_each(|id| self.send_to(id))?;
        members.into_iter().try_for_each(|id| self.apply(id))
    }

    /// The proposals that reach the leader's log. Commands that have to wait are lost, as by a timeout.
    pub(super) fn sequence(&mut self, leader: u64, term: u64, commands: Vec<Command>) -> Step<Vec<Proposal>> {
        let mut proposals = Vec::new();
        let Some(life) = self.members.get_mut(&leader).and_then(|member| member.life.as_mut()) else {
            return Err(Stop::PowerIsOff);
        };
        if life.engine.databases().applied().is_none_or(|last| *last.leader_id != term) {
            return Ok(proposals);
        }
        for mut command in commands {
            let Some(database) = database_of(&command) else {
                proposals.push(Proposal::new(&command));
                continue;
            };
            // As if a member ran the previous release for a moment.
            if self.rng.random_bool(0.05) {
                command.feature = Features::PREVIOUS.version();
            }
            self.truth.note_evaluated(&mut command);
            let request = Request::new(term, vec![command], Grouping::Pipelined);
            let sequencer = life.sequencers.entry(database).or_insert_with(|| Sequencer::new(database));
            if sequencer.is_blocked(life.engine.transactions(), request.term) {
                self.stats.count("writes behind a barrier");
                continue;
            }
            match sequencer.sequence(life.engine.transactions(), &request) {
                Ok(sequencer::Step::Propose(proposal, _)) => proposals.push(proposal),
                Ok(sequencer::Step::Again) => self.stats.count("retries behind their first try"),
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
