//! Decides whether a leader should step aside, and for whom. Pure: the caller passes in the vitals and the time.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

/// A disk that delays the log by less than this is never slow.
pub(super) const MIN_SLOW_DELAY: Duration = Duration::from_secs(1);

/// A disk is slow if it takes this many times as long as a majority needs without that member. So disks that are all slow cause no
/// elections.
const SLOW_FACTOR: u32 = 5;

/// For how long a disk must stay slow, so that a single stalled sync causes no election.
const SLOW_FOR: Duration = Duration::from_secs(2);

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
    /// False if the voter is stopping, is denied the customer key, or is short of disk space.
    pub(super) may_lead: bool,
}

/// Why a leader steps aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    SlowDisk,
    WrongClock,
    Damage,
    Priority,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SlowDisk => "this member's disk is far slower than the others",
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
    fit_since: Option<Instant>,
}

/// What the rounds so far have shown. Every member keeps this, so that a new leader can decide at once.
#[derive(Default)]
pub(super) struct Succession {
    voters: BTreeMap<u64, Observed>,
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
            let is_fit =
                candidate.may_lead && !candidate.has_wrong_clock && !candidate.has_damage && !is_slow;
            let before = self.voters.get(id);
            let observed = Observed {
                candidate: *candidate,
                slow_since: is_slow.then(|| before.and_then(|before| before.slow_since).unwrap_or(now)),
                fit_since: is_fit.then(|| before.and_then(|before| before.fit_since).unwrap_or(now)),
            };
            (*id, observed)
        };
        self.voters = candidates.iter().map(observe).collect();
        self.observed_at = Some(now);
    }

    /// Whether the disk of voter `id` has been far slower than the others for a while.
    pub(super) fn has_slow_disk(&self, id: u64) -> bool {
        let slow_since = self.voters.get(&id).and_then(|voter| voter.slow_since);
        slow_since.zip(self.observed_at).is_some_and(|(since, now)| now - since >= SLOW_FOR)
    }

    /// The voter to which `leader` should transfer leadership now, with the reason; `None` if the leader should stay. `is_ready` says whether
    /// a voter has the leader's log. A choice counts as a transfer, so the next one waits for [`MIN_PAUSE`].
    pub(super) fn choose(
        &mut self,
        leader: u64,
        is_ready: impl Fn(u64) -> bool,
        now: Instant,
    ) -> Option<(u64, Reason)> {
        if self.last_transfer.is_some_and(|at| now - at < MIN_PAUSE) {
            return None;
        }
        let own = self.voters.get(&leader)?.candidate;
        let reason = match own.has_wrong_clock {
            _ if self.has_slow_disk(leader) => Reason::SlowDisk,
            true => Reason::WrongClock,
            false if own.has_damage => Reason::Damage,
            false => Reason::Priority,
        };
        let is_better = |voter: &Observed| {
            // A member with priority 0 leads only for as long as no other member can.
            let has_waited = |since| own.priority == 0 || now - since >= FIT_FOR;
            voter.fit_since.is_some_and(|since| {
                reason != Reason::Priority || (voter.candidate.priority > own.priority && has_waited(since))
            })
        };
        let successors =
            self.voters.iter().filter(|(id, voter)| **id != leader && is_better(voter) && is_ready(**id));
        let (successor, _) = successors.max_by_key(|(_, voter)| voter.candidate.priority)?;
        self.last_transfer = Some(now);
        Some((*successor, reason))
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
        let start = Instant::now();
        let mut succession = Succession::default();
        let round = |second| {
            let now = start + Duration::from_secs(second);
            succession.observe((1..).zip(voters.iter().copied()).collect(), 3, now);
            succession.choose(1, |_| true, now).map(|(successor, reason)| (second, successor, reason))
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
    fn the_highest_priority_takes_over_once_it_has_stayed_fit() {
        assert_eq!(transfers(&[HEALTHY; 3]), []);
        assert_eq!(transfers(&[HEALTHY, with_priority(5), with_priority(2)]), [(10, 2, Reason::Priority)]);
        assert_eq!(transfers(&[HEALTHY, Candidate { priority: 5, ..delayed(3000) }, HEALTHY]), []);
        assert_eq!(transfers(&[with_priority(0), HEALTHY])[0], (0, 2, Reason::Priority));
        assert_eq!(transfers(&[with_priority(0), with_priority(0)]), []);
    }
}
