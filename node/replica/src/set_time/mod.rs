//! The replica set's time: what a majority of the voters' wall clocks show, checked against elapsed time.
//!
//! Everything that a member dates or schedules reads this time, through `Member::now_ms` or `Serving::now_ms`. Work that deletes or erases
//! because time has passed asks `Serving::trusted_now_ms` instead, and waits while there is no answer. `rule` makes the decisions.

mod rule;

use std::sync::Arc;
use std::time::Instant;

use coffer_keyring::planted;
use coffer_proto::internal::v1::TimeTrust;
use coffer_storage::Clock;
use parking_lot::RwLock;

use self::rule::TimeKeeper;
pub use self::rule::{Belief, MAX_CORRECTION_MS, MAX_DISAGREEMENT_MS, is_trusted, majority_time};

/// While the machine's clock is this close to the replica set's time, the member uses the machine's clock as it is. A healthy member's
/// times then equal those of other programs on its machine, without the error of measuring across the network.
const SAME_TIME_MS: u64 = 1000;

/// One member's view of the replica set's time. Clones share that view.
#[derive(Clone)]
pub struct SetTime(Arc<Shared>);

struct Shared {
    machine: Clock,
    started: Instant,
    state: RwLock<State>,
}

struct State {
    keeper: TimeKeeper,
    /// How long the machine was suspended, which `Instant` doesn't count.
    suspended_ms: i64,
    /// The majority's time minus the uptime, from the last round of readings; `None` if that round had no majority.
    majority_offset_ms: Option<i64>,
}

impl SetTime {
    /// The view of a starting member, which shows the time of its `machine` until the first round of readings.
    pub(crate) fn new(machine: Clock) -> Self {
        let state = State { keeper: TimeKeeper::new(None), suspended_ms: 0, majority_offset_ms: None };
        Self(Arc::new(Shared { machine, started: Instant::now(), state: RwLock::new(state) }))
    }

    /// Sets the last time that the member's earlier run has trusted, and that run's last reading of a clock that was far ahead. Call this
    /// before the first round of readings.
    pub fn remember(&self, last_trusted_ms: Option<i64>, wrong_reading_ms: Option<i64>) {
        self.0.state.write().keeper = TimeKeeper::new(last_trusted_ms).after_wrong_reading(wrong_reading_ms);
    }

    /// The machine's own wall clock, in milliseconds since 1970. Only the comparison of clocks may use this reading.
    pub fn machine_ms(&self) -> i64 {
        self.0.machine.now_ms()
    }

    /// The replica set's time in milliseconds since 1970, whether or not that time is trusted.
    pub fn now_ms(&self) -> i64 {
        self.reading(self.belief())
    }

    /// The replica set's time, or `None` while irreversible work must wait.
    pub fn trusted_now_ms(&self) -> Option<i64> {
        // Planted: the member deletes by the clock of its own machine.
        if planted!(ExpiryByMachineClock) {
            return Some(self.machine_ms());
        }
        let belief = self.belief();
        is_trusted(belief.trust).then(|| self.reading(belief))
    }

    /// What the member believes about the time now.
    pub fn belief(&self) -> Belief {
        let state = self.0.state.read();
        state.keeper.belief(self.uptime_ms(&state))
    }

    /// What the wall clocks of a majority show now; `None` if the last round of readings found no majority that agrees.
    pub fn majority_ms(&self) -> Option<i64> {
        let state = self.0.state.read();
        state.majority_offset_ms.map(|offset| offset + self.uptime_ms(&state))
    }

    /// Takes in one round of readings, which hold for this moment. `suspended_ms` is how long the machine was suspended since the member
    /// started.
    pub fn observe(&self, majority_ms: Option<i64>, peers: &[Belief], suspended_ms: i64) {
        let mut state = self.0.state.write();
        state.suspended_ms = suspended_ms;
        let uptime_ms = self.uptime_ms(&state);
        state.majority_offset_ms = majority_ms.map(|majority_ms| majority_ms - uptime_ms);
        state.keeper.observe(uptime_ms, majority_ms, peers);
    }

    /// By how much the times that were written down so far can be behind, if the majority's clocks are right. Zero while the time is
    /// trusted, and after a jump backwards.
    pub fn possible_lag_ms(&self) -> i64 {
        let state = self.0.state.read();
        let uptime_ms = self.uptime_ms(&state);
        let is_in_doubt =
            matches!(state.keeper.belief(uptime_ms).trust, TimeTrust::Jumped | TimeTrust::Doubted);
        match (state.majority_offset_ms, state.keeper.earliest_time(uptime_ms)) {
            (Some(offset), Some(earliest_ms)) if is_in_doubt => (offset + uptime_ms - earliest_ms).max(0),
            _ => 0,
        }
    }

    /// Trusts `time_ms`, which an operator has confirmed to be the time now. The peers follow in their next round of readings.
    pub fn confirm(&self, time_ms: i64) {
        let mut state = self.0.state.write();
        let uptime_ms = self.uptime_ms(&state);
        state.keeper.confirm(uptime_ms, time_ms);
    }

    fn reading(&self, belief: Belief) -> i64 {
        let machine_ms = self.machine_ms();
        belief.time_ms.filter(|time_ms| time_ms.abs_diff(machine_ms) > SAME_TIME_MS).unwrap_or(machine_ms)
    }

    fn uptime_ms(&self, state: &State) -> i64 {
        self.0.started.elapsed().as_millis() as i64 + state.suspended_ms
    }
}
