//! The wall clock of one member jumps.

use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;

use super::{ClockYear, ClusterUnderTest, Fault, Injection};
use crate::clocks::ClockEpoch;

const NAME: &str = "clock-jump";

/// The first second beyond a signed 32-bit clock: 2038-01-19T03:14:08Z.
const YEAR_2038: i64 = 1 << 31;

const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;

/// A new instance of each clock fault.
pub fn clock_faults() -> Vec<Box<dyn Fault>> {
    vec![Box::new(ClockJump::default()), Box::new(ClockYear::ahead()), Box::new(ClockYear::behind())]
}

/// Why no clock can be made wrong now; `None` if one can.
pub(super) fn obstacle(field: &ClusterUnderTest) -> Option<Injection> {
    let why = if !field.cluster.has_clocks() {
        "the members have no separate clocks: the replica set was created without them, or this is not Linux"
    } else if !ClockEpoch::is_right(field.clocks.now()) {
        // Two wrong clocks could be a majority, whose time the replica set may believe.
        "another fault has already changed a clock"
    } else {
        return None;
    };
    Some(Injection::Skipped(why.to_owned()))
}

/// The wall clock of one member jumps, and later jumps back. The member stays in service, so other faults can affect it
/// too.
#[derive(Clone, Debug, Default)]
pub struct ClockJump {
    victim: Option<u64>,
}

#[async_trait]
impl Fault for ClockJump {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "the wall clock of one member jumps by seconds, hours or days, or beyond 2038, and back later"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_secs(2)..=Duration::from_secs(8)
    }

    fn leaves_healthy_majority(&self) -> bool {
        true
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if let Some(obstacle) = obstacle(field) {
            return Ok(obstacle);
        }
        let Some(id) = field.free().choose(rng).copied() else {
            return Ok(Injection::Skipped("no member is available".to_owned()));
        };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let offset = offset(rng, i64::try_from(now)?);
        field.clocks.begin_fault();
        field.cluster.set_clock(id, offset)?;
        self.victim = Some(id);
        Ok(Injection::Installed(format!("the clock of member {id} differs by {offset:+} s")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        if let Some(id) = self.victim.take().filter(|id| field.cluster.ids().contains(id)) {
            field.cluster.set_clock(id, 0)?;
        }
        field.clocks.end_fault();
        field.release(NAME);
        Ok(())
    }
}

/// The offset of a jump at the time `now`, in seconds.
fn offset(rng: &mut ChaCha8Rng, now: i64) -> i64 {
    let size = match rng.random_range(0..4) {
        0 => rng.random_range(1..=30),
        1 => rng.random_range(HOUR..=2 * DAY),
        2 => rng.random_range(2 * DAY..=60 * DAY),
        _ => return YEAR_2038 - now + rng.random_range(0..=365 * DAY),
    };
    if rng.random_bool(0.5) { size } else { -size }
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;

    use super::*;

    #[test]
    fn jumps_are_of_all_sizes_and_both_ways() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let now = 1_800_000_000;
        let all: Vec<i64> = (0..200).map(|_| offset(&mut rng, now)).collect();
        assert!(all.iter().any(|offset| (1..=30).contains(offset)));
        assert!(all.iter().any(|offset| (-60 * DAY..-2 * DAY).contains(offset)));
        assert!(all.iter().any(|offset| now + offset >= YEAR_2038));
        assert!(all.iter().all(|offset| *offset != 0));
    }
}
