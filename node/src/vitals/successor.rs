//! Decides whether a leader should step aside, and for whom. Pure: the caller passes in the vitals and the time.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use coffer_replica::MIN_SLOW_DELAY;

/// A disk is slow if it takes this many times as long as a majority needs without that member. So disks that are all slow cause no
/// elections.
const SLOW_FACTOR: u32 = 5;

/// For how long a disk must stay slow, so that a single stalled sync causes no election.
const SLOW_FOR: Duration = Duration::from_secs(2);

/// For how long a leader must be short of disk space. Disks of one size fill up together, and then a successor would be short a moment later.
const SHORT_FOR: Duration = Duration::from_secs(2);

/// For how long a member must have been fit before it takes over for its priority alone. A member that keeps failing would otherwise cause an
/// election at each return.
const FIT_FOR: Duration = Duration::from_secs(10);

/// The least time between two of this member's transfers, because each attempt interrupts writes.
const MIN_PAUSE: Duration = Duration::from_secs(10);

/// What one round has shown of a voter.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    /// The voter's `raft.priority`.
    pub(super) priority: u32,
    /// How long the voter's log waits for the disk.
    pub(super) disk_delay: Duration,
    /// Whether the voter's wall clock disagrees with the majority's.
    pub(super) has_wrong_clock: bool,
    /// Whether a database on the voter is damaged.
    pub(super) has_damage: bool,
    /// Whether the voter's disk has only its reserve left.
    pub(super) is_short_of_space: bool,
    /// False if the voter is stopping, or is denied the customer key.
    pub(super) may_lead: bool,
}

/// Why a leader steps aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    SlowDisk,
    FullDisk,
    WrongClock,
    Damage,
    Priority,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SlowDisk => "this member's disk is far slower than the others",
            Self::FullDisk => "this member's disk is nearly full",
            Self::WrongClock => "this member's clock disagrees with the others",
            Self::Damage => "a database is damaged on this member",
            Self::Priority => "the successor has a higher raft.priority",
        })
    }
}

/// A voter's latest vitals, and since when they have been good or bad.
struct Observed {
    candidate: Candidate,
    slow_since: Option<Instant>,
    short_since: Option<Instant>,
    fit_since: Option<Instant>,
}

/// What the rounds so far have shown. Every member keeps this, so that a new leader can decide at once.
#[derive(Default)]
pub(super) struct Succession {
    voters: BTreeMap<u64, Observed>,
    /// The number of all voters, including those that have not answered.
    voter_count: usize,
    observed_at: Option<Instant>,
    last_transfer: Option<Instant>,
}

impl Succession {
    /// Takes in the voters that have answered in one round, of `voter_count` voters in all.
    pub(super) fn observe(&mut self, candidates: BTreeMap<u64, Candidate>, voter_count: usize, now: Instant) {
        let observe = |(id, candidate): (&u64, &Candidate)| {
            let others = candidates.iter().filter(|(other, _)| *other != id);
            let mut delays = Vec::from_iter(others.map(|(_, other)| other.disk_delay));
            delays.sort_unstable();
            // The slowest disk of the quickest majority that lacks this voter.
            let is_slow = delays
                .get(voter_count / 2)
                .is_some_and(|majority| candidate.disk_delay >= MIN_SLOW_DELAY.max(*majority * SLOW_FACTOR));
            let is_fit = candidate.may_lead
                && !candidate.has_wrong_clock
                && !candidate.has_damage
                && !candidate.is_short_of_space
                && !is_slow;
            let before = self.voters.get(id);
            let observed = Observed {
                candidate: *candidate,
                slow_since: is_slow.then(|| before.and_then(|before| before.slow_since).unwrap_or(now)),
                short_since: candidate
                    .is_short_of_space
                    .then(|| before.and_then(|before| before.short_since).unwrap_or(now)),
                fit_since: is_fit.then(|| before.and_then(|before| before.fit_since).unwrap_or(now)),
            };
            (*id, observed)
        };
        self.voters = candidates.iter().map(observe).collect();
        self.voter_count = voter_count;
        self.observed_at = Some(now);
    }

    /// Whether the disk of voter `id` has been far slower than the others for a while.
    pub(super) fn has_slow_disk(&self, id: u64) -> bool {
        let slow_since = self.voters.get(&id).and_then(|voter| voter.slow_since);
        slow_since.zip(self.observed_at).is_some_and(|(since, now)| now - since >= SLOW_FOR)
    }

    /// Whether the disk of `leader` has for a while been the only reason to refuse writes.
    fn is_short_alone(&self, leader: &Observed, now: Instant) -> bool {
        let with_room = self.voters.values().filter(|voter| !voter.candidate.is_short_of_space).count();
        with_room > self.voter_count / 2 && leader.short_since.is_some_and(|since| now - since >= SHORT_FOR)
    }

