//! Two halves, and one member that reaches both.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection};

const NAME: &str = "network-bridge";

/// Two halves that can't reach each other, and one member that reaches both.
#[derive(Clone, Copy, Debug, Default)]
pub struct NetworkBridge;

#[async_trait]
impl Fault for NetworkBridge {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "two halves can't reach each other, but one member reaches both (four or more members)"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::from_millis(2000)..=Duration::from_millis(8000)
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let ids = match super::take_all(field, rng, NAME, "with three members, this equals network-cut") {
            Ok(ids) => ids,
            Err(skipped) => return Ok(skipped),
        };
        let bridge = ids[0];
        let rest = &ids[1..];
        let (left, right) = rest.split_at(rest.len() / 2);
        super::network(field)?.partition(&[left.to_vec(), right.to_vec()]);
        Ok(Injection::Installed(format!("only member {bridge} reaches both {left:?} and {right:?}")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        super::reopen(field, NAME)
    }
}
