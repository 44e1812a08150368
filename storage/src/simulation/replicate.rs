//! Elections, and replication from the leader to followers.

use std::collections::BTreeMap;

use openraft::{EntryPayload, entry::RaftEntry};

use super::{
    replica_set::{ReplicaSet, entry},
    stop::{Step, Stop},
    truth::same,
};
use crate::raft_types::Vote;

/// Limit on the entries of one message.
const MESSAGE: u64 = 12;

impl ReplicaSet {
    /// Starts an election: the candidate wins if its log is up to date for a majority.
    pub(super) fn elect(&mut self, candidate: u64) -> Step {
        let free: Vec<u64> = self.members.values().filter(|member| member.is_free()).map(|m| m.id).collect();
        if !free.contains(&candidate) {
            return Ok(());
        }
        let last = self.members[&candidate].life()?.log.last_log_id();
        let term = 1 + free.iter().map(|id| self.members[id].term()).max().unwrap_or(0);
        let mut granted = 0;
        for id in std::iter::once(candidate).chain(free.into_iter().filter(|id| *id != candidate)) {
            if self.members[&id].life()?.log.last_log_id() > last {
                continue;
            }
            match self.member(id).save_vote(Vote::new(term, candidate)) {
                Ok(()) => granted += 1,
                Err(Stop::PowerIsOff) => {}
                Err(wrong) => return Err(wrong),
            }
        }
        // Voters leave earlier leaders; leaders without followers are not modelled.
        if granted < self.majority() {
            self.note(format!("{candidate} is not elected in term {term}"));
            return Ok(());
        }
        self.member(candidate).save_vote(Vote::new_committed(term, candidate))?;
        let end = self.members[&candidate].life()?.log_end();
        self.note(format!("{candidate} leads in term {term} with a log before {end}"));
        self.stats.count("elections");
        self.leader = Some(Leader::new(candidate, term, self.members.keys().copied(), end));
        self.check_complete(candidate)?;
        let first = if end == 0 { self.first_entry(term)? } else { entry(term, end, EntryPayload::Blank) };
        self.member(candidate).append(vec![first])
    }

    /// A leader has every committed entry, byte for byte.
    fn check_complete(&self, id: u64) -> Step {
        let member = &self.members[&id];
        let start = member.life()?.log.purged().map_or(0, |purged| purged.index + 1);
        let end = self.truth.end();
        let lost = |index| {
            Stop::Wrong(format!("a majority elects member {id}, whose log lacks the committed entry {index}"))
        };
        if member.life()?.log_end() < end {
            return Err(lost(end - 1));
        }
        if start >= end {
            return Ok(());
        }
        for found in member.read(start, end)? {
            let index = found.log_id.index;
            if !self.truth.entry(index).is_some_and(|committed| same(committed, &found)) {
                return Err(lost(index));
            }
        }
        Ok(())
    }

    /// Determines what a majority has on stable storage, and commits it if its last entry is of this term.
    pub(super) fn commit(&mut self) -> Step {
        let Some(leader) = &self.leader else { return Ok(()) };
        let mut ends: Vec<u64> = self
            .members
            .values()
            .map(|member| match member.id == leader.id {
                true => member.tail.end(),
                false => leader.matched.get(&member.id).map_or(0, |end| (*end).min(member.tail.end())),
            })
            .collect();
        ends.sort_unstable();
        let end = ends[ends.len() - self.majority()];
        if end <= self.truth.end() {
            return Ok(());
        }
        let id = leader.id;
        let term = leader.term;
        let member = &self.members[&id];
        if !member.is_up() || member.id_at(end - 1)?.is_none_or(|last| *last.leader_id != term) {
            return Ok(());
        }
        for entry in member.read(self.truth.end(), end)? {
            self.truth.commit(&entry)?;
            self.stats.count("entries committed");
        }
        Ok(())
    }