    /// Why `leader` should transfer leadership now, and the possible successors, from the highest priority to the lowest. `None` if the leader
    /// should stay. `is_ready` says whether a voter has the leader's log. A leader that `is_operators_choice` ignores priorities.
    pub(super) fn choose(
        &self,
        leader: u64,
        is_operators_choice: bool,
        is_ready: impl Fn(u64) -> bool,
        now: Instant,
    ) -> Option<(Reason, Vec<u64>)> {
        if self.last_transfer.is_some_and(|at| now - at < MIN_PAUSE) {
            return None;
        }
        let observed = self.voters.get(&leader)?;
        let own = observed.candidate;
        let reason = [
            (Reason::SlowDisk, self.has_slow_disk(leader)),
            (Reason::FullDisk, self.is_short_alone(observed, now)),
            (Reason::WrongClock, own.has_wrong_clock),
            (Reason::Damage, own.has_damage),
            (Reason::Priority, !is_operators_choice),
        ];
        let (reason, _) = reason.into_iter().find(|(_, applies)| *applies)?;
        let is_better = |voter: &Observed| {
            // A member with priority 0 leads only for as long as no other member can.
            let has_waited = |since| own.priority == 0 || now - since >= FIT_FOR;
            voter.fit_since.is_some_and(|since| {
                reason != Reason::Priority || (voter.candidate.priority > own.priority && has_waited(since))
            })
        };
        let mut successors = Vec::from_iter(
            self.voters
                .keys()
                .copied()
                .filter(|id| *id != leader && is_better(&self.voters[id]) && is_ready(*id)),
        );
        successors.sort_by_key(|id| Reverse((self.voters[id].candidate.priority, *id)));
        (!successors.is_empty()).then_some((reason, successors))
    }

    /// Records an attempt to transfer leadership, so that the next one waits for [`MIN_PAUSE`].
    pub(super) fn note_transfer(&mut self, now: Instant) {
        self.last_transfer = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEALTHY: Candidate = Candidate {
        priority: 1,
        disk_delay: Duration::from_millis(5),
        has_wrong_clock: false,
        has_damage: false,
        is_short_of_space: false,
        may_lead: true,
    };

    fn delayed(ms: u64) -> Candidate {
        Candidate { disk_delay: Duration::from_millis(ms), ..HEALTHY }
    }

    fn with_priority(priority: u32) -> Candidate {
        Candidate { priority, ..HEALTHY }
    }

    /// The transfers that member 1 chooses in 15 s as the leader of three, each with its second, if these voters answer.
    fn transfers(voters: &[Candidate]) -> Vec<(u64, u64, Reason)> {
        transfers_of(voters, false)
    }

    fn transfers_of(voters: &[Candidate], is_operators_choice: bool) -> Vec<(u64, u64, Reason)> {
        let start = Instant::now();
        let mut succession = Succession::default();
        let round = |second| {
            let now = start + Duration::from_secs(second);
            succession.observe((1..).zip(voters.iter().copied()).collect(), 3, now);
            let (reason, successors) = succession.choose(1, is_operators_choice, |_| true, now)?;
            succession.note_transfer(now);
            Some((second, successors[0], reason))
        };
        (0..15).filter_map(round).collect()
    }

    #[test]
    fn a_leader_steps_aside_only_if_a_majority_has_far_quicker_disks() {
        let twice = [(2, 3, Reason::SlowDisk), (12, 3, Reason::SlowDisk)];
        assert_eq!(transfers(&[delayed(3000), HEALTHY, HEALTHY]), twice);
        assert_eq!(transfers(&[delayed(900), HEALTHY, HEALTHY]), []);
        assert_eq!(transfers(&[delayed(3000), delayed(2000), delayed(4000)]), []);
        assert_eq!(transfers(&[delayed(3000), delayed(3000), HEALTHY]), []);
        assert_eq!(transfers(&[delayed(3000), HEALTHY]), [], "every commit needs the slow disk anyway");
    }

    #[test]
    fn a_leader_with_a_wrong_clock_steps_aside_for_a_fit_member_of_any_priority() {
        let wrong = Candidate { has_wrong_clock: true, ..HEALTHY };
        let stopping = Candidate { may_lead: false, ..HEALTHY };
        assert_eq!(transfers(&[wrong, with_priority(0), stopping])[0], (0, 2, Reason::WrongClock));
        assert_eq!(transfers(&[wrong, wrong, stopping]), []);
    }

    #[test]
    fn a_leader_with_a_full_disk_steps_aside_only_if_a_majority_has_room() {
        let full = Candidate { is_short_of_space: true, ..HEALTHY };
        assert_eq!(transfers(&[full, HEALTHY, HEALTHY])[0], (2, 3, Reason::FullDisk));
        assert_eq!(transfers(&[full, HEALTHY, full]), []);
        assert_eq!(transfers(&[HEALTHY, Candidate { priority: 5, ..full }, HEALTHY]), []);
    }

    #[test]
    fn an_operators_choice_holds_against_priorities_but_not_against_faults() {
        assert_eq!(transfers_of(&[with_priority(0), with_priority(5), HEALTHY], true), []);
        assert_eq!(
            transfers_of(&[delayed(3000), with_priority(5), HEALTHY], true)[0],
            (2, 2, Reason::SlowDisk)
        );
    }

    #[test]
    fn the_highest_priority_takes_over_once_it_has_stayed_fit() {
        assert_eq!(transfers(&[HEALTHY; 3]), []);
        assert_eq!(transfers(&[HEALTHY, with_priority(5), with_priority(2)]), [(10, 2, Reason::Priority)]);
        assert_eq!(transfers(&[HEALTHY, Candidate { priority: 5, ..delayed(3000) }, HEALTHY]), []);
        assert_eq!(transfers(&[with_priority(0), HEALTHY])[0], (0, 2, Reason::Priority));
        assert_eq!(transfers(&[with_priority(0), with_priority(0)]), []);
    }
}
