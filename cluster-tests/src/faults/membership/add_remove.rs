//! A member joins, and is removed again.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use super::super::{ClusterUnderTest, Fault, Injection};
use super::change::{bring_in, retire, unfit};

const NAME: &str = "member-add-remove";

/// A member joins under a new id, catches up and becomes a voter; later it is removed.
#[derive(Clone, Copy, Debug, Default)]
pub struct AddRemove {
    id: Option<u64>,
}

#[async_trait]
impl Fault for AddRemove {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "a member is added under a new id and promoted, and removed later"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_secs(2)..=Duration::from_secs(10)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        _rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if let Some(why) = unfit(field).await? {
            return Ok(Injection::Skipped(why));
        }
        let id = field.next_id();
        // Reserved, so that no other fault affects it: it may be removed before this fault is lifted.
        field.hold(id, NAME);
        let injection = bring_in(field, id).await?;
        match &injection {
            Injection::Skipped(_) => field.release(NAME),
            Injection::Installed(_) | Injection::Unknown(_) => self.id = Some(id),
        }
        Ok(injection)
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        if let Some(id) = self.id.take() {
            retire(field, id).await?;
        }
        field.release(NAME);
        Ok(())
    }
}
