//! *Log time* is the timestamp in the commands of retryable writes, by which the retry records of idle sessions expire.
//!
//! Wall clocks can jump, and that of a new leader can be wrong by a day. A session could then expire between a write
//! and its retry, and the write would take effect twice. So the leader computes log time as a *base*, the newest log
//! time in its databases, plus the time that has passed on a monotonic clock since it read that base.
//!
//! Invariants:
//! - Between two commands in the log, log time advances by at most the real time between them, apart from rounding to
//!   minutes. (Sessions expire by whole minutes, so they last between 30 and 31 minutes.)
//! - A leader reads its base only after it has applied all entries of earlier terms. Otherwise its new records could
//!   get older times than those entries have, and would expire too early.
//! - A leader reads a new base in every term, because log time may have advanced more slowly under another leader than
//!   on this member's clock.
//! - A command is proposed only in the term in which its time was computed.
//!
//! Log time can run slower than real time. It counts neither the period from one leader's last write to the next
//! leader's first, nor time in which the machine is suspended. That is safe, because sessions are then only kept for
//! longer.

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

/// Computes the log time on a leader: the timestamp by which retry records expire, which doesn't follow jumps of the
/// wall clock.
pub struct LogClock {
    /// Reads the wall clock in milliseconds. It supplies the base only if no database has a log time yet.
    wall_ms: Box<dyn Fn() -> i64 + Send + Sync>,
    /// The base of the latest term in which this member was the leader and needed the log time. `None` before that.
    term: Mutex<Option<TermTime>>,
}

/// A reading of the log time, with the term in which it is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// The term in which the time was computed. A command with this time must not be proposed in any other term.
    pub term: u64,
    /// The log time in milliseconds.
    pub time_ms: i64,
}

/// The base of the log time in one term: the log time was `base_ms` at the instant `since`.
#[derive(Clone, Copy)]
struct TermTime {
    term: u64,
    base_ms: i64,
    since: Instant,
}

impl LogClock {
    /// Creates a clock. `wall_ms` reads the wall clock in milliseconds, and is used only if no database has a log time
    /// yet.
    pub fn with_wall(wall_ms: impl Fn() -> i64 + Send + Sync + 'static) -> Self {
        Self { wall_ms: Box::new(wall_ms), term: Mutex::new(None) }
    }

    /// Returns the log time for a command that this member is about to propose. Waits until the member has applied an
    /// entry of its own term. The first call in a term also reads the base from the databases.
    ///
    /// # Errors
    /// `NotLeader` if this member doesn't lead, and `OutcomeUnknown` if the deadline passes or the member stops first.
    /// A storage or internal error if the databases can't be read. The command is not proposed in any of these cases.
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
            // The databases were closed, because the member is stopping.
            Ok(Err(StorageError::DatabaseNotFound(_))) => Err(interrupted(LeaderHint::default())),
            Ok(Err(error)) => Err(ServiceError::from_storage("read the log time", &error)),
            Err(failed) => Err(ServiceError::internal("read the log time", &failed)),
        }
    }

    /// Returns the log time at `now`, or `None` if the stored base is not that of `term`.
    fn known(&self, term: u64, now: Instant) -> Option<Stamp> {
        let term_time = *self.term.lock();
        term_time.filter(|time| time.term == term).map(|time| time.at(now))
    }

    /// Sets the base of `term` to `newest`, the newest log time in the databases, or to the wall clock if they have
    /// none. Returns the log time at `now`.
    ///
    /// If a concurrent call has already set the base of this or a later term, that base is kept and used. The result
    /// can therefore belong to a later term than `term`.
    fn begin(&self, term: u64, newest: Option<i64>, now: Instant) -> Stamp {
        let mut term_time = self.term.lock();
        match *term_time {
            Some(current) if current.term >= term => current.at(now),
            _ => {
                let base_ms = newest.unwrap_or_else(|| (self.wall_ms)());
                term_time.insert(TermTime { term, base_ms, since: now }).at(now)
            }
        }
    }
}

impl TermTime {
    /// The log time at `now`. It is never less than the base, and saturates instead of overflowing.
    fn at(&self, now: Instant) -> Stamp {
        let passed = now.saturating_duration_since(self.since).as_millis();
        let passed = i64::try_from(passed).unwrap_or(i64::MAX);
        Stamp { term: self.term, time_ms: self.base_ms.saturating_add(passed) }
    }
}

/// Waits until this member, as the leader, has applied an entry of its own term, and returns that term. The member has
/// then also applied everything that was committed in earlier terms.
///
/// # Errors
/// `NotLeader` if the member doesn't lead or loses its leadership while waiting, and `OutcomeUnknown` if the deadline
/// passes or Raft stops first.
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
                    // The leadership was lost. This call gives an error that names the new leader, if known. It
                    // succeeds only if this member has been elected again in the meantime.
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
    /// How long an idle session is kept. This equals the timeout in the storage crate.
    const SESSION: i64 = 30 * MINUTE;
    const DAY: i64 = 24 * 60 * MINUTE;

    /// Creates a clock, and returns it with the value of its wall clock, which the test can set.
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
            // A concurrent call has already set the base of this term, so the new base is ignored.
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
        // An instant from before the base was read gives the base, not an earlier time.
        assert_eq!(clock.known(1, now).unwrap().time_ms, i64::MAX - 1);
    }

    /// Models a replica set of two members, whose sessions expire by the same rule as in the storage crate.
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

        /// Performs a write in a new session, expires old sessions, and asserts that none expires within 30 minutes of
        /// real time. `is_exact` says whether a new leader reads the newest log time to the millisecond, or rounded
        /// down to the minute.
        fn write(&mut self, is_exact: bool) {
            let clock = &self.clocks[self.leader].0;
            let newest = self.sessions.iter().map(|(time, _)| *time).max();
            let newest = newest.map(|time| if is_exact { time } else { time - time.rem_euclid(MINUTE) });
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
        // Enumerate all histories of four steps. Each step chooses how much time passes, whether a member is elected
        // and which, and whether and how a write happens.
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
                // The wall clocks jump by a day in each step, in opposite directions.
                for (member, (_, wall)) in set.clocks.iter().enumerate() {
                    wall.store(DAY * i64::from(step) * (1 - 2 * member as i64), Ordering::Relaxed);
                }
                match choose(3) {
                    0 => {}
                    choice => set.write(choice == 1),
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
