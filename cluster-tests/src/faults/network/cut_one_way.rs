//! No traffic from one member to another.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection};
use crate::network::Passage;

const NAME: &str = "network-cut-one-way";

/// No traffic from one member to another; the other direction works.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkCutOneWay;

#[async_trait]
impl Fault for NetworkCutOneWay {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "all packets from one member to another are dropped, but not in the other direction"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(1000)..=Duration::from_millis(8000)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        match super::take_pair(field, rng, NAME) {
            Err(skipped) => Ok(skipped),
            Ok((one, other)) => {
                let (from, to) = if rng.random_bool(0.5) { (one, other) } else { (other, one) };
                super::network(field)?.change(from, to, |state| state.with_passage(Passage::Cut));
                Ok(Injection::Installed(format!("packets from member {from} to {to} are dropped")))
            }
        }
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::reopen(field, NAME)
    }
}
