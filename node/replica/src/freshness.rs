//! Tracks how current a follower's data is, for clients that limit the staleness of their reads.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Estimates the time up to which this member has applied all committed writes, from the commit indexes that the leader
/// sends.
#[derive(Debug, Default)]
pub struct Freshness(Mutex<Marks>);

#[derive(Debug, Default)]
struct Marks {
    /// A commit index that may not be applied yet, and the time at which it was received.
    pending: Option<(u64, i64)>,
    /// The time at which the last commit index that is known to be applied was received; 0 if there is none.
    current_at_ms: i64,
    /// When the last commit index was received.
    heard_at: Option<Instant>,
}

impl Freshness {
    /// Records that the leader had committed `index` at the time `now_ms`. Ignored while an earlier index is pending.
    pub fn committed(&self, index: u64, now_ms: i64) {
        let mut marks = self.0.lock();
        marks.heard_at = Some(Instant::now());
        // Keep the older index. Under load the newest commit index is never applied yet, so replacing the pending one
        // would keep the time from ever advancing.
        marks.pending.get_or_insert((index, now_ms));
    }

    /// The time since a leader's last heartbeat; `None` if there has been none since this member's start.
    pub(crate) fn leader_silence(&self) -> Option<Duration> {
        self.0.lock().heard_at.map(|at| at.elapsed())
    }

    /// Returns a time, in milliseconds since 1970, such that all writes committed before it are applied; 0 if unknown.
    /// `applied` is this member's applied index. Only this method clears the pending index, so the result can be too
    /// old by the interval between its calls.
    pub fn current_at_ms(&self, applied: u64) -> i64 {
        let mut marks = self.0.lock();
        if let Some((_, time_ms)) = marks.pending.take_if(|(index, _)| *index <= applied) {
            marks.current_at_ms = time_ms;
        }
        marks.current_at_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_advances_only_with_heartbeats_whose_entries_are_applied() {
        let freshness = Freshness::default();
        freshness.committed(5, 100);
        freshness.committed(9, 200);
        assert_eq!(freshness.current_at_ms(4), 0);
        assert_eq!(freshness.current_at_ms(7), 100);
        assert_eq!(freshness.current_at_ms(9), 100, "the leader is silent");
        freshness.committed(9, 300);
        assert_eq!(freshness.current_at_ms(9), 300);
    }
}
