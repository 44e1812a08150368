//! One member is frozen for less or more than the election timeout.

use std::ops::RangeInclusive;
use std::time::Duration;

use async_trait::async_trait;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;

use crate::faults::{ClusterUnderTest, Fault, Injection};

/// For how long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Length {
    /// Less than the election timeout: there should be no election and no loss.
    Short,
    /// More: it resumes with outdated knowledge.
    Long,
}

/// One member is frozen for a while.
#[derive(Clone, Debug)]
pub struct ProcessPause {
    length: Length,
    victim: Option<u64>,
}

impl ProcessPause {
    /// A pause without consequences.
    pub fn short() -> Self {
        Self { length: Length::Short, victim: None }
    }

    /// A pause during which another leader can be elected.
    pub fn long() -> Self {
        Self { length: Length::Long, victim: None }
    }
}

#[async_trait]
impl Fault for ProcessPause {
    fn name(&self) -> &'static str {
        match self.length {
            Length::Short => "process-pause-short",
            Length::Long => "process-pause-long",
        }
    }

    fn summary(&self) -> &'static str {
        match self.length {
            Length::Short => {
                "one member is paused with SIGSTOP for 100 to 400 ms, less than the election timeout"
            }
            Length::Long => "one member is paused with SIGSTOP for 2 to 6 s, more than the election timeout",
        }
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        let millis = match self.length {
            Length::Short => (100, 400),
            Length::Long => (2000, 6000),
        };
        Duration::from_millis(millis.0)..=Duration::from_millis(millis.1)
    }

    fn leaves_healthy_majority(&self) -> bool {
        true
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let victim = match self.length {
            // A majority never lacks it for long.
            Length::Short => field.free().choose(rng).copied().filter(|id| field.hold(*id, self.name())),
            Length::Long => super::hold_one(field, rng, self.name()),
        };
        let Some(id) = victim else { return Ok(super::nobody()) };
        field.cluster.member_mut(id).freeze()?;
        self.victim = Some(id);
        Ok(Injection::Installed(format!("member {id} was paused")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        if let Some(id) = self.victim.take() {
            field.cluster.member_mut(id).thaw()?;
        }
        field.release(self.name());
        Ok(())
    }
}
