//! All stop in order.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection};

const NAME: &str = "process-stop-all";

/// All members are stopped at the same time, as for site maintenance.
#[derive(Clone, Debug, Default)]
pub struct ProcessStopAll {
    victims: Vec<u64>,
}

#[async_trait]
impl Fault for ProcessStopAll {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "all members are stopped with SIGTERM"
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
        for (id, status) in field.cluster.stop_all().await? {
            anyhow::ensure!(super::stopped(status), "member {id} exited with {status} after SIGTERM");
        }
        Ok(Injection::Installed(format!("members {:?} were stopped", self.victims)))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::start(field, std::mem::take(&mut self.victims))?;
        field.release(NAME);
        Ok(())
    }
}
