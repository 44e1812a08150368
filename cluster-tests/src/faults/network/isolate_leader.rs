//! The leader is cut off.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection, NetworkPart, leader};

const NAME: &str = "network-isolate-leader";

/// The leader is cut off from all members; clients still reach it.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkIsolateLeader;

#[async_trait]
impl Fault for NetworkIsolateLeader {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "the leader is disconnected from the other members, but not from clients"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(2000)..=Duration::from_millis(8000)
    }

    fn leaves_healthy_majority(&self) -> bool {
        true
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        _: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if let Err(skipped) = super::take(field, NetworkPart::Passage, NAME) {
            return Ok(skipped);
        }
        let Some(leader) = leader(field).await else {
            field.release(NAME);
            return Ok(Injection::Skipped("no leader is available".to_owned()));
        };
        if !field.may_fall().contains(&leader) || !field.hold(leader, NAME) {
            field.release(NAME);
            return Ok(Injection::Skipped(format!("the leader, member {leader}, must stay up")));
        }
        super::network(field)?.isolate(leader);
        Ok(Injection::Installed(format!("the leader, member {leader}, is disconnected")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::reopen(field, NAME)
    }
}