    /// Sends missing entries to a follower, or a copy if the leader has purged them.
    pub(super) fn send_to(&mut self, follower: u64) -> Step {
        let Some(leader) = &self.leader else { return Ok(()) };
        let id = leader.id;
        let term = leader.term;
        if follower == id || !self.members[&id].is_up() || !self.members[&follower].is_up() {
            return Ok(());
        }
        if self.members[&follower].term() > term {
            self.note(format!("{follower} follows {id} no more: it leads in {term}"));
            self.leader = None;
            return Ok(());
        }
        let vote = self.members[&follower].life()?.log.vote();
        if vote != Some(Vote::new_committed(term, id)) {
            if self.members[&follower].held {
                return Ok(());
            }
            self.member(follower).save_vote(Vote::new_committed(term, id))?;
        }
        match self.next_match(id, follower)? {
            Some(next) => self.send_entries(id, follower, next)?,
            None => self.send_copy(id, follower)?,
        }
        self.commit()
    }

    /// The first index to send to the follower, all earlier ones being equal; `None` if the leader has purged it.
    pub(super) fn next_match(&self, leader: u64, follower: u64) -> Step<Option<u64>> {
        let Some(known) = &self.leader else { return Ok(None) };
        let leader = &self.members[&leader];
        let to = &self.members[&follower];
        let purged = leader.life()?.log.purged().map_or(0, |purged| purged.index + 1);
        let covered = to.life()?.log.purged().map_or(0, |purged| purged.index + 1);
        let mut next = known.next.get(&follower).copied().unwrap_or(0).min(leader.life()?.log_end());
        next = next.min(to.life()?.log_end());
        loop {
            // Entries purged by the follower were committed, and so equal the leader's.
            if next == 0 || next <= covered {
                return Ok((next >= purged).then_some(next));
            }
            let Some(before) = leader.id_at(next - 1)? else { return Ok(None) };
            if to.id_at(next - 1)? == Some(before) {
                return Ok(Some(next));
            }
            next -= 1;
        }
    }

    fn send_entries(&mut self, id: u64, follower: u64, next: u64) -> Step {
        let end = self.members[&id].life()?.log_end().min(next + MESSAGE);
        let start = self.members[&id].life()?.log.purged().map_or(0, |purged| purged.index + 1).max(next);
        let mut entries = if start < end { self.members[&id].read(start, end)? } else { Vec::new() };
        // Existing entries are not written again; conflicting ones are truncated first.
        let mut kept = 0;
        for entry in &entries {
            match self.members[&follower].id_at(entry.log_id.index)? {
                Some(found) if found == entry.log_id() => kept += 1,
                found => {
                    if found.is_some() {
                        let index = entry.log_id.index;
                        if found == self.truth.log_id(index) {
                            return Err(Stop::Wrong(format!(
                                "{follower} is to cut off the committed entry {index}"
                            )));
                        }
                        let before = index.checked_sub(1).map(|before| self.members[&follower].id_at(before));
                        let before = before.transpose()?.flatten();
                        self.note(format!("{follower} cuts its log off at {index}"));
                        self.stats.count("logs cut off");
                        self.member(follower).truncate(before)?;
                    }
                    break;
                }
            }
        }
        let new = entries.split_off(kept);
        self.note(format!("{id} sends {follower} entries {next}..{end}, {kept} of which it has"));
        self.member(follower).append(new)?;
        if let Some(leader) = &mut self.leader {
            leader.next.insert(follower, end);
            leader.matched.insert(follower, end);
        }
        Ok(())
    }
}

/// The leader, and its knowledge of the others.
pub struct Leader {
    pub id: u64,
    pub term: u64,
    /// By follower: the next index to send.
    pub next: BTreeMap<u64, u64>,
    /// By follower: one more than the last index at which its log is known to match the leader's.
    pub matched: BTreeMap<u64, u64>,
}

impl Leader {
    /// A new leader whose log has `end` entries.
    pub fn new(id: u64, term: u64, members: impl Iterator<Item = u64>, end: u64) -> Self {
        Self { id, term, next: members.map(|member| (member, end)).collect(), matched: BTreeMap::new() }
    }
}
