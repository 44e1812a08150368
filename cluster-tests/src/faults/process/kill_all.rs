//! All die at once.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection};

const NAME: &str = "process-kill-all";

/// All members are killed at once, as in a power failure without lost disk writes.
#[derive(Clone, Debug, Default)]
pub struct ProcessKillAll {
    victims: Vec<u64>,
}

#[async_trait]
impl Fault for ProcessKillAll {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "all members are killed with SIGKILL at once"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(0)..=Duration::from_millis(2000)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        _: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if !super::hold_all(field, NAME) {
            return Ok(super::not_all());
        }
        self.victims = super::running(field);
        field.cluster.kill_all()?;
        Ok(Injection::Installed(format!("members {:?} were killed at once", self.victims)))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::start(field, std::mem::take(&mut self.victims))?;
        field.release(NAME);
        Ok(())
    }
}
