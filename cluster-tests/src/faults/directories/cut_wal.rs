//! A member's WAL is truncated in a way that the files themselves don't show.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use async_trait::async_trait;
use rand_chacha::ChaCha8Rng;

use super::super::{ClusterUnderTest, Fault, Injection, membership::victim};
use super::start::{ROLLED_BACK, acknowledged_beyond, start_refused};
use crate::files::{copy_folder, files_under};
use crate::stream_file::{cut_after_frame, frame_ends};

const NAME: &str = "wal-cut-at-a-frame";

/// A member's Raft WAL is truncated after a frame, so that it is valid but lacks acknowledged entries. The member must
/// be rejected; then its own directory is restored.
#[derive(Clone, Copy, Debug, Default)]
pub struct CutWal {
    down: Option<u64>,
}

/// The newest WAL of the current Raft log.
fn newest_wal(data: &Path) -> anyhow::Result<Option<PathBuf>> {
    let mut newest = None;
    for entry in fs::read_dir(data).with_context(|| format!("reading {}", data.display()))? {
        let folder = entry?;
        if !folder.file_name().to_string_lossy().starts_with("raft") {
            continue;
        }
        for path in files_under(&folder.path())? {
            // A file that is removed concurrently is not the newest.
            let Ok(changed) = fs::metadata(&path).and_then(|meta| meta.modified()) else { continue };
            let is_wal = path.extension().is_some_and(|extension| extension == "log");
            if is_wal && newest.as_ref().is_none_or(|(time, _)| *time < changed) {
                newest = Some((changed, path));
            }
        }
    }
    Ok(newest.map(|(_, path)| path))
}

/// Waits until the member has acknowledged further entries.
async fn more_than_now(field: &ClusterUnderTest, id: u64) -> anyhow::Result<bool> {
    match field.cluster.member(id).status().await {
        Ok(status) => acknowledged_beyond(field, id, status.last_log_index).await,
        Err(_) => Ok(false),
    }
}

/// How many frames it has.
fn frames(wal: &Path) -> usize {
    frame_ends(wal).map_or(0, |ends| ends.len())
}

#[async_trait]
impl Fault for CutWal {
    fn name(&self) -> &'static str {
        NAME
    }

    fn summary(&self) -> &'static str {
        "a member's Raft WAL is truncated at a frame; the member refuses to start, and its directory is \
         restored"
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
        let own = field.cluster.member(id).data_dir();
        // A member that has just started has a new, empty WAL.
        let mut acknowledged = more_than_now(field, id).await?;
        let wal = newest_wal(&own)?;
        // Counted before the query: the log contains at least the entries in these frames.
        let keep = wal.as_deref().map_or(0, frames);
        acknowledged &= more_than_now(field, id).await?;
        field.cluster.member_mut(id).kill();
        self.down = Some(id);
        let newest = newest_wal(&own)?;
        let of = newest.as_deref().map_or(0, frames);
        let why = if !acknowledged {
            Some("acknowledges no new entries".to_owned())
        } else if wal != newest {
            Some(format!("switched from {wal:?} to {newest:?}"))
        } else if keep == 0 || of <= keep {
            Some(format!("had {keep} frames in its WAL and now has {of}"))
        } else {
            None
        };
        let (None, Some(wal)) = (&why, newest) else {
            self.lift(field).await?;
            return Ok(Injection::Skipped(format!("member {id} {}", why.unwrap_or_default())));
        };
        let aside = own.with_file_name("data-aside");
        copy_folder(&own, &aside)?;
        cut_after_frame(&wal, keep)?;
        let start = start_refused(field, id, &[ROLLED_BACK]).await?;
        // The start has opened the truncated log, so the whole directory must be restored.
        fs::remove_dir_all(&own).with_context(|| format!("removing {}", own.display()))?;
        fs::rename(&aside, &own).with_context(|| format!("restoring {}", own.display()))?;
        Ok(Injection::Installed(format!("member {id} with {keep} of {of} frames: {start:?}")))
    }

    async fn lift(&mut self, field: &mut ClusterUnderTest) -> anyhow::Result<()> {
        if let Some(id) = self.down.take() {
            field.cluster.member_mut(id).start()?;
        }
        field.release(NAME);
        Ok(())
    }
}
