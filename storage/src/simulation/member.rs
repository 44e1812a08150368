//! A member: its disk, its running storage, and its acknowledgements.

use std::{collections::BTreeMap, fmt::Display, path::Path};

use coffer_disk::Disk;
use coffer_testkit::SimDisk;
use futures::{FutureExt, executor::block_on};
use openraft::{
    entry::RaftEntry,
    storage::{RaftLogStorage, RaftStateMachine},
};

use super::{
    content::compare,
    life::Life,
    member_keys::DATA_DIR,
    stop::{Step, Stop},
    tail::Tail,
    truth::Truth,
};
use crate::raft_types::{Entry, LogId, Vote};

/// Room enough for any run.
const DISK_BYTES: u64 = 256 << 20;

/// A member: its disk, its running storage, and its acknowledgements.
pub struct Member {
    pub id: u64,
    pub disk: SimDisk,
    pub life: Option<Life>,
    /// Syncs of its log are blocked, as by a slow disk: operations that would wait for them are skipped.
    pub held: bool,
    pub tail: Tail,
    pub promised: Promised,
}

/// What was acknowledged and must exist after any crash.
#[derive(Default)]
pub struct Promised {
    pub vote: Option<Vote>,
    incarnation: u64,
    /// One more than the last index that it started to apply.
    applied_end: u64,
    /// By database: the round of its key.
    pub rounds: BTreeMap<u64, u64>,
}

impl Member {
    /// An empty machine, started once.
    pub fn new(id: u64) -> Result<Self, String> {
        let disk = SimDisk::new(DISK_BYTES);
        let made = disk.create_dir(Path::new(DATA_DIR)).and_then(|()| Disk::sync_dir(&disk, Path::new("/")));
        made.map_err(|error| error.to_string())?;
        let tail = Tail::default();
        let promised = Promised::default();
        let mut member = Self { id, disk, life: None, held: false, tail, promised };
        match member.start(&Truth::default()) {
            Ok(()) | Err(Stop::PowerIsOff) => Ok(member),
            Err(Stop::Wrong(what)) => Err(what),
        }
    }

    /// Whether it runs.
    pub fn is_up(&self) -> bool {
        self.life.is_some() && !self.disk.is_off()
    }

    /// Whether it runs and responds without delay.
    pub fn is_free(&self) -> bool {
        self.is_up() && !self.held
    }

    /// What runs.
    pub fn life(&self) -> Step<&Life> {
        self.life.as_ref().ok_or(Stop::PowerIsOff)
    }

    /// An operation may fail only after a power loss.
    pub fn allow<T>(&self, what: &str, result: Result<T, impl Display>) -> Step<T> {
        result.map_err(|error| match self.disk.is_off() {
            true => Stop::PowerIsOff,
            false => Stop::Wrong(format!("member {}: {what}: {error}", self.id)),
        })
    }

    /// The id of the entry at `index`.
    pub fn id_at(&self, index: u64) -> Step<Option<LogId>> {
        self.allow("read an entry", self.life()?.id_at(index))
    }

    /// Entries of its log.
    pub fn read(&self, start: u64, end: u64) -> Step<Vec<Entry>> {
        self.allow("read entries", self.life()?.read(start, end))
    }

    /// Waits for syncs in progress, and processes their callbacks.
    pub fn settle(&mut self) -> Step {
        if !self.held {
            let synced = self.life()?.log.sync();
            self.tail.hear();
            self.allow("sync the log", synced)?;
        }
        self.tail.hear();
        Ok(())
    }

    /// Appends entries, and processes callbacks unless its syncs are blocked.
    pub fn append(&mut self, entries: Vec<Entry>) -> Step {
        let Some(last) = entries.last().map(RaftEntry::log_id) else { return Ok(()) };
        let mut log = self.life()?.log.clone();
        let callback = self.tail.callback(last);
        let appended = block_on(log.append(entries, callback));
        self.allow("append", appended)?;
        self.settle()
    }

    /// Truncates the log after `last`.
    pub fn truncate(&mut self, last: Option<LogId>) -> Step {
        let mut log = self.life()?.log.clone();
        self.tail.truncated(last);
        let cut = block_on(log.truncate_after(last));
        self.allow("truncate", cut)?;
        self.settle()
    }

    /// Grants a vote, which is then on stable storage.
    pub fn save_vote(&mut self, vote: Vote) -> Step {
        let mut log = self.life()?.log.clone();
        let saved = block_on(log.save_vote(&vote));
        self.allow("save a vote", saved)?;
        self.promised.vote = Some(vote);
        Ok(())
    }

