//! Measures how long the log waits for its disk, so that a leader can notice that its disk is far slower than those of its peers.

use std::time::{Duration, Instant};

use coffer_keyring::planted;

/// A finished sync says nothing about the disk after this time.
const MAX_AGE: Duration = Duration::from_secs(30);

/// The durations of the log's latest writes.
#[derive(Debug, Default)]
pub(super) struct DiskDelay {
    /// When the write that is running now began.
    running_since: Option<Instant>,
    /// How long the last two syncs took.
    last_syncs: [Duration; 2],
    /// When the last sync ended.
    synced_at: Option<Instant>,
}

impl DiskDelay {
    /// Notes that a write begins at `now`.
    pub(super) fn begin(&mut self, now: Instant) {
        self.running_since = Some(now);
    }

    /// Notes that the running write ends at `now`. Only writes that have synced count from then on, because the others may not have
    /// reached the disk.
    pub(super) fn end(&mut self, now: Instant, has_synced: bool) {
        if let Some(began) = self.running_since.take().filter(|_| has_synced) {
            self.last_syncs = [self.last_syncs[1], now - began];
            self.synced_at = Some(now);
        }
    }

    /// How long the last sync took; `None` while a write is running.
    pub(super) fn last_sync(&self) -> Option<Duration> {
        self.running_since.is_none().then_some(self.last_syncs[1])
    }

    /// How long the running write has taken so far, or how long both of the last two syncs took at least, whichever is longer. So a single
    /// slow sync counts only while it runs.
    pub(super) fn current(&self, now: Instant) -> Duration {
        // Planted: a hung disk goes unnoticed.
        if planted!(HungLeaderStays) {
            return Duration::ZERO;
        }
        let running = self.running_since.map_or(Duration::ZERO, |began| now - began);
        let is_recent = self.synced_at.is_some_and(|at| now - at < MAX_AGE);
        if is_recent { running.max(self.last_syncs[0].min(self.last_syncs[1])) } else { running }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hanging_write_counts_at_once_and_a_finished_one_only_if_the_next_is_slow_too() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut delay = DiskDelay::default();
        delay.begin(at(0));
        assert_eq!(delay.current(at(2)).as_secs(), 2);
        delay.end(at(4), true);
        assert_eq!(delay.current(at(4)).as_secs(), 0);
        delay.begin(at(4));
        delay.end(at(7), true);
        delay.begin(at(7));
        delay.end(at(7), false);
        assert_eq!(delay.current(at(8)).as_secs(), 3);
        assert_eq!(delay.current(at(40)).as_secs(), 0);
    }
}
