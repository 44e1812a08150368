//! Spreads periodic work evenly over its period, so that the targets don't all become due at once.

use std::hash::{BuildHasher, Hash, RandomState};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Decides when each target of periodic work is due. A hash gives each target a position on a circle, like a clock
/// face. A hand goes around the circle once per round, and a target is due when the hand passes it.
///
/// Each instance, and so each process and each term, uses a new random hash. Nothing needs to be stored, and frequent
/// restarts don't skip the same targets every time, as a pass from the first to the last target would.
pub struct Rounds {
    /// Hashes a target to its position.
    places: RandomState,
    /// The position of the hand, out of 2^64, and the time at which it was last moved.
    hand: Mutex<(u64, Instant)>,
}

impl Rounds {
    /// Begins the first round now.
    pub fn begin() -> Self {
        Self { places: RandomState::new(), hand: Mutex::new((0, Instant::now())) }
    }

    /// Moves the hand by the time since the last call, where a whole circle takes the time `round`. Returns those
    /// `targets` that the hand has passed.
    pub fn due<T: Hash>(&self, round: Duration, mut targets: Vec<T>) -> Vec<T> {
        let mut hand = self.hand.lock();
        let (from, since) = *hand;
        let now = Instant::now();
        // The cast saturates, so all targets are due after a pause of a whole round or more.
        let distance = ((now - since).div_duration_f64(round) * u64::MAX as f64) as u64;
        *hand = (from.wrapping_add(distance), now);
        targets.retain(|target| self.places.hash_one(target).wrapping_sub(from) < distance);
        targets
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn every_target_is_due_once_in_a_round_and_few_at_a_time() {
        let rounds = Rounds::begin();
        let all = Vec::from_iter(0..10_000);
        let round = Duration::from_secs(64);
        let mut due = Vec::new();
        for _ in 0..64 {
            tokio::time::advance(Duration::from_secs(1)).await;
            let now = rounds.due(round, all.clone());
            assert!(now.len() < 400, "{}", now.len());
            due.extend(now);
        }
        due.sort_unstable();
        assert_eq!(due, all);
        tokio::time::advance(3 * round).await;
        assert_eq!(rounds.due(round, all.clone()), all, "a long pause misses nobody");
    }
}
