//! Leadership is transferred to another member.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use coffer_proto::v1::{MemberState, RaftRole};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::super::calls::{called, operator};
use super::super::{ClusterUnderTest, Fault, Injection};

/// Transfers leadership to a random follower that serves.
#[derive(Clone, Copy, Debug)]
pub struct Transfer;

#[async_trait]
impl Fault for Transfer {
    fn name(&self) -> &'static str {
        "leadership-transfer"
    }

    fn summary(&self) -> &'static str {
        "leadership is transferred to a random follower"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::ZERO..=Duration::ZERO
    }

    fn leaves_healthy_majority(&self) -> bool {
        true
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let mut followers = Vec::new();
        for id in field.free() {
            let Ok(status) = field.cluster.member(id).status().await else { continue };
            if status.state() == MemberState::Serving && status.role() == RaftRole::Follower {
                followers.push(id);
            }
        }
        if followers.is_empty() {
            return Ok(Injection::Skipped("all serving followers are in use by other faults".into()));
        }
        let to = followers[rng.random_range(0..followers.len())];
        let answer = operator(field)?.admin().transfer_leader(Some(to)).await;
        Ok(called(answer, |leader| format!("member {leader} is the leader")))
    }

    async fn lift(&mut self, _field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        Ok(())
    }
}
