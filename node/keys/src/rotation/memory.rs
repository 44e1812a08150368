//! The leader's in-memory state about the members: when each member last answered, and which members have refused
//! orders.
//!
//! Invariant: correctness doesn't depend on this state. A new leader starts empty, waits slightly longer for the last
//! instructed member, and retries refused orders once more.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};

/// The backoff after a member's first refusal of an order. Each further refusal doubles the backoff, up to
/// `LONGEST_PAUSE`.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// The pauses after the consecutive refusals of one member.
const PAUSES: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(FIRST_PAUSE).with_max_delay(LONGEST_PAUSE).without_max_times();

/// Number of refusals before an alert: about fifteen seconds of retries.
const REFUSALS_BEFORE_ALERT: u32 = 4;

/// What the leader remembers about the members during one term.
#[derive(Debug, Default)]
pub(super) struct Memory {
    term: u64,
    since: Option<Instant>,
    heard: BTreeMap<u64, Instant>,
    refusals: BTreeMap<u64, Backoff>,
}

#[derive(Debug)]
struct Backoff {
    until: Instant,
    pauses: ExponentialBackoff,
    times: u32,
    text: String,
}

impl Memory {
    /// Records that this member leads in `term`, and discards the state of any other term.
    pub(super) fn lead(&mut self, term: u64, now: Instant) {
        if self.term != term || self.since.is_none() {
            *self = Self { term, since: Some(now), ..Self::default() };
        }
    }

    /// Records that `member` has answered.
    pub(super) fn heard(&mut self, member: u64, now: Instant) {
        self.heard.insert(member, now);
    }

    /// Returns the time since `member` last answered, or since this leader's first cycle if the member has not answered
    /// yet.
    pub(super) fn silent(&self, member: u64, now: Instant) -> Duration {
        let since = self.heard.get(&member).copied().max(self.since);
        since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    /// Records that `member` has refused an order for the reason `text`, and extends the member's backoff.
    pub(super) fn refused(&mut self, member: u64, text: String, now: Instant) {
        let (mut pauses, times) = match self.refusals.remove(&member) {
            None => (PAUSES.build(), 1),
            Some(last) => (last.pauses, last.times.saturating_add(1)),
        };
        let until = now + pauses.next().unwrap_or(LONGEST_PAUSE);
        self.refusals.insert(member, Backoff { until, pauses, times, text });
    }

    /// Records that `member` has executed an order, which ends the member's backoff.
    pub(super) fn accepted(&mut self, member: u64) {
        self.refusals.remove(&member);
    }

    /// Returns the reason for the last refusal of `member`, while the backoff lasts.
    pub(super) fn refusal(&self, member: u64, now: Instant) -> Option<String> {
        self.refusals.get(&member).filter(|refusal| refusal.until > now).map(|refusal| refusal.text.clone())
    }

    /// Returns the members that have refused repeatedly, each with the last reason.
    pub(super) fn failing(&self) -> Vec<(u64, String)> {
        let failing = self.refusals.iter().filter(|(_, refusal)| refusal.times >= REFUSALS_BEFORE_ALERT);
        failing.map(|(id, refusal)| (*id, refusal.text.clone())).collect()
    }

    /// Forgets the members that have left the replica set.
    pub(super) fn keep(&mut self, is_member: impl Fn(u64) -> bool) {
        self.heard.retain(|id, _| is_member(*id));
        self.refusals.retain(|id, _| is_member(*id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_counts_from_the_last_answer_and_not_from_before_this_leader() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut memory = Memory::default();
        memory.lead(3, at(10));
        assert_eq!(memory.silent(2, at(25)), Duration::from_secs(15));
        memory.heard(2, at(20));
        memory.lead(3, at(21));
        assert_eq!(memory.silent(2, at(25)), Duration::from_secs(5));
        memory.lead(4, at(30));
        assert_eq!(memory.silent(2, at(31)), Duration::from_secs(1));
    }

    #[test]
    fn a_member_that_refuses_is_left_alone_for_longer_each_time() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut memory = Memory::default();
        memory.lead(1, start);
        memory.refused(2, "no".to_owned(), start);
        assert_eq!(memory.refusal(2, at(1)).as_deref(), Some("no"));
        assert_eq!(memory.refusal(2, at(2)), None);
        memory.refused(2, "still no".to_owned(), at(2));
        assert_eq!(memory.refusal(2, at(5)).as_deref(), Some("still no"));
        assert!(memory.failing().is_empty());
        for _ in 0..10 {
            memory.refused(2, "no".to_owned(), at(10));
        }
        assert_eq!((memory.refusal(2, at(69)).is_some(), memory.refusal(2, at(70))), (true, None));
        assert_eq!(memory.failing(), [(2, "no".to_owned())]);
        memory.accepted(2);
        assert!(memory.failing().is_empty());
        memory.refused(2, "no".to_owned(), at(100));
        assert_eq!(memory.refusal(2, at(102)), None, "it begins again");
        memory.keep(|id| id != 2);
        assert!(memory.refusals.is_empty());
    }
}
