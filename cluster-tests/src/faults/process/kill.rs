//! One member dies.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection};

const NAME: &str = "process-kill";

/// One member is killed, and restarted later.
#[derive(Clone, Debug, Default)]
pub struct ProcessKill {
    victim: Option<u64>,
}

#[async_trait]
impl Fault for ProcessKill {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "one member is killed with SIGKILL and restarted later"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(0)..=Duration::from_millis(5000)
    }

    fn leaves_healthy_majority(&self) -> bool {
        true
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let Some(id) = super::hold_one(field, rng, NAME) else {
            return Ok(super::nobody());
        };
        field.cluster.member_mut(id).kill();
        self.victim = Some(id);
        Ok(Injection::Installed(format!("member {id} was killed")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::start(field, self.victim.take())?;
        field.release(NAME);
        Ok(())
    }
}
