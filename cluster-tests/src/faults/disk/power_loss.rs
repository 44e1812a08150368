//! Members lose power: unsynced data is lost, partly and torn.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::super::{ClusterUnderTest, Fault, Injection};
use super::victim::{choose, obstacle};
use crate::member::Member;

/// Shorter and longer than an election.
const HOLD: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_secs(4);

/// The power of one member.
#[derive(Clone, Debug, Default)]
pub struct PowerLoss {
    victim: Option<u64>,
}

/// The power of the room.
#[derive(Clone, Copy, Debug, Default)]
pub struct PowerLossOfAll;

#[async_trait]
impl Fault for PowerLoss {
    fn name(&self) -> &'static str {
        "power-loss"
    }

    fn summary(&self) -> &'static str {
        "a member loses power, and all data that it had not synced"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        HOLD
    }

    fn leaves_healthy_majority(&self) -> bool {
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
        let Some(victim) = choose(field, rng).await.filter(|id| field.hold(*id, self.name())) else {
            return Ok(Injection::Skipped("all serving members are in use by other faults".into()));
        };
        self.victim = Some(victim);
        let lost = field.cluster.member_mut(victim).power_loss(rng.random()).await?;
        Ok(Injection::Installed(format!("member {victim}: {lost}")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        match self.victim.take() {
            Some(victim) if !field.cluster.member_mut(victim).is_running() => {
                field.cluster.member_mut(victim).start()
            }
            _ => Ok(()),
        }
    }
}

#[async_trait]
impl Fault for PowerLossOfAll {
    fn name(&self) -> &'static str {
        "power-loss-all"
    }

    fn summary(&self) -> &'static str {
        "all members lose power at once, and all data that they had not synced"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        HOLD
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if let Some(obstacle) = obstacle(field) {
            return Ok(obstacle);
        }
        if !field.hold_everybody(self.name()) {
            return Ok(Injection::Skipped("another fault is using a member".into()));
        }
        if !field.cluster.members_mut().iter_mut().all(Member::is_running) {
            field.release(self.name());
            return Ok(Injection::Skipped("a member is not running".into()));
        }
        let members = field.cluster.members_mut().iter_mut();
        let lost =
            join_all(
                members.map(|member| {
                    let seed = rng.random();
                    async move {
                        anyhow::Ok(format!("member {}: {}", member.id(), member.power_loss(seed).await?))
                    }
                }),
            );
        let lost: Vec<String> = lost.await.into_iter().collect::<anyhow::Result<_>>()?;
        Ok(Injection::Installed(lost.join("; ")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        field.cluster.start_all()
    }
}
