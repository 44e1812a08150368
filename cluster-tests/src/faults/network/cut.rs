//! No traffic between two members.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection};

const NAME: &str = "network-cut";

/// No traffic between two members; both reach the others.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkCut;

#[async_trait]
impl Fault for NetworkCut {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "all packets between two members are dropped silently"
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
                super::network(field)?.cut(one, other);
                Ok(Injection::Installed(format!("packets between members {one} and {other} are dropped")))
            }
        }
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::reopen(field, NAME)
    }
}
