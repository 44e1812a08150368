//! All members are restarted, one after the other.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand::seq::SliceRandom as _;
use rand_chacha::ChaCha8Rng;
use tokio::time::Instant;

use crate::faults::{ClusterUnderTest, Fault, Injection, serves};

/// The total time limit: a fault is installed within half a minute.
const LIMIT: Duration = Duration::from_secs(25);

/// No further member is stopped if less time than this remains.
const LAST_START: Duration = Duration::from_secs(8);

const NAME: &str = "process-rolling-restart";

/// All members are restarted one after the other, as for an upgrade.
#[derive(Clone, Debug, Default)]
pub struct ProcessRollingRestart {
    victims: Vec<u64>,
}

#[async_trait]
impl Fault for ProcessRollingRestart {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "all members are restarted one after the other, each when the last one is serving"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(0)..=Duration::from_millis(0)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if !super::hold_all(field, NAME) {
            return Ok(super::not_all());
        }
        let mut order = super::running(field);
        order.shuffle(rng);
        let until = Instant::now() + LIMIT;
        let mut restarted = Vec::new();
        for id in order {
            let left = until.saturating_duration_since(Instant::now());
            if left < LAST_START {
                break;
            }
            let member = field.cluster.member_mut(id);
            member.terminate()?;
            self.victims.push(id);
            let status = member.exited(left).await?;
            anyhow::ensure!(super::stopped(status), "member {id} exited with {status} after SIGTERM");
            member.start()?;
            self.victims.clear();
            restarted.push(id);
            if !serves(field, id, until).await {
                break;
            }
        }
        Ok(Injection::Installed(format!("members {restarted:?} were restarted in this order")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::start(field, std::mem::take(&mut self.victims))?;
        field.release(NAME);
        Ok(())
    }
}
