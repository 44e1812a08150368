//! Segments and connections are lost.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection};
use crate::network::LinkState;

const NAME: &str = "network-loss";

/// Segments are lost, which TCP turns into pauses, and some connections are reset.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkLoss;

#[async_trait]
impl Fault for NetworkLoss {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "1 to 20 % of the packets of one or all members are lost, and up to 1 % reset their connection"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(2000)..=Duration::from_millis(10000)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let loss = rng.random_range(0.01..=0.2);
        let reset = rng.random_range(0.0..=0.01);
        super::set_quality(field, rng, NAME, LinkState::lossy(loss, reset))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::clear_quality(field, NAME)
    }
}
