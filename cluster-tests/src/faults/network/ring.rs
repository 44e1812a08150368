//! Each member reaches only its two neighbours.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection};

const NAME: &str = "network-ring";

/// Each member reaches only its two neighbours: with five members all see a different majority.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkRing;

#[async_trait]
impl Fault for NetworkRing {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "each member reaches only its two neighbors (four or more members)"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(2000)..=Duration::from_millis(8000)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let ids = match super::take_all(field, rng, NAME, "in a ring of three, all members reach each other")
        {
            Ok(ids) => ids,
            Err(skipped) => return Ok(skipped),
        };
        let network = super::network(field)?;
        for (at, one) in ids.iter().enumerate() {
            for (place, other) in ids.iter().enumerate().skip(at + 1) {
                let apart = place - at;
                if apart != 1 && apart != ids.len() - 1 {
                    network.cut(*one, *other);
                }
            }
        }
        Ok(Injection::Installed(format!("each of {ids:?} reaches only the previous and the next one")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::reopen(field, NAME)
    }
}
