//! A minority is cut off.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection, NetworkPart};

const NAME: &str = "network-isolate-minority";

/// A minority is cut off from the majority; its members reach each other.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkIsolateMinority;

#[async_trait]
impl Fault for NetworkIsolateMinority {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "a minority is disconnected from the other members"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(1000)..=Duration::from_millis(8000)
    }

    fn leaves_healthy_majority(&self) -> bool {
        true
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        if let Err(skipped) = super::take(field, NetworkPart::Passage, NAME) {
            return Ok(skipped);
        }
        let most = field.expendable();
        let free = field.may_fall();
        let wanted = if most > 0 { rng.random_range(1..=most) } else { 0 };
        let minority: Vec<u64> = free.sample(rng, wanted).copied().collect();
        if minority.is_empty() {
            field.release(NAME);
            return Ok(Injection::Skipped("all other members must stay up".to_owned()));
        }
        for id in &minority {
            field.hold(*id, NAME);
        }
        let network = super::network(field)?;
        let apart = |place: &u64| minority.iter().all(|id| !network.same_place(*id, *place));
        let majority = network.places().iter().copied().filter(apart).collect();
        network.partition(&[minority.clone(), majority]);
        Ok(Injection::Installed(format!("members {minority:?} are disconnected")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::reopen(field, NAME)
    }
}
