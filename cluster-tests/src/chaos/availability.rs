//! Decides when a majority was certainly healthy, and checks that the replica set took writes then. Pure: all times are
//! passed in, and count from the start of the run.
//!
//! A healthy period begins when the replica set has recovered from all faults. The period survives one fault that leaves
//! a healthy majority. Any second fault ends the period, even after the first was lifted, because the victim of the
//! first fault may still be starting or catching up.

use std::ops::Range;
use std::time::Duration;

use anyhow::ensure;

/// The longest time in which a replica set with a healthy majority may acknowledge no write.
const MAX_STALL: Duration = Duration::from_secs(15);

/// Collects the periods in which a majority of the voters was certainly healthy.
#[derive(Debug, Default)]
pub(super) struct HealthyPeriods {
    ended: Vec<Range<Duration>>,
    /// When the current period began; `None` while the majority may be unhealthy.
    since: Option<Duration>,
    /// Whether a fault has begun since the last recovery.
    is_disturbed: bool,
}

impl HealthyPeriods {
    /// Notes that no fault is active, and that all members serve.
    pub(super) fn note_recovery(&mut self, now: Duration) {
        self.end_period(now);
        self.since = Some(now);
        self.is_disturbed = false;
    }

    /// Notes that a fault is about to be injected. Call this also for a fault that is then skipped, because a skipped
    /// fault may have restarted a member.
    pub(super) fn note_fault(&mut self, now: Duration, leaves_healthy_majority: bool) {
        if self.is_disturbed || !leaves_healthy_majority {
            self.end_period(now);
        }
        self.is_disturbed = true;
    }

    /// Whether a fault has begun since the last recovery.
    pub(super) fn is_disturbed(&self) -> bool {
        self.is_disturbed
    }

    /// Ends the current period, and returns all periods in ascending order.
    pub(super) fn finish(mut self, now: Duration) -> Vec<Range<Duration>> {
        self.end_period(now);
        self.ended
    }

    fn end_period(&mut self, now: Duration) {
        self.ended.extend(self.since.take().map(|since| since..now));
    }
}

/// Checks that writes never stalled for longer than [`MAX_STALL`] within a healthy period. `acknowledged` has the times
/// of the acknowledged writes in ascending order. Returns the number of periods.
///
/// # Errors
/// The first stall that is too long.
pub(super) fn majority_takes_writes(
    healthy: &[Range<Duration>],
    acknowledged: &[Duration],
) -> anyhow::Result<u64> {
    for period in healthy {
        let first = acknowledged.partition_point(|at| *at < period.start);
        let within = acknowledged[first..].iter().copied().take_while(|at| *at < period.end);
        let mut previous = period.start;
        for at in within.chain([period.end]) {
            ensure!(
                at.saturating_sub(previous) <= MAX_STALL,
                "no write was acknowledged from {previous:.1?} to {at:.1?}, although a majority was healthy"
            );
            previous = at;
        }
    }
    Ok(healthy.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_period_survives_only_one_fault_that_leaves_a_healthy_majority() {
        let mut periods = HealthyPeriods::default();
        periods.note_recovery(at(0));
        periods.note_fault(at(1), true);
        periods.note_fault(at(5), true);
        periods.note_fault(at(7), true);
        periods.note_recovery(at(10));
        assert!(!periods.is_disturbed());
        periods.note_fault(at(12), false);
        periods.note_recovery(at(20));
        periods.note_fault(at(21), true);
        assert_eq!(periods.finish(at(45)), [at(0)..at(5), at(10)..at(12), at(20)..at(45)]);
    }

    #[test]
    fn only_a_long_stall_within_a_healthy_period_is_a_violation() {
        let healthy = [at(0)..at(10), at(100)..at(140)];
        let holds = |seconds: &[u64]| {
            let acknowledged: Vec<Duration> = seconds.iter().copied().map(at).collect();
            majority_takes_writes(&healthy, &acknowledged).is_ok()
        };
        assert!(holds(&[115, 130]));
        assert!(!holds(&[99, 116, 130]), "a stall at the beginning");
        assert!(!holds(&[110, 126]), "a stall in the middle");
        assert!(!holds(&[110, 124, 141]), "a stall at the end");
        assert!(!holds(&[]));
    }
}
