//! Limits constant folding while the expressions of a command are parsed.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::meter::Meter;
use crate::Variables;

/// Memory in bytes, and steps, for constant folding in all expressions of a command: a pipeline can have thousands.
/// Beyond the limits, constants are computed during evaluation.
const BYTES: usize = 64 * 1024 * 1024;
const STEPS: usize = 5_000_000;

/// The cost of the constants so far.
#[derive(Default)]
pub(super) struct Folded {
    bytes: AtomicUsize,
    steps: AtomicUsize,
}

impl Folded {
    /// The remaining limits, for the next expression.
    pub(super) fn meter(&self, variables: &Variables) -> Meter {
        let left = |most: usize, taken: &AtomicUsize| most.saturating_sub(taken.load(Ordering::Relaxed));
        Meter::with_limits(left(BYTES, &self.bytes), left(STEPS, &self.steps), variables)
    }

    /// Subtracts the cost of an expression.
    pub(super) fn add(&self, meter: &Meter) {
        self.bytes.fetch_add(meter.mark(), Ordering::Relaxed);
        self.steps.fetch_add(meter.steps(), Ordering::Relaxed);
    }
}