    /// The term of the last vote.
    pub fn term(&self) -> u64 {
        let vote = self.life.as_ref().and_then(|life| life.log.vote());
        vote.map_or(0, |vote| vote.leader_id.term)
    }

    /// Applies committed entries that are on stable storage in its own log. With `remember` it first saves the
    /// committed index, as openraft does.
    pub fn apply(&mut self, truth: &Truth, remember: bool) -> Step {
        let start = self.life()?.applied_end();
        let mut end = truth.end().min(self.life()?.log_end());
        // From the first difference to the committed log on, entries are not committed.
        while end > start && self.id_at(end - 1)? != truth.log_id(end - 1) {
            end -= 1;
        }
        if end <= start {
            return Ok(());
        }
        let entries = self.read(start, end)?;
        let mut log = self.life()?.log.clone();
        if remember {
            let saved = block_on(log.save_committed(truth.log_id(end - 1)));
            self.allow("save the committed id", saved)?;
        }
        self.promised.applied_end = self.promised.applied_end.max(end);
        let held = self.held;
        let Some(life) = self.life.as_mut() else { return Ok(()) };
        let stream = futures::stream::iter(entries.into_iter().map(|entry| Ok((entry, None))));
        match life.machine.apply(stream).now_or_never() {
            Some(applied) => self.allow("apply", applied)?,
            None if held => {}
            None => self.allow("apply", Err(format!("entries {start}..{end} wait for a sync")))?,
        }
        self.check_applied()
    }

    /// The databases never contain entries that aren't on stable storage in the member's own log.
    fn check_applied(&self) -> Step {
        let applied = self.life()?.engine.databases().applied();
        if applied.map_or(0, |id| id.index + 1) > self.tail.end() {
            return Err(Stop::Wrong(format!(
                "member {}: {applied:?} is applied, and its own log has promised {:?}",
                self.id,
                self.tail.promised()
            )));
        }
        Ok(())
    }

    /// Compares everything with the expected state after the applied entries.
    pub fn check(&self, truth: &Truth) -> Step {
        let life = self.life()?;
        let applied = life.engine.databases().applied();
        let behind = (life.applied_end() < self.promised.applied_end).then(|| truth.latest());
        let found = truth.at(applied).and_then(|model| compare(&life.engine, model, behind));
        self.allow(&format!("after {applied:?}"), found)
    }

    /// Cuts the power, or with `kill` only ends the process.
    pub fn crash(&mut self, kill: bool, seed: u64) {
        let found = if kill { self.disk.kill() } else { self.disk.power_loss(seed) };
        // Blocked operations notice that the power is off.
        self.disk.release_syncs();
        if let Some(life) = self.life.take() {
            life.crash();
        }
        self.tail.hear();
        (self.disk, self.held) = (found, false);
    }

    /// Starts with the current disk, possibly with another power loss. All promises must be kept.
    pub fn start(&mut self, truth: &Truth) -> Step {
        let opened = Life::open(&self.disk, self.id);
        let life = self.allow("start", opened)?;
        let wrong = |what: String| Err(Stop::Wrong(format!("member {} after a crash: {what}", self.id)));
        if let Some(promised) = self.tail.promised() {
            let purged = life.log.purged().is_some_and(|purged| purged.index > promised.index);
            let found = self.allow("read the log", life.id_at(promised.index))?;
            if !purged && found != Some(promised) {
                let found = life.log.last_log_id();
                return wrong(format!(
                    "{promised} was said to be on stable storage, the log ends at {found:?}"
                ));
            }
        }
        if let Some(vote) = self.promised.vote
            && life.log.vote().is_none_or(|found| found.leader_id.term < vote.leader_id.term)
        {
            return wrong(format!("the vote {vote} is gone: {:?}", life.log.vote()));
        }
        let incarnation = life.keyring.incarnation().0;
        if incarnation <= self.promised.incarnation {
            return wrong(format!("incarnation {incarnation} begins again"));
        }
        for (id, round) in &self.promised.rounds {
            let database = coffer_keyring::DatabaseId(*id);
            let found = life.keyring.database_round(database);
            if life.keyring.databases().contains(&database) && found < *round {
                return wrong(format!("the key of database {id} is of round {found}, {round} was reported"));
            }
        }
        self.promised.incarnation = incarnation;
        self.tail = Tail::found(life.log.last_log_id());
        self.life = Some(life);
        self.check(truth)
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // A failed run must not wait for syncs that it has blocked.
        self.disk.release_syncs();
    }
}
