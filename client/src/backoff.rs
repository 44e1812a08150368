//! Exponential backoff with jitter.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder};

/// For about as long as an election takes, the pause doubles only twice, because a client waits half a pause longer than
/// the election.
const ELECTION: Duration = Duration::from_millis(1500);
const DOUBLINGS_DURING_ELECTION: usize = 2;

/// Enough doublings to reach any longest pause.
const MAX_DOUBLINGS: usize = 64;

/// Yields the next pause. Half of each is random, so that clients that failed together do not retry together ("equal
/// jitter" in M. Brooker, "Exponential Backoff And Jitter", AWS Architecture Blog, 2015).
#[derive(Clone, Debug)]
pub(crate) struct Backoff {
    schedule: ExponentialBuilder,
    /// The position of the next pause in `schedule`.
    doublings: usize,
    max: Duration,
    /// The sum of the pauses so far.
    paused: Duration,
}

impl Backoff {
    pub(crate) fn new(first: Duration, max: Duration) -> Self {
        // The jitter adds up to the whole delay, also beyond the maximum.
        let halves = ExponentialBuilder::new().with_min_delay(first / 2).with_max_delay(max / 2);
        Self { schedule: halves.with_jitter().without_max_times(), doublings: 0, max, paused: Duration::ZERO }
    }

    /// The next pause, at least `at_least` long: what a member asked for, capped at the longest pause.
    pub(crate) fn pause(&mut self, at_least: Option<Duration>) -> Duration {
        let scheduled = self.schedule.build().nth(self.doublings).unwrap_or(self.max);
        let pause = scheduled.max(at_least.unwrap_or_default()).min(self.max);
        self.doublings = (self.doublings + 1).min(MAX_DOUBLINGS);
        // A member that names a pause is overloaded, and no election is under way.
        if self.paused < ELECTION && at_least.is_none() {
            self.doublings = self.doublings.min(DOUBLINGS_DURING_ELECTION);
        }
        self.paused = self.paused.saturating_add(pause);
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest() {
        let ms = Duration::from_millis;
        let mut backoff = Backoff::new(ms(20), ms(100));
        for full in [20, 40, 80, 100, 100] {
            let pause = backoff.pause(Some(Duration::ZERO));
            assert!(pause >= ms(full) / 2 && pause <= ms(full), "{pause:?} of {full}");
        }
        assert_eq!(backoff.pause(Some(ms(5000))), ms(100));
    }

    #[test]
    fn pauses_stay_short_for_the_time_of_an_election() {
        let ms = Duration::from_millis;
        let mut backoff = Backoff::new(ms(20), ms(1000));
        while backoff.paused < ELECTION {
            assert!(backoff.pause(None) <= ms(80));
        }
        assert!((0..6).map(|_| backoff.pause(None)).max() >= Some(ms(500)));
    }
}
