//! Computes when a running member probes a Region next.

use std::time::Duration;

use super::Policy;
use super::region_state::RegionState;

/// The factor by which the probe interval of a fallback Region is longer. Nothing depends on a fallback, but a customer
/// should learn within minutes that one is unusable.
const FALLBACK_FACTOR: u32 = 4;

/// The largest factor by which throttling lengthens the probe interval. Longer pauses would hide a revocation for too
/// long.
const MAX_BACKOFF_FACTOR: u32 = 4;

/// Returns when the Region with `state` is probed next, or `None` while a probe is running. The time is zero if the
/// probe is urgent or is the Region's first. `is_relevant` is false for a fallback Region, which is probed less often.
pub(super) fn due(policy: &Policy, state: &RegionState, is_relevant: bool) -> Option<Duration> {
    if state.in_flight {
        return None;
    }
    let Some(asked) = state.asked.filter(|_| !state.urgent) else { return Some(Duration::ZERO) };
    Some(asked + pause(policy, state, is_relevant))
}

/// Returns the time from the start of a Region's last probe to the start of its next probe.
fn pause(policy: &Policy, state: &RegionState, is_relevant: bool) -> Duration {
    let unconfirmed = state.denied > 0 && state.denied < policy.confirmations;
    let plain = if state.pending || unconfirmed {
        // No jitter here: the first and the last denial of a confirmation must be a full `Policy::confirm` apart.
        policy.spacing()
    } else if is_relevant {
        policy.interval.mul_f64(1.0 - state.jitter.clamp(0.0, 1.0))
    } else {
        policy.interval * FALLBACK_FACTOR
    };
    if state.no_verdicts == 0 {
        return plain;
    }
    // Back off exponentially while probes are inconclusive, which usually means throttling.
    let factor = 2u32.saturating_pow(state.no_verdicts.min(16));
    // While a denial is pending, the backoff is limited to one interval, so that throttling can't delay the
    // confirmation for long.
    let most = if state.pending { policy.interval } else { policy.interval * MAX_BACKOFF_FACTOR };
    plain.saturating_mul(factor).min(most.max(plain))
}
