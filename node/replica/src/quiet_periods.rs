//! Makes a leader that has lost its majority fall silent from time to time.
//!
//! Each append renews a follower's *lease*, during which the follower grants no vote. In a partial partition, a leader that reaches only a
//! minority would thus keep that minority from electing a member that does reach a majority. So the leader alternates between *quiet periods*,
//! in which it sends no appends, and periods in which it tries to regain its majority.
//!
//! openraft's `quorum_loss_probe_interval` begins the first quiet period as soon as the leader's own lease has expired, after half of the
//! election timeout. A leader that was paused for that long could never renew the lease. Here the leader first tries for another lease.
//!
//! Invariant: only availability depends on quiet periods. Writes and reads on a lease rely on the answers of a majority alone.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::member::Member;
use crate::serving::Serving;

/// The term in which this leader has found its lease expired, and since when. Empty while a majority confirms the leader.
#[derive(Default)]
pub(crate) struct QuietPeriods(Mutex<Option<(u64, Instant)>>);

impl QuietPeriods {
    /// Whether the leader of `term` must send nothing at `now`. `silence` is the time since a majority last confirmed the leader, and `None`
    /// before the first confirmation.
    fn is_quiet(&self, term: u64, silence: Option<Duration>, lease: Duration, now: Instant) -> bool {
        let mut expired = self.0.lock();
        if silence.is_some_and(|silence| silence < lease) {
            *expired = None;
            return false;
        }
        expired.take_if(|(expired_in, _)| *expired_in != term);
        // The time counts from the first attempt to send, so that a pause of this process doesn't use up the attempts.
        let (_, since) = expired.get_or_insert((term, now));
        // A period outlasts a follower's lease and the pause between two pre-votes of a candidate.
        let period = 2 * lease;
        let after_attempts = (now - *since).checked_sub(lease);
        after_attempts.is_some_and(|time| (time.as_millis() / period.as_millis()).is_multiple_of(2))
    }
}

impl Serving {
    /// Whether this member leads, and is in a quiet period.
    fn is_quiet(&self) -> bool {
        let leadership = self.with_view(|view| view.leads().then(|| (view.term(), view.majority_silence())));
        leadership.is_some_and(|(term, silence)| {
            self.quiet_periods.is_quiet(term, silence, self.leader_lease(), Instant::now())
        })
    }
}

/// Returns when `member` may send an append: at once, unless the member leads and is in a quiet period.
pub(crate) async fn end_of_quiet_period(member: &Member) {
    // A late answer or a new term ends a quiet period early.
    let pause = || {
        member.serving().ok().filter(|serving| serving.is_quiet()).map(|serving| serving.heartbeat_interval())
    };
    while let Some(pause) = pause() {
        sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_millis(600);

    /// For each of `times_ms` after a majority's last confirmation, whether a leader that tries to send only at these times is quiet.
    fn quiet_at<const N: usize>(times_ms: [u64; N]) -> [bool; N] {
        let (periods, confirmed) = (QuietPeriods::default(), Instant::now());
        times_ms
            .map(Duration::from_millis)
            .map(|time| periods.is_quiet(1, Some(time), LEASE, confirmed + time))
    }

    #[test]
    fn a_leader_without_a_majority_is_quiet_for_every_second_election_timeout() {
        assert_eq!(
            quiet_at([100, 600, 1199, 1200, 2399, 2400, 3599, 3600]),
            [false, false, false, true, true, false, false, true]
        );
    }

    #[test]
    fn a_leader_that_was_paused_tries_for_a_whole_lease() {
        assert_eq!(quiet_at([100, 1100, 1699, 1700]), [false, false, false, true]);
        assert_eq!(quiet_at([100, 1500]), [false, false]);
    }

    #[test]
    fn a_confirmation_or_a_new_term_ends_a_quiet_period() {
        for (term, silence) in [(1, Some(Duration::ZERO)), (2, None)] {
            let (periods, start) = (QuietPeriods::default(), Instant::now());
            assert!(!periods.is_quiet(1, None, LEASE, start));
            assert!(periods.is_quiet(1, None, LEASE, start + LEASE));
            assert!(!periods.is_quiet(term, silence, LEASE, start + LEASE));
            assert!(!periods.is_quiet(term, None, LEASE, start + LEASE));
        }
    }
}
