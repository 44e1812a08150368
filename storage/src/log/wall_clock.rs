//! The clock for the timestamps of log entries and for `$currentDate`.
//!
//! Restores, change streams and retention search the log and the events by time, so timestamps must not decrease. The
//! system clock alone would break that rule when it is set back, or when this member succeeds a leader whose clock was
//! ahead.

use parking_lot::Mutex;

use crate::Clock;

/// The longest time for which the clock stands still until the member's clock catches up. A timestamp that is further
/// ahead is assumed to come from a wrong clock, and waiting for it would make all timestamps wrong for as long.
const MAX_HOLD_MS: i64 = 60_000;

/// A clock that follows the member's clock, but stands still for up to a minute instead of going backwards.
pub struct WallClock {
    clock: Clock,
    /// The latest time that was accepted from the member's clock or from an applied entry.
    latest_ms: Mutex<i64>,
}

impl WallClock {
    /// Reads the time from `clock`, and has seen no entry yet.
    pub(super) fn new(clock: Clock) -> Self {
        Self { clock, latest_ms: Mutex::new(0) }
    }

    /// The current time in milliseconds since the Unix epoch. If the member's clock is up to a minute behind the latest
    /// known time, returns that latest time instead.
    pub fn now_ms(&self) -> i64 {
        self.follow(|| self.clock.now_ms())
    }

    /// Takes note of the timestamp of an applied entry, so that this member does not assign earlier ones if it becomes
    /// the leader.
    pub(crate) fn observe(&self, time_ms: i64) {
        self.follow(|| time_ms);
    }

    /// Sets the clock to the result of `time_ms`, unless that is behind the clock by at most `MAX_HOLD_MS`. Returns the
    /// clock's time.
    ///
    /// `time_ms` is called under the lock. Otherwise a thread that pauses after reading the member's clock could set this
    /// clock back to a stale time.
    fn follow(&self, time_ms: impl FnOnce() -> i64) -> i64 {
        let mut latest = self.latest_ms.lock();
        let time_ms = time_ms();
        if !(0..=MAX_HOLD_MS).contains(&latest.saturating_sub(time_ms)) {
            *latest = time_ms;
        }
        *latest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_waits_for_a_clock_that_was_a_little_ahead_but_not_for_a_wrong_one() {
        let clock = WallClock::new(Clock::system());
        assert_eq!([1000, 400, 1001].map(|system| clock.follow(|| system)), [1000, 1000, 1001]);
        clock.observe(5000);
        assert_eq!([1002, 5001].map(|system| clock.follow(|| system)), [5000, 5001]);
        clock.observe(5003 + MAX_HOLD_MS);
        assert_eq!(clock.follow(|| 5002), 5002);
        [i64::MAX, 9000].into_iter().for_each(|time_ms| clock.observe(time_ms));
        assert_eq!(clock.follow(|| 5003), 9000, "a corrected leader counts again");
    }
}
