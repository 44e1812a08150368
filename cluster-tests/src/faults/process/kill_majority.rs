//! A majority dies.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection};

const NAME: &str = "process-kill-majority";

/// A majority is killed at once: the others must reject writes that need one.
#[derive(Clone, Debug, Default)]
pub struct ProcessKillMajority {
    victims: Vec<u64>,
}

#[async_trait]
impl Fault for ProcessKillMajority {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "a majority of the members is killed with SIGKILL at once"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(500)..=Duration::from_millis(4000)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if !super::hold_all(field, NAME) {
            return Ok(super::not_all());
        }
        let running = super::running(field);
        let majority = running.len() / 2 + 1;
        self.victims = running.sample(rng, majority).copied().collect();
        // Frozen first, so that none notices the death of another.
        for id in &self.victims {
            field.cluster.member_mut(*id).freeze()?;
        }
        for id in &self.victims {
            field.cluster.member_mut(*id).kill();
        }
        Ok(Injection::Installed(format!("members {:?} of {running:?} were killed at once", self.victims)))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::start(field, std::mem::take(&mut self.victims))?;
        field.release(NAME);
        Ok(())
    }
}
