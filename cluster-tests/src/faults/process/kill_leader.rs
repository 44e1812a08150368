//! The leader dies.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection, leader};

const NAME: &str = "process-kill-leader";

/// The leader is killed, and restarted later.
#[derive(Clone, Debug, Default)]
pub struct ProcessKillLeader {
    victim: Option<u64>,
}

#[async_trait]
impl Fault for ProcessKillLeader {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "the leader is killed with SIGKILL and restarted later"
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
        _: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let leader = leader(field).await.filter(|id| field.may_start() && field.may_fall().contains(id));
        let Some(id) = leader.filter(|id| field.hold(*id, NAME)) else {
            return Ok(Injection::Skipped("no leader is available that can go down".to_owned()));
        };
        field.cluster.member_mut(id).kill();
        self.victim = Some(id);
        Ok(Injection::Installed(format!("the leader, member {id}, was killed")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::start(field, self.victim.take())?;
        field.release(NAME);
        Ok(())
    }
}
