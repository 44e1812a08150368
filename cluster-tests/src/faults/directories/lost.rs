//! A member's directory is missing.

use std::fs;
use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::Context;
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use super::super::{ClusterUnderTest, Fault, Injection, membership::victim};
use super::start::{ROLLED_BACK, start_refused};

const NAME: &str = "directory-lost";

/// A member starts without its directory, under its old id. It must be rejected; then its directory is restored.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lost {
    down: Option<u64>,
}

#[async_trait]
impl Fault for Lost {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "a member is started with an empty directory under its old id; it refuses to start, and its \
         directory is restored"
    }

    fn hold(&self) -> RangeInclusive<Duration> {
        Duration::ZERO..=Duration::from_secs(4)
    }

    fn leaves_healthy_majority(&self) -> bool {
        true
    }

    async fn install(
        &mut self,
        field: &mut ClusterUnderTest,
        rng: &mut ChaCha8Rng,
    ) -> anyhow::Result<Injection> {
        let id = match victim(field, rng, NAME).await? {
            Ok(id) => id,
            Err(why) => return Ok(Injection::Skipped(why)),
        };
        field.cluster.member_mut(id).kill();
        let own = field.cluster.member(id).data_dir();
        let aside = own.with_file_name("data-aside");
        fs::rename(&own, &aside).with_context(|| format!("moving {} away", own.display()))?;
        let start = start_refused(field, id, &[ROLLED_BACK]).await?;
        fs::remove_dir_all(&own).with_context(|| format!("removing {}", own.display()))?;
        fs::rename(&aside, &own).with_context(|| format!("restoring {}", own.display()))?;
        self.down = Some(id);
        Ok(Injection::Installed(format!("member {id} without a directory: {start:?}")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        if let Some(id) = self.down.take() {
            field.cluster.member_mut(id).start()?;
        }
        field.release(NAME);
        Ok(())
    }
}
