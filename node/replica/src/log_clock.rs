//! Log time: the time in commands, by which the retry records of idle sessions expire.
//!
//! The leader computes it: the newest time in its databases, plus the time that has passed since by a monotonic clock.
//! Wall clocks jump, and a new leader's can be wrong by a day: sessions could then expire between a write and its
//! retry, and the write would take effect twice.
//!
//! Invariants:
//! - Between two commands in the log, log time advances by at most the time between them, except for rounding to
//!   minutes. (Sessions expire by whole minutes, up to one minute later than after half an hour.)
//! - A leader sets its base once per term: after it has applied all entries of earlier terms, because its own records
//!   would otherwise be older than those, and soon expire; and again in every term, because another leader's time may
//!   have advanced more slowly than its own.
//! - A command is only proposed in the term in which its time was computed.
//!
//! Log time can be slow: periods without a leader, from its last write to the first of the next one, and with a
//! suspended machine aren't counted. Sessions are then kept for longer.

use std::sync::Arc;
use std::time::Instant;

use coffer_storage::raft::{Raft, TypeConfig};
use coffer_storage::{Engine, StorageError};
use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::WaitError;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use crate::error::{LeaderHint, ServiceError, Uncertainty, interrupted};
use crate::leadership::{leads, refuse_unless_leader};
use crate::time::Deadline;

/// Tells the log time at a leader.
pub struct LogClock {
    /// Where the replica set has no record yet.
    wall_ms: Box<dyn Fn() -> i64 + Send + Sync>,
    /// The time of the last term in which this member led and needed it.
    term: Mutex<Option<TermTime>>,
}

/// A moment of log time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The term of the leader that computed it: it is invalid in others.
    pub term: u64,
    /// Milliseconds.
    pub time_ms: i64,
}

/// Log time within a term.
#[derive(Clone, Copy)]
struct TermTime {
    term: u64,
    base_ms: i64,
    since: Instant,
}

impl LogClock {
    /// A clock that starts at `wall_ms` if the replica set has no records yet.
    pub fn with_wall(wall_ms: impl Fn() -> i64 + Send + Sync + 'static) -> Self {
        Self { wall_ms: Box::new(wall_ms), term: Mutex::new(None) }
    }

    /// The time for a command that this member proposes now.
    ///
    /// # Errors
    /// `NotLeader`: nothing was done. The deadline is over, or this member fails.
    pub async fn stamp(
        &self,
        raft: &Raft,
        engine: &Arc<Engine>,
        deadline: &Deadline,
    ) -> Result<Stamp, ServiceError> {
        let term = term_that_has_begun(raft, deadline).await?;
        if let Some(stamp) = self.known(term, Instant::now()) {
            return Ok(stamp);
        }
        let engine = engine.clone();
        match spawn_blocking(move || engine.sessions().newest_log_time()).await {
            Ok(Ok(newest)) => Ok(self.begin(term, newest, Instant::now())),
            // The member stops.
            Ok(Err(StorageError::DatabaseNotFound(_))) => Err(interrupted(LeaderHint::default())),
            Ok(Err(error)) => Err(ServiceError::from_storage("read the log time", &error)),
            Err(failed) => Err(ServiceError::internal("read the log time", &failed)),
        }
    }

    /// The time in `term`, if the base of that term is taken.
    fn known(&self, term: u64, now: Instant) -> Option<Stamp> {
        let reported = *self.term.lock();
        reported.filter(|reported| reported.term == term).map(|reported| reported.at(now))
    }

    /// Takes the base of a term, unless another call was quicker. `newest`: the newest time in the databases.
    fn begin(&self, term: u64, newest: Option<i64>, now: Instant) -> Stamp {
        let mut reported = self.term.lock();
        match *reported {
            Some(reported) if reported.term >= term => reported.at(now),
            _ => {
                let base_ms = newest.unwrap_or_else(|| (self.wall_ms)());
                reported.insert(TermTime { term, base_ms, since: now }).at(now)
            }
        }
    }
}

impl TermTime {
    fn at(&self, now: Instant) -> Stamp {
        let passed = now.saturating_duration_since(self.since).as_millis();
        let passed = i64::try_from(passed).unwrap_or(i64::MAX);
        Stamp { term: self.term, time_ms: self.base_ms.saturating_add(passed) }
    }
}

