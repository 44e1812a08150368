//! A member's directory is replaced by an older copy.

use std::collections::BTreeMap;
use std::fs;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use async_trait::async_trait;
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::super::{ClusterUnderTest, Fault, Injection, membership::victim};
use super::start::{ROLLED_BACK, acknowledged_beyond, start_refused};
use crate::files::{copy_folder, replace_folder};

const NAME: &str = "directory-old-copy";

/// Exit statuses of a member with an inconsistent directory, whose files were copied at different times.
const TORN: [i32; 4] = [73, 74, 76, ROLLED_BACK];

/// A copy of a directory.
#[derive(Clone, Debug)]
struct Copy {
    /// An upper bound for its last log index.
    last_log_index: u64,
    /// Whether files changed while they were copied.
    torn: bool,
}

/// A member starts with a copy of its directory that was made while it ran, like a wrong backup: now, or in an earlier
/// round. It must be rejected; then its own directory is restored.
#[derive(Clone, Debug, Default)]
pub struct OldCopy {
    copies: BTreeMap<u64, Copy>,
    down: Option<u64>,
}

impl OldCopy {
    async fn copy(
        &mut self,
        field: &mut ClusterUnderTest,
        id: u64,
        torn: bool,
    ) -> anyhow::Result<Option<Copy>> {
        self.copies.remove(&id);
        let own = field.cluster.member(id).data_dir();
        let copy = place(field, id);
        if torn {
            replace_folder(&own, &copy)?;
        } else {
            field.cluster.member_mut(id).copy_while_frozen(&own, &copy)?;
        }
        let Ok(status) = field.cluster.member(id).status().await else { return Ok(None) };
        let made = Copy { last_log_index: status.last_log_index, torn };
        self.copies.insert(id, made.clone());
        Ok(Some(made))
    }
}

fn place(field: &ClusterUnderTest, id: u64) -> PathBuf {
    field.cluster.folder().join(format!("copy-{id}"))
}

#[async_trait]
impl Fault for OldCopy {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "a member is started with an older copy of its directory; it refuses to start, and its directory \
         is restored"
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
        let again = rng.random_bool(0.5);
        let torn = rng.random_bool(0.5);
        let id = match victim(field, rng, NAME).await? {
            Ok(id) => id,
            Err(why) => return Ok(Injection::Skipped(why)),
        };
        let kept = self.copies.get(&id).filter(|_| again).cloned();
        let age = if kept.is_some() { "an earlier round" } else { "now" };
        let copy = match kept {
            Some(copy) => Some(copy),
            None => self.copy(field, id, torn).await?,
        };
        let skip = |field: &mut ClusterUnderTest, why: &str| {
            field.release(NAME);
            Ok(Injection::Skipped(format!("member {id} {why}")))
        };
        let Some(copy) = copy else { return skip(field, "does not answer") };
        // If nothing has been acknowledged since, the copy is equivalent to the original.
        if !acknowledged_beyond(field, id, copy.last_log_index).await? {
            return skip(field, "acknowledges no new entries");
        }

        field.cluster.member_mut(id).kill();
        let own = field.cluster.member(id).data_dir();
        let aside = own.with_file_name("data-aside");
        fs::rename(&own, &aside).with_context(|| format!("moving {} away", own.display()))?;
        copy_folder(&place(field, id), &own)?;
        let allowed = if copy.torn { &TORN[..] } else { &[ROLLED_BACK] };
        let start = start_refused(field, id, allowed).await?;
        fs::remove_dir_all(&own).with_context(|| format!("removing {}", own.display()))?;
        fs::rename(&aside, &own).with_context(|| format!("restoring {}", own.display()))?;
        self.down = Some(id);
        let kind = if copy.torn { "copied while running" } else { "copied while paused" };
        Ok(Injection::Installed(format!("member {id} on a copy from {age}, {kind}: {start:?}")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        if let Some(id) = self.down.take() {
            field.cluster.member_mut(id).start()?;
        }
        field.release(NAME);
        Ok(())
    }
}
