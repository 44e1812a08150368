//! The time that entries and `$currentDate` get.
//!
//! Readers of the log and of events search by time, so times must not go back: not when this member's clock is corrected, and
//! not when it follows a leader whose clock was ahead.

use parking_lot::Mutex;

use crate::Clock;

/// How long the time stands still at most. A clock that was further ahead was wrong, and would spoil all dates for as long.
const MAX_HOLD_MS: i64 = 60_000;

/// This member's clock, which waits for the latest time that it knows of instead of going back.
pub struct WallClock {
    clock: Clock,
    latest_ms: Mutex<i64>,
}

impl WallClock {
    /// Reads the time from `clock`, and has seen no entry yet.
    pub(super) fn new(clock: Clock) -> Self {
        Self { clock, latest_ms: Mutex::new(0) }
    }

    /// Milliseconds since 1970.
    pub fn now_ms(&self) -> i64 {
        self.follow(|| self.clock.now_ms())
    }

    /// Notes the time of an entry.
    pub(crate) fn observe(&self, time_ms: i64) {
        self.follow(|| time_ms);
    }

    /// Takes a time, unless it is a little behind. It is read under the lock, so that a pause can't make it an old one.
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
