//! Links carry little.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection};
use crate::network::LinkState;

const NAME: &str = "network-narrow";

/// Links carry little.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkNarrow;

#[async_trait]
impl Fault for NetworkNarrow {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "the bandwidth of the links of one or all members is limited to 32 to 512 KiB/s"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(2000)..=Duration::from_millis(10000)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let bytes = 1024 * rng.random_range(32..=512);
        super::set_quality(field, rng, NAME, LinkState::narrow(bytes))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::clear_quality(field, NAME)
    }
}
