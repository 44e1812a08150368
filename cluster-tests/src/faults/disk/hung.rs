//! The disk of one member hangs, while the member's process and network go on working.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::Context;
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use super::super::{ClusterUnderTest, Fault, Injection, usually_leader};
use super::victim::obstacle;

const NAME: &str = "disk-hung";

/// All operations block on the disk of one member, usually the leader. Such a leader still sends heartbeats, so writes
/// stall until the leader hands over. The member must go on without a restart when the disk recovers.
#[derive(Clone, Copy, Debug, Default)]
pub struct HungDisk {
    victim: Option<u64>,
}

#[async_trait]
impl Fault for HungDisk {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "the disk of one member, usually the leader, hangs for 20 to 25 s"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        // Longer than the invariant `majority-takes-writes` lets writes stall.
        Duration::from_secs(20)..=Duration::from_secs(25)
    }

    fn leaves_healthy_majority(&self) -> bool {
        true
    }

    fn runs_alone(&self) -> bool {
        true
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if let Some(obstacle) = obstacle(field) {
            return Ok(obstacle);
        }
        let Some(victim) = usually_leader(field, rng).await.filter(|id| field.hold(*id, NAME)) else {
            return Ok(Injection::Skipped("no member is available".to_owned()));
        };
        self.victim = Some(victim);
        Ok(match field.cluster.member(victim).chaos("disk hang").await {
            Ok(_) => Injection::Installed(format!("the disk of member {victim} hangs")),
            Err(error) => Injection::Unknown(format!("{error:#}")),
        })
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        if let Some(victim) = self.victim.take() {
            let member = field.cluster.member(victim);
            let healed = member.chaos("disk heal").await;
            healed
                .with_context(|| format!("the log of member {victim} ends with:\n{}", member.log_tail()))?;
        }
        field.release(NAME);
        Ok(())
    }
}
