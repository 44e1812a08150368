//! How current a follower's data is, for clients that limit the staleness of their reads.

use parking_lot::Mutex;

/// Follows the commit indexes in the leader's heartbeats.
#[derive(Debug, Default)]
pub struct Freshness(Mutex<Marks>);

#[derive(Debug, Default)]
struct Marks {
    /// A commit index that may not be applied yet, and when it was received.
    pending: Option<(u64, i64)>,
    current_at_ms: i64,
}

impl Freshness {
    /// Notes that the leader had committed `index` at `now_ms`.
    pub fn committed(&self, index: u64, now_ms: i64) {
        // Not replaced: under load, the newest commit index is never applied yet.
        self.0.lock().pending.get_or_insert((index, now_ms));
    }

    /// A time, in milliseconds since 1970, before which all committed writes are in `applied`; 0 if unknown. It is as
    /// precise as the interval between calls.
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
