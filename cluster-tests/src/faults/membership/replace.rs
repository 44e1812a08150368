//! One member is replaced by another.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::super::{ClusterUnderTest, Fault, Injection};
use super::change::{bring_in, retire, unfit};

/// A new member joins, and a random voter, possibly the leader, is permanently removed.
#[derive(Clone, Copy, Debug)]
pub struct Replace;

#[async_trait]
impl Fault for Replace {
    fn name(&self) -> &'static str {
        "member-replace"
    }

    fn summary(&self) -> &'static str {
        "a new member is added under a new id, and a random one, possibly the leader, is removed"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::ZERO..=Duration::ZERO
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if let Some(why) = unfit(field).await? {
            return Ok(Injection::Skipped(why));
        }
        let before = field.free();
        let victim = before[rng.random_range(0..before.len())];
        let id = field.next_id();
        let joined = bring_in(field, id).await?;
        let Injection::Installed(_) = joined else { return Ok(joined) };
        Ok(if retire(field, victim).await? {
            Injection::Installed(format!("member {id} has replaced member {victim}"))
        } else {
            Injection::Unknown(format!("member {id} was added, but member {victim} can't be removed yet"))
        })
    }

    async fn lift(&mut self, _field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        Ok(())
    }
}
