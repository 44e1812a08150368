//! The wall clock of one member is wrong by a year. The replica set must go by the time of its majority (docs/clocks.md).

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use super::clock_jump::obstacle;
use super::{ClusterUnderTest, Fault, Injection, usually_leader};

const YEAR_SECONDS: i64 = 365 * 86_400;

/// The wall clock of one member, usually the leader, is a year ahead or behind. The member stays in service, so other
/// faults can affect that member too.
#[derive(Clone, Debug)]
pub struct ClockYear {
    offset_seconds: i64,
    victim: Option<u64>,
}

impl ClockYear {
    /// A clock that is a year ahead, by which everything has expired.
    pub fn ahead() -> Self {
        Self { offset_seconds: YEAR_SECONDS, victim: None }
    }

    /// A clock that is a year behind, by which new data would get an expired date.
    pub fn behind() -> Self {
        Self { offset_seconds: -YEAR_SECONDS, victim: None }
    }
}

#[async_trait]
impl Fault for ClockYear {
    fn name(&self) -> &'static str {
        if self.offset_seconds > 0 { "clock-year-ahead" } else { "clock-year-behind" }
    }

    fn summary(&self) -> &'static str {
        if self.offset_seconds > 0 {
            "the wall clock of one member, usually the leader, is a year ahead"
        } else {
            "the wall clock of one member, usually the leader, is a year behind"
        }
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        // Long enough for several runs of expiry, and for a transfer of leadership.
        Duration::from_secs(4)..=Duration::from_secs(10)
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
        let Some(id) = usually_leader(field, rng).await else {
            return Ok(Injection::Skipped("no member is available".to_owned()));
        };
        field.clocks.begin_fault();
        field.cluster.set_clock(id, self.offset_seconds)?;
        self.victim = Some(id);
        Ok(Injection::Installed(format!("the clock of member {id} differs by {:+} s", self.offset_seconds)))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        if let Some(id) = self.victim.take().filter(|id| field.cluster.ids().contains(id)) {
            field.cluster.set_clock(id, 0)?;
        }
        field.clocks.end_fault();
        Ok(())
    }
}
