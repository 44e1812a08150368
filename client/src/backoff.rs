//! Exponential backoff with jitter.

use std::time::Duration;

/// For about as long as an election takes, pauses grow only to this many times the first: a client waits half a pause
/// longer than the election.
const ELECTION: Duration = Duration::from_millis(1500);
const GROWTH_DURING_ELECTION: u32 = 4;

/// Yields the next pause. Half of each is random, so that clients that failed together do not retry together ("equal
/// jitter" in M. Brooker, "Exponential Backoff And Jitter", AWS Architecture Blog, 2015).
#[derive(Clone, Debug)]
pub(crate) struct Backoff {
    next: Duration,
    first: Duration,
    max: Duration,
    /// The sum of the pauses so far.
    paused: Duration,
}

impl Backoff {
    pub(crate) fn new(first: Duration, max: Duration) -> Self {
        Self { next: first.min(max), first, max, paused: Duration::ZERO }
    }

    /// The next pause, at least `at_least` long: what a member asked for, capped at the longest pause.
    pub(crate) fn pause(&mut self, at_least: Option<Duration>) -> Duration {
        let full = self.next;
        self.next = full.saturating_mul(2).min(self.max);
        // A member that names a pause is overloaded, and no election is under way.
        if self.paused < ELECTION && at_least.is_none() {
            self.next = self.next.min(self.first.saturating_mul(GROWTH_DURING_ELECTION));
        }
        let half = full / 2;
        let jittered = half + half.mul_f64(rand::random::<f64>());
        let pause = at_least.map_or(jittered, |asked| jittered.max(asked.min(self.max)));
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
