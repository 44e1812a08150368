//! Connections between two members are reset.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection};
use crate::network::Passage;

const NAME: &str = "network-refuse";

/// Existing and new connections between two members are reset.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkRefuse;

#[async_trait]
impl Fault for NetworkRefuse {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "existing and new connections between two members are reset"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(500)..=Duration::from_millis(5000)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        match super::take_pair(field, rng, NAME) {
            Err(skipped) => Ok(skipped),
            Ok((one, other)) => {
                for (from, to) in [(one, other), (other, one)] {
                    super::network(field)?.change(from, to, |state| state.with_passage(Passage::Refused));
                }
                Ok(Injection::Installed(format!("connections between members {one} and {other} are reset")))
            }
        }
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::reopen(field, NAME)
    }
}