/// The term that this member leads in, as soon as it has applied an entry of it, and so all that earlier terms left.
///
/// # Errors
/// It does not lead, stops, or the deadline came first.
pub fn term_that_has_begun<'a>(
    raft: &'a Raft,
    deadline: &'a Deadline,
) -> crate::Boxed<'a, Result<u64, ServiceError>> {
    Box::pin(async move {
        let ready = |metrics: &RaftMetrics<TypeConfig>| {
            let applied = metrics.last_applied.is_some_and(|id| *id.leader_id == metrics.current_term);
            (leads(metrics) && applied).then_some(metrics.current_term)
        };
        if let Some(term) = ready(&raft.metrics().borrow_watched()) {
            return Ok(term);
        }
        let ready_or_over = |metrics: &RaftMetrics<TypeConfig>| !leads(metrics) || ready(metrics).is_some();
        match raft.wait(Some(deadline.left())).metrics(ready_or_over, "the term has begun").await {
            Ok(metrics) => match ready(&metrics) {
                Some(term) => Ok(term),
                None => {
                    refuse_unless_leader(raft)?;
                    Err(ServiceError::NotLeader(LeaderHint::default()))
                }
            },
            Err(WaitError::Timeout(..)) => Err(ServiceError::OutcomeUnknown(Uncertainty::Deadline)),
            Err(WaitError::ShuttingDown) => Err(interrupted(LeaderHint::default())),
        }
    })
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, Ordering};
    use std::time::Duration;

    use super::*;

    const MINUTE: i64 = 60_000;
    /// As storage has it.
    const SESSION: i64 = 30 * MINUTE;
    const DAY: i64 = 24 * 60 * MINUTE;

    /// A clock and the wall that it looks at.
    fn clock() -> (LogClock, Arc<AtomicI64>) {
        let wall = Arc::new(AtomicI64::new(0));
        let seen = wall.clone();
        (LogClock::with_wall(move || seen.load(Ordering::Relaxed)), wall)
    }

    fn minutes(count: u64) -> Duration {
        Duration::from_secs(60 * count)
    }

    #[test]
    fn the_wall_counts_only_where_there_is_no_record_and_only_once_in_a_term() {
        let (clock, wall) = clock();
        let now = Instant::now();
        wall.store(5 * DAY, Ordering::Relaxed);
        assert_eq!(clock.known(1, now), None);
        assert_eq!(clock.begin(1, None, now), Stamp { term: 1, time_ms: 5 * DAY });
        for jumped in [9 * DAY, 0] {
            wall.store(jumped, Ordering::Relaxed);
            let later = Stamp { term: 1, time_ms: 5 * DAY + 2 * MINUTE };
            assert_eq!(clock.known(1, now + minutes(2)), Some(later));
            // Somebody was quicker.
            assert_eq!(clock.begin(1, Some(7), now + minutes(2)), later);
        }
        assert_eq!(clock.begin(2, Some(7), now), Stamp { term: 2, time_ms: 7 });
    }

    #[test]
    fn what_passed_in_an_earlier_term_does_not_count() {
        let (clock, _) = clock();
        let now = Instant::now();
        clock.begin(1, Some(100), now);
        assert_eq!(clock.known(3, now + minutes(40)), None);
        assert_eq!(clock.begin(3, Some(200), now + minutes(40)).time_ms, 200);
        // A call delayed since term 1 no longer gets a time of that term.
        assert_eq!(clock.begin(1, Some(100), now + minutes(41)), Stamp { term: 3, time_ms: 200 + MINUTE });
    }

    #[test]
    fn time_ends_and_does_not_wrap() {
        let (clock, _) = clock();
        let now = Instant::now();
        assert_eq!(clock.begin(1, Some(i64::MAX - 1), now + minutes(1)).time_ms, i64::MAX - 1);
        assert_eq!(clock.known(1, now + minutes(2)).unwrap().time_ms, i64::MAX);
        // Nor does it go back with a clock that is read out of order.
        assert_eq!(clock.known(1, now).unwrap().time_ms, i64::MAX - 1);
    }

    /// What a replica set of two remembers, as storage does it.
    struct Set {
        clocks: [(LogClock, Arc<AtomicI64>); 2],
        term: u64,
        leader: usize,
        now: Instant,
        /// Log time and real time of the last write of each session.
        sessions: Vec<(i64, Instant)>,
    }

    impl Set {
        fn new() -> Self {
            let clocks = [clock(), clock()];
            let now = Instant::now();
            Self { clocks, term: 1, leader: 0, now, sessions: Vec::new() }
        }

        /// A write of a new session. `seconds`: the newest record was read to the millisecond.
        fn write(&mut self, seconds: bool) {
            let clock = &self.clocks[self.leader].0;
            let newest = self.sessions.iter().map(|(time, _)| *time).max();
            let newest = newest.map(|time| if seconds { time } else { time - time.rem_euclid(MINUTE) });
            let stamp = clock.known(self.term, self.now);
            let stamp = stamp.unwrap_or_else(|| clock.begin(self.term, newest, self.now));
            assert_eq!(stamp.term, self.term);
            let before = (stamp.time_ms - SESSION).div_euclid(MINUTE);
            self.sessions.retain(|(time, written)| {
                let kept = time.div_euclid(MINUTE) >= before;
                let age = self.now - *written;
                assert!(kept || age >= Duration::from_secs(30 * 60), "forgotten after {age:?}");
                kept
            });
            self.sessions.push((stamp.time_ms, self.now));
        }
    }

    #[test]
    fn no_session_is_forgotten_within_half_an_hour_whoever_leads() {
        const PASSES: [u64; 4] = [0, 59, 17 * 60, 40 * 60];
        const STEPS: u32 = 4;
        let choices = PASSES.len() * 3 * 3;
        // All histories of four steps.
        for history in 0..choices.pow(STEPS) {
            let mut set = Set::new();
            let mut rest = history;
            let mut choose = |count: usize| {
                let choice = rest % count;
                rest /= count;
                choice
            };
            set.write(true);
            for step in 0..STEPS {
                set.now += Duration::from_secs(PASSES[choose(PASSES.len())]);
                if let elected @ (0 | 1) = choose(3) {
                    (set.leader, set.term) = (elected, set.term + 1);
                }
                // Each wall jumps as it likes.
                for (member, (_, wall)) in set.clocks.iter().enumerate() {
                    wall.store(DAY * i64::from(step) * (1 - 2 * member as i64), Ordering::Relaxed);
                }
                match choose(3) {
                    0 => {}
                    seconds => set.write(seconds == 1),
                }
            }
        }
    }

    #[test]
    fn silent_sessions_are_forgotten_under_one_leader() {
        let mut set = Set::new();
        set.write(true);
        set.now += minutes(32);
        set.write(true);
        assert_eq!(set.sessions.len(), 1);
    }
}
