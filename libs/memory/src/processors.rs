//! Keeps the long computations of one consumer to half of the processors, while others have requests. The same holds for
//! all tenants of one user together, while other users have requests.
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
    consumers: Rivals,
    users: Rivals,
}

/// The users or consumers who compete for the processors, each known by a number.
#[derive(Debug, Default)]
struct Rivals {
    /// Who has sent the last request. Races between the three only misjudge one slice.
    last: AtomicU64,
    /// Until when that one is active, and any other one; milliseconds from the origin.
    last_until: AtomicU64,
    other_until: AtomicU64,
    /// When each has paid for what it has computed.
    paid_at: Mutex<BTreeMap<u64, Instant>>,
}

impl Rivals {
    fn note_request(&self, id: u64, active_until: u64) {
        let until = self.last_until.swap(active_until, Relaxed);
        if self.last.swap(id, Relaxed) != id {
            self.other_until.store(until, Relaxed);
        }
    }

    fn has_active_rival(&self, id: u64, millis: u64) -> bool {
        let until = if self.last.load(Relaxed) == id { &self.other_until } else { &self.last_until };
        millis < until.load(Relaxed)
    }

    fn charge(&self, id: u64, spent: Duration, processors: u32, now: Instant, pays: bool) -> Instant {
        let began = now.checked_sub(spent).unwrap_or(now);
        let mut paid_at = self.paid_at.lock();
        paid_at.retain(|_, at| *at + ACTIVE > now);
        let at = paid_at.entry(id).or_insert(began);
        let owed = began.max(*at) + spent * 2 / processors;
        *at = if pays { owed } else { owed.min(now + MAX_UNPAID).max(*at) };
        *at
    }
}

/// Both parts are random, so different consumers get different numbers.
fn number(consumer: Consumer) -> u64 {
    consumer.user ^ consumer.tenant
}

impl Processors {
    pub(crate) fn new() -> Self {
        let count = std::thread::available_parallelism().map_or(1, NonZero::get);
        Self::counting(u32::try_from(count).unwrap_or(u32::MAX))
    }

    fn counting(count: u32) -> Self {
        Self { count, origin: Instant::now(), consumers: Rivals::default(), users: Rivals::default() }
    }

    pub(crate) fn note_request(&self, consumer: Consumer, now: Instant) {
        if consumer != Consumer::MEMBER {
            let until = self.millis(now + ACTIVE);
            self.consumers.note_request(number(consumer), until);
            self.users.note_request(consumer.user, until);
        }
    }

    /// Whether another consumer is active.
    pub(crate) fn are_contested(&self, consumer: Consumer, now: Instant) -> bool {
        self.consumers.has_active_rival(number(consumer), self.millis(now))
    }

    /// Books processor time that was spent until `now`, and returns when the work may go on if it `pays`.
    pub(crate) fn charge(&self, consumer: Consumer, spent: Duration, now: Instant, pays: bool) -> Instant {
        let own = self.consumers.charge(number(consumer), spent, self.count, now, pays);
        match self.users.has_active_rival(consumer.user, self.millis(now)) {
            true => own.max(self.users.charge(consumer.user, spent, self.count, now, pays)),
            false => own,
        }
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

    const ONE: Consumer = Consumer { user: 1, tenant: 0 };
    const OTHER: Consumer = Consumer { user: 2, tenant: 0 };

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
        let slice = Duration::from_millis(4);
        let now = processors.origin + Duration::from_secs(1);
        let waits: Vec<_> = (0..6)
            .map(|_| processors.charge(ONE, slice, now, true).saturating_duration_since(now).as_millis())
            .collect();
        assert_eq!(waits, [0, 0, 0, 0, 1, 2]);
        assert!(processors.charge(OTHER, slice, now, true) <= now, "each pays for its own");
        let later = now + Duration::from_secs(5);
        assert!(processors.charge(ONE, slice, later, true) <= later);
        assert_eq!(processors.consumers.paid_at.lock().len(), 1);
    }

    #[test]
    fn tenants_of_one_user_contest_each_other_and_pay_together_beside_another_user() {
        let processors = Processors::counting(2);
        let now = processors.origin + Duration::from_secs(1);
        let tenant = |tenant| Consumer { tenant, ..ONE };
        let wait = |id| processors.charge(tenant(id), SLICE, now, true).saturating_duration_since(now);
        processors.note_request(tenant(16), now);
        assert!(processors.are_contested(tenant(32), now) && !processors.are_contested(tenant(16), now));
        assert_eq!([16, 32, 48].map(wait), [Duration::ZERO; 3]);
        processors.note_request(OTHER, now);
        assert_eq!([64, 80, 96].map(wait), [Duration::ZERO, SLICE, 2 * SLICE]);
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
