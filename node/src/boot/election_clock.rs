//! Derives openraft's election timeouts for one member from the option `raft.election_timeout`.
//!
//! After the last message from a leader, openraft waits for two periods before it starts an election. The first is the
//! leader *lease*, during which the member grants no vote; it lasts `election_timeout_max`. The second is a random
//! timeout between `election_timeout_min` and `election_timeout_max`. Operators configure the sum of the two periods,
//! so each is about half of the configured timeout.
//!
//! Elections are also staggered by member id. Two members that request votes at the same moment can split the votes,
//! which delays the new leader by another timeout. So the period from the configured timeout to four thirds of it is
//! divided into [`SLOTS`] slots, and a member starts its election in the slot that its id selects. The random time
//! within the slot separates members that share a slot.

use std::time::Duration;

/// The number of time slots for elections. It exceeds the size of a usual replica set, so that members with consecutive
/// ids get different slots.
const SLOTS: u64 = 8;

/// The election timeouts that one member passes to openraft, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ElectionClock {
    /// openraft's `election_timeout_min`.
    pub(super) min: u64,
    /// openraft's `election_timeout_max`, which is also the length of the leader lease.
    pub(super) max: u64,
}

impl ElectionClock {
    /// Computes timeouts with which the member starts an election in its own slot, between `timeout` and four thirds of
    /// `timeout` after the last message from a leader.
    pub(super) fn new(timeout: Duration, member_id: u64) -> Self {
        let timeout = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX / 2);
        let slot = timeout / 3 / SLOTS;
        let first = timeout + member_id % SLOTS * slot;
        // The last third of each slot is unused, which leaves time to count the votes before the next member starts.
        // The range is never empty, because openraft requires `min < max`.
        let last = first + (slot * 2 / 3).max(2);
        // The election starts between `max + min` and `max + max`, which must be `first` and `last`.
        let max = last.div_ceil(2);
        Self { min: first - max, max }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_stand_one_after_the_other_within_a_third_of_the_timeout() {
        for timeout in [300, 500, 1500, 10_000, 60_000] {
            let mut before = timeout;
            for id in 8..16 {
                let clock = ElectionClock::new(Duration::from_millis(timeout), id);
                let first = clock.max + clock.min;
                assert!(clock.min < clock.max, "the range of random timeouts must not be empty: {clock:?}");
                assert!(first >= before, "{clock:?} after {before}");
                before = 2 * clock.max;
                assert!(before <= timeout * 4 / 3 + 2, "{clock:?}");
            }
        }
    }

    #[test]
    fn the_lease_of_every_member_is_over_when_the_first_one_stands() {
        let timeout = Duration::from_millis(1500);
        let clocks = (0..SLOTS).map(|id| ElectionClock::new(timeout, id));
        let longest_lease = clocks.map(|clock| clock.max).max().unwrap();
        assert!(longest_lease < 1500);
    }
}
