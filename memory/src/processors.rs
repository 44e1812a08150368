//! Keeps the long computations of one consumer to half of the processors, while others have requests.
//!
//! Work pays for each slice after it has computed it, by sleeping. It holds nothing meanwhile that another thread could wait for,
//! and time that it spends waiting for a disk is free.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::consumer::Consumer;

/// Work that ends within one slice never waits.
pub(crate) const SLICE: Duration = Duration::from_millis(2);

/// How far work that doesn't sleep puts its consumer into debt. Without a bound, many short requests would starve its long ones.
const MAX_UNPAID: Duration = Duration::from_millis(8);

/// How long after its last request a consumer still counts.
const ACTIVE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Processors {
    count: u32,
    origin: Instant,
    /// The consumer of the last request. Races between the three only misjudge one slice.
    last: AtomicU64,
    /// Until when it is active, and any other one; milliseconds from `origin`.
    last_until: AtomicU64,
    other_until: AtomicU64,
    /// When each consumer has paid for what it has computed.
    paid_at: Mutex<BTreeMap<Consumer, Instant>>,
}

impl Processors {
    pub(crate) fn new() -> Self {
        let count = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self::counting(u32::try_from(count).unwrap_or(u32::MAX))
    }

    fn counting(count: u32) -> Self {
        let (last, last_until, other_until, paid_at) = Default::default();
        Self { count, origin: Instant::now(), last, last_until, other_until, paid_at }
    }

    pub(crate) fn note_request(&self, consumer: Consumer, now: Instant) {
        if consumer == Consumer::MEMBER {
            return;
        }
        let until = self.last_until.swap(self.millis(now + ACTIVE), Relaxed);
        if self.last.swap(consumer.0, Relaxed) != consumer.0 {
            self.other_until.store(until, Relaxed);
        }
    }

    /// Whether another consumer is active.
    pub(crate) fn are_contested(&self, consumer: Consumer, now: Instant) -> bool {
        let until = if self.last.load(Relaxed) == consumer.0 { &self.other_until } else { &self.last_until };
        self.millis(now) < until.load(Relaxed)
    }

    /// Books processor time that was spent until `now`, and returns when the work may go on if it `pays`.
    pub(crate) fn charge(&self, consumer: Consumer, spent: Duration, now: Instant, pays: bool) -> Instant {
        let began = now.checked_sub(spent).unwrap_or(now);
        let mut paid_at = self.paid_at.lock();
        paid_at.retain(|_, at| *at + ACTIVE > now);
        let at = paid_at.entry(consumer).or_insert(began);
        let owed = began.max(*at) + spent * 2 / self.count;
        *at = if pays { owed } else { owed.min(now + MAX_UNPAID).max(*at) };
        *at
    }

    fn millis(&self, time: Instant) -> u64 {
        u64::try_from(time.saturating_duration_since(self.origin).as_millis()).unwrap_or(u64::MAX)
    }
}

/// The processor time of this thread so far.
#[allow(unsafe_code)]
pub(crate) fn thread_time() -> Duration {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: the call only writes to `time`, which lives until it returns. If it fails, the time stays zero.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    Duration::new(time.tv_sec.unsigned_abs(), u32::try_from(time.tv_nsec).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: Consumer = Consumer(1);
    const OTHER: Consumer = Consumer(2);

    #[test]
    fn only_the_recent_request_of_another_consumer_contests_the_processors() {
        let processors = Processors::counting(2);
        let at = |millis| processors.origin + Duration::from_millis(millis);
        processors.note_request(ONE, at(0));
        processors.note_request(Consumer::MEMBER, at(5));
        assert!(!processors.are_contested(ONE, at(10)));
        processors.note_request(OTHER, at(100));
        assert!(processors.are_contested(ONE, at(200)) && processors.are_contested(OTHER, at(200)));
        processors.note_request(ONE, at(900));
        processors.note_request(ONE, at(950));
        assert!(processors.are_contested(ONE, at(1_099)));
        assert!(!processors.are_contested(ONE, at(1_100)));
    }

    #[test]
    fn all_threads_of_a_consumer_together_get_half_of_the_processors() {
        let processors = Processors::counting(8);
        let (slice, now) = (Duration::from_millis(4), processors.origin + Duration::from_secs(1));
        let waits: Vec<_> = (0..6)
            .map(|_| processors.charge(ONE, slice, now, true).saturating_duration_since(now).as_millis())
            .collect();
        assert_eq!(waits, [0, 0, 0, 0, 1, 2]);
        assert!(processors.charge(OTHER, slice, now, true) <= now, "each pays for its own");
        let later = now + Duration::from_secs(5);
        assert!(processors.charge(ONE, slice, later, true) <= later);
        assert_eq!(processors.paid_at.lock().len(), 1);
    }

    #[test]
    fn work_that_never_sleeps_delays_that_which_does_by_little() {
        let processors = Processors::counting(2);
        let now = processors.origin + Duration::from_secs(1);
        for _ in 0..10_000 {
            processors.charge(ONE, SLICE, now, false);
        }
        assert_eq!(processors.charge(ONE, SLICE, now, true), now + MAX_UNPAID + SLICE);
    }
}
