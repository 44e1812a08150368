//! Traffic between members is delayed, with jitter.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection};
use crate::network::LinkState;

const NAME: &str = "network-slow";

/// Traffic between members is delayed, with jitter.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkSlow;

#[async_trait]
impl Fault for NetworkSlow {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "the packets of one or all members are delayed by 5 to 100 ms, with the same amount of jitter"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(2000)..=Duration::from_millis(10000)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let delay = Duration::from_millis(rng.random_range(5..=100));
        let jitter = Duration::from_millis(rng.random_range(0..=100));
        super::set_quality(field, rng, NAME, LinkState::slow(delay, jitter))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::clear_quality(field, NAME)
    }
}
