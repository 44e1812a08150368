//! Lets workloads check whether the members' wall clocks are right.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

/// Numbers the periods between jumps of clocks. In an even one, all members have the clock of the harness. Clones share
/// the number.
#[derive(Clone, Debug, Default)]
pub struct ClockEpoch(Arc<AtomicI64>);

impl ClockEpoch {
    /// The number of the current period.
    pub fn now(&self) -> i64 {
        self.0.load(Ordering::SeqCst)
    }

    /// Whether all clocks are right in the period `epoch`.
    pub fn is_right(epoch: i64) -> bool {
        epoch % 2 == 0
    }

    /// Call it before a clock jumps.
    pub fn begin_fault(&self) {
        self.0.fetch_or(1, Ordering::SeqCst);
    }

    /// Call it after all clocks are right again.
    pub fn end_fault(&self) {
        self.0.fetch_add(self.now() % 2, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_fault_has_an_odd_period() {
        let clocks = ClockEpoch::default();
        let mut seen = Vec::new();
        for step in
            [ClockEpoch::end_fault, ClockEpoch::begin_fault, ClockEpoch::begin_fault, ClockEpoch::end_fault]
        {
            step(&clocks.clone());
            seen.push(clocks.now());
        }
        assert_eq!(seen, [0, 1, 1, 2]);
    }
}
